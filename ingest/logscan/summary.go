package logscan

import (
	"context"
	"errors"
	"io"
	"maps"

	"github.com/highlander-io/highlander/fsm"
)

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

// chunk is the summary of the entries after its key in Finder.chunks, up to last.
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
