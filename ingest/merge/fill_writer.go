package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// fillEpoch is the epoch of a group in which fills are written.
type fillEpoch struct {
	number  uint64
	current string // the current source, with its path
}

// fillWriter writes the fills that package fill has chosen for one group. The group's lock guards it.
type fillWriter struct {
	deps      *Deps
	group     fsm.GroupID
	cache     fillCache
	budget    fillBudget
	hasFilled bool // it has proposed a standby's sample
}

// tidy must be called periodically. It frees the cached requests of which t holds no sample, and lets suspended fills
// resume while the current source is silent.
func (w *fillWriter) tidy(t *fill.Table, now time.Time) {
	w.cache.keepOnlyHeld(t)
	w.budget.creditIfIdle(now)
}

// If there is no memory to decode a buffered request, it is tried up to decodeAttempts times, decodePause apart.
const (
	decodeAttempts = 100
	decodePause    = 10 * time.Millisecond
)

// write commits fills one wave at a time. So each batch has one sample per series, and no later sample of a series
// follows a failed proposal. limit bounds the time for the fills before a live request, and is 0 in the background.
// With a limit, standbys' samples are skipped once it has passed or if they cannot be read, unless they replace a
// sample of the current source. The time taken counts against the group's budget for fills.
func (w *fillWriter) write(ctx context.Context, in fillEpoch, list []fill.Fill, limit time.Duration) error {
	if len(list) == 0 {
		return nil
	}
	began := time.Now()
	defer func() { w.budget.spend(time.Since(began)) }()
	slices.SortStableFunc(list, func(a, b fill.Fill) int { return cmp.Compare(a.Wave, b.Wave) })
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].Wave == list[0].Wave {
			n++
		}
		if err := w.writeWave(ctx, in, list[:n], began, limit); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// writeWave commits fills that have no series in common, and counts them in the tallies of their requests. With a
// limit, the fills from a standby's request are optional: they are skipped if the limit has passed since began, or if
// the request cannot be read. The current source's own samples, and fills that replace one of its samples, are never
// optional, because skipping them would lose data.
func (w *fillWriter) writeWave(ctx context.Context, in fillEpoch, list []fill.Fill, began time.Time, limit time.Duration) error {
	batches := fillBatches{options: w.deps.Options().Decode}
	var buffered [][]fill.Fill // the proposed fills of standbys, by request
	for _, ofRequest := range groupByRequest(list) {
		isOptional := limit > 0 && ofRequest[0].Own == nil && !slices.ContainsFunc(ofRequest, isReplacement)
		if isOptional && time.Since(began) >= limit {
			continue
		}
		err := w.collect(in, &batches, ofRequest)
		if err != nil && !isOptional {
			return err
		}
		if err == nil && ofRequest[0].Item != nil {
			buffered = append(buffered, ofRequest)
			w.hasFilled = true
		}
	}
	proposed, err := batches.propose(w.deps.Log)
	if err == nil {
		_, err = proposed.Wait(ctx)
	}
	if err != nil {
		return fmt.Errorf("fills: %w", err)
	}
	for _, ofRequest := range buffered {
		ofRequest[0].Item.Tally.AddCommitted(len(ofRequest))
	}
	return nil
}

// isReplacement reports whether a fill takes the place of a sample of the current source, instead of closing a hole.
func isReplacement(f fill.Fill) bool { return f.IsReplacement }

// groupByRequest groups fills by request, and sorts each group by series. The returned series indices refer to the
// stored body, which for an Own is only a part of the original request.
func groupByRequest(list []fill.Fill) (byRequest [][]fill.Fill) {
	positions := map[fill.Holder]int{}
	for _, sample := range list {
		at, isKnown := positions[sample.Holder]
		if !isKnown {
			at = len(byRequest)
			positions[sample.Holder] = at
			byRequest = append(byRequest, nil)
		}
		if sample.Own != nil {
			sample.Series = sample.Own.IndexOf(sample.Series)
		}
		byRequest[at] = append(byRequest[at], sample)
	}
	for _, ofRequest := range byRequest {
		slices.SortFunc(ofRequest, func(a, b fill.Fill) int { return cmp.Compare(a.Series, b.Series) })
	}
	return byRequest
}

// collect adds the fills of one request to the batches. It takes them from the cache of sliced requests if possible,
// and otherwise decodes the whole request, waiting up to a second for memory. The current source's own samples are
// written as ordinary batches, not as fills.
func (w *fillWriter) collect(in fillEpoch, batches *fillBatches, list []fill.Fill) error {
	first := list[0]
	origin := commit.Origin{Source: standby.Source{Group: w.group, Name: first.Source}, Epoch: in.number, Flags: fsm.FlagFill}
	if first.Own != nil {
		origin.Source.Name = in.current // with its path
		origin.Flags = 0
	}
	add := func(scan *wire.Request, list []fill.Fill) error {
		origin.Protocol = scan.Protocol
		return batches.add(origin, scan, list)
	}
	if sliced := w.cache.find(first.Holder); sliced != nil {
		return w.cache.forEachSlice(sliced, list, add)
	}
	rq, err := w.decode(first.Holder, first.Source)
	if err != nil {
		return fmt.Errorf("read a buffered request for a fill: %w", err)
	}
	defer rq.Release()
	w.deps.Metrics.FillDecodes.Inc()
	w.cache.add(first.Holder, &rq.Scan.Request, len(list), w.deps.Options().FillBytes/cacheShare)
	return add(&rq.Scan.Request, list)
}

// decode decodes a source's request that has held samples, and waits up to a second for the memory to do so. The caller
// releases the result.
func (w *fillWriter) decode(holder fill.Holder, source string) (*decode.Request, error) {
	for attempt := 1; ; attempt++ {
		rq, err := w.decodeOnce(holder, standby.Source{Group: w.group, Name: source})
		if !errors.Is(err, decode.ErrOverloaded) || attempt == decodeAttempts {
			return rq, err
		}
		time.Sleep(decodePause)
	}
}

func (w *fillWriter) decodeOnce(holder fill.Holder, source standby.Source) (*decode.Request, error) {
	if holder.Own == nil {
		return decode.Buffered(w.deps.Standbys, source, holder.Item, w.deps.Options().Decode)
	}
	own := holder.Own
	rq := &decode.Request{Options: w.deps.Options().Decode, Source: source, Protocol: own.Protocol, Body: own.Body}
	return rq, rq.Decode()
}

// markersFor encodes a stale marker in place of each given sample of a buffered request, as remote write 1.0 series.
// The markers end series that fills have continued, and that the standby would not end.
func markersFor(scan *wire.Request, o *decode.Options, samples []fill.Fill) ([]byte, error) {
	var markers prompb.WriteRequest
	for _, sample := range samples {
		markers.Timeseries = append(markers.Timeseries, prompb.TimeSeries{
			Labels:  storedLabels(scan, o, sample.Series),
			Samples: []prompb.Sample{{Timestamp: sample.Time, Value: math.Float64frombits(value.StaleNaN)}},
		})
	}
	raw, err := markers.Marshal()
	if err != nil {
		return nil, fmt.Errorf("encode stale markers: %w", err)
	}
	return raw, nil
}

// storedLabels returns the labels that a series of a request has in the log.
func storedLabels(scan *wire.Request, o *decode.Options, series int) (labels []prompb.Label) {
	for _, l := range scan.Labels(series, nil) {
		if !o.IsReplicaLabel(l.Name) && l.Value != "" {
			labels = append(labels, prompb.Label{Name: l.Name, Value: l.Value})
		}
	}
	slices.SortFunc(labels, func(a, b prompb.Label) int { return strings.Compare(a.Name, b.Name) })
	return labels
}

// A group's requests are written one at a time, each after its fills. If the fills take longer than the period that
// their scrapes cover, the current source falls further and further behind. So fills may take half as much time as the
// group's sample time advances. A source that is catching up earns that time quickly.

const (
	// fillDebtMax is how far fills may exceed their share before they are suspended. They resume when the excess has
	// halved.
	fillDebtMax = 30 * time.Second
	// idleAfter is how long the current source must write nothing before real time is credited instead of its sample
	// time.
	idleAfter = 5 * time.Second
)

// fillBudget accounts for the time that a group spends on fills. The group's lock guards it.
type fillBudget struct {
	debt        time.Duration
	clock       int64 // the sample time up to which the share is credited
	creditedAt  time.Time
	isSuspended bool // fills have taken so long that no further ones are chosen for now
}

// spend records time that has gone into fills. If the debt exceeds fillDebtMax, fills are suspended, so that the
// current source can catch up.
func (b *fillBudget) spend(d time.Duration) {
	b.debt += d
	b.isSuspended = b.isSuspended || b.debt > fillDebtMax
}

// advance reduces the group's debt, the time by which its fills have exceeded their share, as the current source makes
// progress. clock is that source's newest sample time, and the sample time since the previous call is credited, up to
// an hour. It is called for each request of the current source.
func (b *fillBudget) advance(clock int64, now time.Time) {
	if b.clock != 0 && clock > b.clock {
		b.credit(time.Duration(min(clock-b.clock, time.Hour.Milliseconds())) * time.Millisecond)
	}
	b.clock = clock
	b.creditedAt = now
}

// creditIfIdle reduces the group's debt, the time by which its fills have exceeded their share, while the current
// source is silent. Sample time stands still then, so after idleAfter real time is credited instead.
func (b *fillBudget) creditIfIdle(now time.Time) {
	if idle := now.Sub(b.creditedAt); idle >= idleAfter {
		b.credit(idle)
		b.creditedAt = now
	}
}

// credit pays off debt with half of the time that has passed, which is the share that fills may take. Suspended fills
// resume once the debt is down to half of fillDebtMax.
func (b *fillBudget) credit(passed time.Duration) {
	b.debt = max(0, b.debt-passed/2)
	b.isSuspended = b.isSuspended && b.debt > fillDebtMax/2
}
