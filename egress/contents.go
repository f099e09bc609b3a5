package egress

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/fsm/wire"
)

// decodedMax bounds the decoded size of a body. Real ones are far smaller.
const decodedMax = 256 << 20

// contents is a decoded piece. Only requests that fail or are too large are decoded in this way.
type contents struct {
	piece
	body       wire.Request
	series     []series // in the order of their first appearance, until sortByJob
	hasRepeats bool     // a series has samples at several times
}

// series is one series of a piece. A body may name it several times: each of these is a record.
type series struct {
	hash           uint64
	records        []int32
	samples        uint64
	oldest, newest int64
	job            string // set by sortByJob
}

// scanBody finds the series of a decoded body that ingest has checked.
func scanBody(into *wire.Request, raw []byte, protocol wire.Protocol) error {
	if into.MaxStored = wire.Unbounded; protocol == wire.V1 {
		return into.Index(raw)
	}
	return into.Scan(raw, protocol, wire.Labels{})
}

func decodePiece(p piece, protocol wire.Protocol) (*contents, error) {
	c := &contents{piece: p}
	raw, err := wire.Decompress(nil, p.Body, decodedMax)
	if err == nil {
		err = scanBody(&c.body, raw, protocol)
	}
	if err != nil {
		return nil, err
	}
	if found := c.body.Counts.Samples(); found != p.Counts.Samples() {
		return nil, fmt.Errorf("%d samples were found, the header says %d", found, p.Counts.Samples())
	}
	c.listSeries()
	return c, nil
}

func (c *contents) listSeries() {
	at, numbers := make(map[uint64]int, len(c.body.Series)), make([]int32, len(c.body.Series))
	for i := range c.body.Series {
		hash, counts := c.body.WrittenHash(i), &c.body.Series[i].Counts
		numbers[i] = int32(i)
		n, known := at[hash]
		if !known {
			n, at[hash] = len(c.series), len(c.series)
			c.series = append(c.series, series{hash: hash, records: numbers[i : i+1 : i+1]})
		}
		s := &c.series[n]
		if known {
			s.records = append(s.records, int32(i))
		}
		if counts.Samples() == 0 {
			continue
		}
		if s.samples == 0 {
			s.oldest, s.newest = counts.MinTime, counts.MaxTime
		}
		s.oldest, s.newest = min(s.oldest, counts.MinTime), max(s.newest, counts.MaxTime)
		s.samples += counts.Samples()
		c.hasRepeats = c.hasRepeats || s.oldest < s.newest
	}
}

// sortByJob brings the series of each job together, because they are often refused together. Within a job they keep
// their order, and so those of one target stay together.
func (c *contents) sortByJob() {
	var labels []wire.Label
	for i := range c.series {
		labels = c.body.Labels(int(c.series[i].records[0]), labels[:0])
		if n := slices.IndexFunc(labels, func(l wire.Label) bool { return l.Name == "job" }); n >= 0 {
			c.series[i].job = labels[n].Value
		}
	}
	slices.SortStableFunc(c.series, func(a, b series) int { return cmp.Compare(a.job, b.job) })
}

// jobs divides the series by their jobs, after sortByJob.
func (c *contents) jobs() [][]series {
	return splitRuns(c.series, func(a, b series) bool { return a.job == b.job })
}

// take returns a new piece with a part of the contents.
func (c *contents) take(sel wire.Selection) piece {
	p := c.piece
	raw, counts := c.body.Select(nil, sel)
	p.Part = wire.Part{Body: slices.Clone(wire.Compress(nil, raw)), Counts: counts}
	return p
}

// takeSeries returns a new piece with some of the series. Of several such pieces, one should have the metadata of 1.0.
func (c *contents) takeSeries(list []series, withOthers bool) piece {
	sel := wire.Everything()
	sel.Series, sel.WithoutOthers = []int32{}, !withOthers
	for i := range list {
		sel.Series = append(sel.Series, list[i].records...)
	}
	slices.Sort(sel.Series)
	return c.take(sel)
}

// takeOneEach returns a new piece with the oldest or the newest sample of some series, and nothing else.
func (c *contents) takeOneEach(list []series, pick wire.Pick) piece {
	sel := withoutExtras()
	sel.Series, sel.Pick = []int32{}, pick
	for _, s := range list {
		n := slices.IndexFunc(s.records, func(i int32) bool {
			has := &c.body.Series[i].Counts
			return has.Samples() > 0 &&
				(pick == wire.OldestSample && has.MinTime == s.oldest || pick == wire.NewestSample && has.MaxTime == s.newest)
		})
		if n >= 0 {
			sel.Series = append(sel.Series, s.records[n])
		}
	}
	return c.take(sel)
}

func withoutExtras() wire.Selection {
	sel := wire.Everything()
	sel.WithoutExemplars, sel.WithoutMetadata = true, true
	return sel
}

// splitRuns divides a list where two neighbours are not the same.
func splitRuns[T any](list []T, same func(a, b T) bool) (runs [][]T) {
	for from, i := 0, 1; i <= len(list); i++ {
		if i == len(list) || !same(list[i-1], list[i]) {
			runs, from = append(runs, list[from:i]), i
		}
	}
	return runs
}
