package logscan

import (
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
)

// UndeliveredState is the part of the replicated state that Undelivered reads. *fsm.FSM implements it.
type UndeliveredState interface {
	Applied() uint64
	NotAccepted(index uint64) bool
	Destinations() []fsm.Destination
	DeadLettersToRetry(destination string) []fsm.DeadLetter
	Gaps() (gaps []fsm.GapRecord, since int64)
}

const (
	// periodsMax bounds a result, which must fit into a response header.
	periodsMax = 16
	// timeMax is in the year 6429. Senders may write any timestamp, and callers add margins to the result.
	timeMax = 1 << 47
)

// anyTime is the result if the timestamps are not known.
var anyTime = fsm.Period{To: timeMax}

// Undelivered finds the timestamps of the samples that this cluster has accepted, and may still deliver. A remote site
// asks for them before it concludes that samples are missing from the storage. The result may cover too much, but never
// too little: a site that refills a waiting period stores it twice. Undelivered is safe for concurrent use.
type Undelivered struct {
	state UndeliveredState
	log   fsm.Log

	turn   chan struct{} // one search runs at a time, and owns chunks
	chunks map[uint64]chunk
}

// NewUndelivered reads nothing until the first call of Find.
func NewUndelivered(state UndeliveredState, log fsm.Log) *Undelivered {
	return &Undelivered{state: state, log: log, turn: make(chan struct{}, 1), chunks: map[uint64]chunk{}}
}

// Find returns periods, with inclusive ends, that enclose the undelivered samples of the wanted groups at all
// destinations. If ctx is done first or the log cannot be read, the result covers all time. The next call then
// continues the search.
func (f *Undelivered) Find(ctx context.Context, isWanted func(fsm.GroupID) bool) []fsm.Period {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return []fsm.Period{anyTime}
	}
	f.forgetTruncated()
	var periods []fsm.Period
	for _, d := range f.state.Destinations() {
		letters := f.state.DeadLettersToRetry(d.Name)
		if slices.ContainsFunc(letters, func(l fsm.DeadLetter) bool { return isWanted(l.Group) }) {
			return []fsm.Period{anyTime}
		}
		for _, r := range slices.Concat(laneRanges(&d), f.heldRanges(&d)) {
			found, err := f.summarize(ctx, r.after, min(r.last, f.state.Applied()))
			if err != nil {
				return []fsm.Period{anyTime}
			}
			for kind, p := range found {
				if isWanted(kind.group) && r.carries(kind) {
					periods = append(periods, p)
				}
			}
		}
	}
	periods = holes.Join(periods, 0)
	for distance := int64(1000); len(periods) > periodsMax; distance *= 2 {
		periods = holes.Join(periods, distance)
	}
	return periods
}

// logRange is a range of log entries, of which a destination still needs the batches that carries accepts.
type logRange struct {
	after, last uint64
	carries     func(batchKind) bool
}

// laneRanges returns the range that each of a destination's cursors still has to pass.
func laneRanges(d *fsm.Destination) []logRange {
	ranges := []logRange{{d.Cursor, math.MaxUint64, func(k batchKind) bool { return !k.isLate }}}
	for lane, at := range d.Tenants {
		r := logRange{at.Cursor, d.EndOf(lane), func(k batchKind) bool { return lane.Carries(k.group, k.isLate) }}
		if lane == fsm.LateLane {
			r.last = math.MaxUint64
		}
		ranges = append(ranges, r)
	}
	return ranges
}

// heldRanges returns the ranges with refused samples that an operator may still replay.
//
// If the storage refuses the backlog of site east, the held range also contains the delivered batches of site west,
// which should not wait for a day. A hold names no group, but the destination's gaps do. Without a gap, as when only a
// few series were refused, the hold counts for no group: one wrong clock would otherwise block every site.
func (f *Undelivered) heldRanges(d *fsm.Destination) (ranges []logRange) {
	if len(d.Holds) == 0 {
		return nil
	}
	gaps, _ := f.state.Gaps()
	gaps = slices.DeleteFunc(gaps, func(g fsm.GapRecord) bool { return g.Destination != d.Name || g.IsClosed() })
	for _, hold := range d.Holds {
		ranges = append(ranges, logRange{hold.From, hold.To, func(k batchKind) bool {
			isOfGroup := func(g fsm.GapRecord) bool { return g.Group == nil || *g.Group == k.group }
			return slices.ContainsFunc(gaps, isOfGroup)
		}})
	}
	return ranges
}

// These limit the log entries that share a cached summary. A backlog is thus read only once, however many
// sites ask, except for the incomplete chunks at its ends.
const chunkEntries, chunkBytes = 4096, 16 << 20

// batchKind has the properties of a batch that decide which cursor delivers it.
type batchKind struct {
	group  fsm.GroupID
	isLate bool
}

// summary has the oldest and newest timestamps in a range of the log.
type summary map[batchKind]fsm.Period

func (s summary) add(kind batchKind, p fsm.Period) {
	if known, exists := s[kind]; exists {
		p = fsm.Period{From: min(p.From, known.From), To: max(p.To, known.To)}
	}
	s[kind] = p
}

// addEntry adds a log entry if it is a batch with samples.
func (s summary) addEntry(entry []byte) error {
	_, decoded, err := fsm.Decode(entry)
	b, _ := decoded.(*fsm.Batch)
	late, isLate := decoded.(*fsm.LateBatch)
	if isLate {
		b = &late.Batch
	}
	if err == nil && b != nil && b.Counts.Samples() > 0 {
		clamp := func(ms int64) int64 { return min(max(ms, 0), timeMax) }
		s.add(batchKind{b.Group, isLate}, fsm.Period{From: clamp(b.Counts.MinTime), To: clamp(b.Counts.MaxTime)})
	}
	return err
}

// chunk is the summary of the entries after its key in Undelivered.chunks, up to last.
type chunk struct {
	summary
	last uint64
}

// summarize returns the summary of the entries in (after, last].
func (f *Undelivered) summarize(ctx context.Context, after, last uint64) (all summary, err error) {
	all = summary{}
	for after < last {
		part, isCached := f.chunks[after]
		if !isCached || part.last > last {
			if part, err = f.read(ctx, after, last); err != nil {
				return nil, err
			}
		}
		for kind, p := range part.summary {
			all.add(kind, p)
		}
		after = part.last
	}
	return all, nil
}

// read reads up to last, to the next cached chunk, or until a chunk is full, which it then caches. It checks ctx only
// at the start, so that even a slow disk completes a chunk.
func (f *Undelivered) read(ctx context.Context, after, last uint64) (chunk, error) {
	if err := ctx.Err(); err != nil {
		return chunk{}, err
	}
	reader := f.log.Reader(max(after+1, f.log.First()))
	defer reader.Close()
	found, bytes := summary{}, 0
	for {
		index, entry, err := reader.Next(last)
		if errors.Is(err, io.EOF) {
			return chunk{found, last}, nil
		}
		if err == nil && len(entry) > 0 && !f.state.NotAccepted(index) {
			err = found.addEntry(entry)
		}
		if err != nil {
			return chunk{}, err
		}
		bytes += len(entry)
		if bytes >= chunkBytes || index-after >= chunkEntries {
			f.chunks[after] = chunk{found, index}
			return f.chunks[after], nil
		}
		if _, isCached := f.chunks[index]; isCached {
			return chunk{found, index}, nil
		}
	}
}

func (f *Undelivered) forgetTruncated() {
	first := f.log.First()
	maps.DeleteFunc(f.chunks, func(_ uint64, c chunk) bool { return c.last < first })
}
