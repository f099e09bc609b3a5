package egress

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm/wire"
)

// Repeats says whether a destination accepts a request twice that has several samples of a series. Only then may batches
// that share series be joined, or regrouped.
type Repeats uint8

// The values of Destination.Repeats and Status.Repeats.
const (
	RepeatsUnknown Repeats = iota // it is tested when the destination falls behind
	RepeatsAccepted
	RepeatsRefused
)

const (
	// repeatsMemory is how long the result of a test holds.
	repeatsMemory = 5 * time.Minute
	// The test needs testSamplesMin samples of a series. It takes those of two windows, as far as it finds them within
	// testSamplesRead samples of the group and testBytesRead of the log.
	testSamplesMin  = 3
	testSamplesRead = 4 << 20
	testBytesRead   = 1 << 30
	// A test that has read testEntriesMany entries in vain is not due for testRest times as many. Otherwise a destination
	// that is behind with millions of series would decode each batch twice.
	testEntriesMany, testRest = 256, 8
)

// repeats remembers for each tenant whether the destination accepts repeats: limits such as the out-of-order window may
// be set for each.
type repeats struct {
	configured        Repeats
	isVictoriaMetrics atomic.Bool // it takes samples in any order, and would store the repeat of a test

	mu      sync.Mutex
	tenants map[string]repeatsResult
}

type repeatsResult struct {
	span  time.Duration // zero: repeats are refused, or the test has shown nothing
	until time.Time
	upTo  uint64 // if the test has shown nothing: it is due again behind this index
}

// spanOf returns over how much time the samples of a series may be in one request. Zero means one sample.
func (r *repeats) spanOf(tenant string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	result := r.tenants[tenant]
	switch isValid := time.Now().Before(result.until); {
	case r.configured == RepeatsRefused:
		return 0
	case r.configured == RepeatsAccepted, r.isVictoriaMetrics.Load() && !isValid:
		return stretchTimeMax
	case isValid:
		return result.span
	}
	return 0
}

func (r *repeats) isTestDue(tenant string, index uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	result := r.tenants[tenant]
	return r.configured == RepeatsUnknown && !r.isVictoriaMetrics.Load() &&
		(time.Now().After(result.until) || result.upTo > 0 && index > result.upTo)
}

func (r *repeats) note(tenant string, result repeatsResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, old := range r.tenants {
		if time.Now().After(old.until) {
			delete(r.tenants, name)
		}
	}
	result.until = time.Now().Add(repeatsMemory)
	r.tenants[tenant] = result
}

// noteRefused ends a result, because a regrouped request was refused for its time. If that request was no repeat, the
// cause may be a single series, and a new test decides.
func (r *repeats) noteRefused(tenant string, wasRepeat bool) {
	result := repeatsResult{upTo: 1}
	if wasRepeat {
		result.upTo = 0
	}
	r.note(tenant, result)
}

// summary returns what is known for all tenants together.
func (r *repeats) summary() Repeats {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.configured
	if all != RepeatsUnknown {
		return all
	}
	if r.isVictoriaMetrics.Load() {
		all = RepeatsAccepted
	}
	for _, result := range r.tenants {
		switch {
		case result.upTo > 0 || time.Since(result.until) > repeatsMemory:
		case result.span == 0:
			return RepeatsRefused
		default:
			all = RepeatsAccepted
		}
	}
	return all
}

// sentAhead is a series whose samples a test has delivered, up to an index. A storage that refuses repeats would refuse
// each batch with one of them.
type sentAhead struct{ hash, upTo uint64 }

// testRepeatsIfDue sends the next samples of one series twice, as many as two windows have. It waits for all tasks first,
// so that the series keeps its order.
func (p *planner) testRepeatsIfDue(ctx context.Context, first *batch) error {
	tenant := first.Group.Tenant
	if first.Counts.Samples() == 0 || first.index <= p.sentAhead[first.Group].upTo || !p.repeats.isTestDue(tenant, first.index) {
		return nil
	}
	probe, read, err := p.collectSeries(ctx, first)
	result := repeatsResult{upTo: read.upTo}
	if entries := read.upTo - first.index; entries >= testEntriesMany && probe.samples() < testSamplesMin {
		result.upTo += testRest * entries
	}
	if err == nil && probe.samples() >= testSamplesMin {
		if err = p.unfinished.waitUntil(ctx, func(bytes int) bool { return bytes == 0 }); err == nil {
			result, err = p.sendTwice(ctx, probe, read)
		}
	}
	if errors.Is(err, errNothingLeft) || err == nil {
		p.repeats.note(tenant, result)
		return nil
	}
	return err
}

func (p *planner) sendTwice(ctx context.Context, probe *request, read sentAhead) (repeatsResult, error) {
	group, counts := probe.pieces[0].account.group, probe.counts()
	isStored := func(a client.Answer) bool {
		return a.Outcome == client.Delivered && (!a.Confirmed || a.Written >= counts.Samples()) && probe.samples() == counts.Samples()
	}
	answer, err := p.send(ctx, probe)
	if err != nil || !isStored(answer) {
		return repeatsResult{upTo: read.upTo}, err
	}
	if answer, err = p.send(ctx, probe); !isStored(answer) {
		p.sentAhead[group] = read
		return repeatsResult{}, err
	}
	span := time.Duration(counts.MaxTime-counts.MinTime) * time.Millisecond / 2
	return repeatsResult{span: min(span, stretchTimeMax)}, nil
}

// collectSeries returns a probe with the samples of a random series of a batch, from that batch on.
func (p *planner) collectSeries(ctx context.Context, first *batch) (probe *request, read sentAhead, err error) {
	probe = newRequest(first.Group.Tenant, p.protocolFor(first))
	probe.isProbe, read.upTo = true, first.index
	body := p.decoder.decodeQuietly(first)
	if len(body.Series) == 0 {
		return probe, read, nil
	}
	read.hash = body.WrittenHash(rand.IntN(len(body.Series)))
	group, begin, samples, stored := first.Group, first.believedTime(), uint64(0), 0
	err = p.backlog(ctx, first.index-1, func(b *batch) bool {
		stored += len(b.Body)
		if isLater(b.believedTime(), max(begin, p.newest), 2*stretchTimeMax) || stored > testBytesRead {
			return false
		}
		if b.Group != group {
			return true
		}
		if p.protocolFor(b) != probe.protocol {
			return false
		}
		body, sel := p.decoder.decodeQuietly(b), wire.Everything()
		sel.WithoutOthers = true
		for i := range body.Series {
			if body.WrittenHash(i) == read.hash {
				sel.Series = append(sel.Series, int32(i))
			}
		}
		if sel.Series != nil {
			raw, counts := body.Select(nil, sel)
			probe.pieces = append(probe.pieces, piece{Part: wire.Part{Body: wire.Compress(nil, raw), Counts: counts}, account: newAccount(b)})
		}
		read.upTo, samples = b.index, samples+b.Counts.Samples()
		return probe.samples() <= 2*windowDepth && samples < testSamplesRead
	})
	return probe, read, err
}
