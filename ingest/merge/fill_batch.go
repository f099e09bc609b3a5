package merge

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/internal/wire"
)

// The fills of one wave have no series in common, so fills from many requests can share an entry of the log.

// fillBatches collects the fills of one wave.
type fillBatches struct {
	options *decode.Options
	list    []*fillBatch
}

// fillBatch has the fills with one origin.
type fillBatch struct {
	origin commit.Origin
	raw    []byte   // remote write 1.0, whose series can simply follow each other
	bodies [][]byte // remote write 2.0, each with its own symbols
	scan   wire.Request
}

// unusedBatches keeps the buffers of proposed batches, unless they had more than reusedBytesMax of fills.
var unusedBatches = sync.Pool{New: func() any { return new(fillBatch) }}

const reusedBytesMax = 4 << 20

// of returns the batch for an origin, creating it if necessary. A log entry has a single source, protocol and set of
// flags, so fills that differ in these cannot share one.
func (bs *fillBatches) of(origin commit.Origin) *fillBatch {
	if i := slices.IndexFunc(bs.list, func(b *fillBatch) bool { return b.origin == origin }); i >= 0 {
		return bs.list[i]
	}
	b := unusedBatches.Get().(*fillBatch)
	b.origin, b.raw, b.bodies = origin, b.raw[:0], nil
	bs.list = append(bs.list, b)
	return b
}

// add copies the listed samples from a scanned body into the batch for origin. Their Series field is an index into that
// body. A remote write 1.0 series with a single sample is copied as it is, and other series are encoded again without
// their other samples. For a fill with IsEnd, a stale marker is written instead.
func (bs *fillBatches) add(origin commit.Origin, scan *wire.Request, list []fill.Fill) error {
	b := bs.of(origin)
	var pick []int32
	var ends []fill.Fill
	for _, sample := range list {
		switch {
		case sample.IsEnd:
			ends = append(ends, sample)
		case scan.Protocol == wire.V1 && !scan.Rewrite && scan.Series[sample.Series].Counts.Samples() == 1:
			b.raw = scan.AppendSeries(b.raw, sample.Series)
		default:
			pick = append(pick, int32(sample.Series))
			scan.KeepOnly(sample.Series, []int64{sample.Time})
		}
	}
	if len(ends) > 0 {
		markers, err := markersFor(scan, bs.options, ends)
		if err != nil {
			return err
		}
		origin.Protocol = wire.V1
		ofMarkers := bs.of(origin)
		ofMarkers.raw = append(ofMarkers.raw, markers...)
	}
	if len(pick) == 0 {
		return nil
	}
	parts, err := scan.Parts(pick, false, fsm.MaxBodyBytes)
	if err != nil {
		return fmt.Errorf("cut fills out of a buffered request: %w", err)
	}
	return b.addParts(parts)
}

// addParts adds compressed bodies to the batch. Remote write 1.0 messages are joined by concatenation. Those of 2.0
// each have their own symbol table, so they are kept apart until parts merges them.
func (b *fillBatch) addParts(parts []wire.Part) error {
	for _, part := range parts {
		if b.origin.Protocol == wire.V2 {
			b.bodies = append(b.bodies, part.Body)
			continue
		}
		raw, err := wire.Decompress(nil, part.Body, math.MaxInt32)
		if err != nil {
			return fmt.Errorf("join fills: %w", err)
		}
		b.raw = append(b.raw, raw...)
	}
	return nil
}

// parts joins the collected fills into one message, and cuts it into compressed bodies that each fit into a log entry.
func (b *fillBatch) parts() (parts []wire.Part, err error) {
	if len(b.bodies) > 0 {
		var merged []byte
		if merged, err = wire.MergeV2(nil, b.bodies...); err == nil {
			b.raw, err = wire.Decompress(nil, merged, math.MaxInt32)
		}
	}
	scan := &b.scan
	scan.MaxStored = wire.Unbounded
	if err == nil {
		err = scan.Scan(b.raw, b.origin.Protocol, wire.Labels{})
	}
	if err == nil {
		parts, err = scan.Parts(nil, false, fsm.MaxBodyBytes)
	}
	if err != nil {
		return nil, fmt.Errorf("join fills: %w", err)
	}
	return parts, nil
}

// propose proposes all collected fills, without waiting for the commit. After an error, some of them may have been
// proposed. bs must not be used afterwards.
func (bs *fillBatches) propose(log *commit.Log) (proposed commit.Batches, err error) {
	for _, b := range bs.list {
		parts, err := b.parts()
		if err != nil {
			return proposed, err
		}
		proposed = append(proposed, log.ProposeExcerpt(b.origin, parts)...)
		if cap(b.raw) <= reusedBytesMax {
			unusedBatches.Put(b)
		}
	}
	return proposed, nil
}
