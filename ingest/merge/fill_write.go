package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// If there is no memory to decode a buffered request, it is tried up to decodeAttempts times, decodePause apart.
const (
	decodeAttempts = 100
	decodePause    = 10 * time.Millisecond
)

// Write commits fills one wave at a time. So each batch has one sample per series, and no later sample of a series
// follows a failed proposal. limit bounds the time for the fills before a live request, and is 0 in the background.
// With a limit, standbys' samples are skipped once it has passed or if they cannot be read, unless they replace a
// sample of the current source. The time taken counts against the group's budget for fills.
func (w *fillWriter) Write(ctx context.Context, in Epoch, list []fill.Fill, limit time.Duration) error {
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
func (w *fillWriter) writeWave(ctx context.Context, in Epoch, list []fill.Fill, began time.Time, limit time.Duration) error {
	batches := fillBatches{options: w.deps.Options()}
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
func (w *fillWriter) collect(in Epoch, batches *fillBatches, list []fill.Fill) error {
	first := list[0]
	origin := commit.Origin{Source: standby.Source{Group: w.group, Name: first.Source}, Epoch: in.Number, Flags: fsm.FlagFill}
	if first.Own != nil {
		origin.Source.Name = in.Current // with its path
		origin.Flags = 0
	}
	add := func(scan *wire.Request, list []fill.Fill) error {
		origin.Protocol = scan.Protocol
		return batches.add(origin, scan, list)
	}
	if sliced := w.cache.find(first.Holder); sliced != nil {
		return w.cache.forEachSlice(sliced, list, add)
	}
	rq, err := w.Decode(first.Holder, first.Source)
	if err != nil {
		return fmt.Errorf("read a buffered request for a fill: %w", err)
	}
	defer rq.Release()
	w.deps.Decodes.Inc()
	w.cache.add(first.Holder, &rq.Scan.Request, len(list), w.deps.FillBytes()/cacheShare)
	return add(&rq.Scan.Request, list)
}

// Decode decodes a source's request that has held samples, and waits up to a second for the memory to do so. The caller
// releases the result.
func (w *fillWriter) Decode(holder fill.Holder, source string) (*decode.Request, error) {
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
		return decode.Buffered(w.deps.Standbys, source, holder.Item, w.deps.Options())
	}
	rq := &decode.Request{Options: w.deps.Options(), Source: source, Protocol: holder.Own.Protocol, Body: holder.Own.Body}
	return rq, rq.Decode()
}
