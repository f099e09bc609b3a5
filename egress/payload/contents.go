package payload

import (
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/highlander-io/highlander/egress/random"
	"github.com/highlander-io/highlander/internal/wire"
)

// decodedMax bounds the decoded size of a body. Real ones are far smaller.
const decodedMax = 256 << 20

// Contents is a decoded piece.
type Contents struct {
	Piece
	Series []Series // in the order of their first appearance

	body       *wire.Request
	hasRepeats bool // a series has samples at several times
	jobs       [][]Series
}

// Series is one series of a piece. A body may contain the same series several times; each occurrence is a record.
type Series struct {
	Hash           uint64
	Samples        uint64
	Oldest, Newest int64
	Job            string // set by Jobs
	records        []int32
	floats         uint64
}

// IsFloat reports whether the series has samples, and no histogram among them.
func (s Series) IsFloat() bool { return s.floats > 0 && s.floats == s.Samples }

// IsHistogram reports whether the series has samples, and only native histograms.
func (s Series) IsHistogram() bool { return s.floats == 0 && s.Samples > 0 }

// scanBody finds the series of a decompressed body, and stores their positions and counts in into. The body must have
// been validated when it was received, because a remote write 1.0 body is only indexed here.
func scanBody(into *wire.Request, raw []byte, protocol wire.Protocol) error {
	into.MaxStored = wire.Unbounded
	if protocol == wire.V1 {
		return into.Index(raw)
	}
	return into.Scan(raw, protocol, wire.Labels{})
}

// Decode decodes the piece.
func (p Piece) Decode(protocol wire.Protocol) (*Contents, error) {
	c := &Contents{Piece: p, body: &wire.Request{}}
	raw, err := wire.Decompress(nil, p.Body, decodedMax)
	if err == nil {
		err = scanBody(c.body, raw, protocol)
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

// Decode iterates over the decoded pieces of the request. It skips damaged pieces, and counts their samples as dropped.
func (r *Request) Decode() iter.Seq[*Contents] {
	return func(yield func(*Contents) bool) {
		for _, p := range r.Pieces {
			c, err := p.Decode(r.Protocol)
			if err != nil {
				p.Account.DropUnsendable(p.Counts.Samples(), err)
			} else if !yield(c) {
				return
			}
		}
	}
}

// listSeries fills c.Series from the decoded body. A body may contain a series several times, so it merges these
// records by their hash. It also notes whether any series has samples at several times.
func (c *Contents) listSeries() {
	at, numbers := make(map[uint64]int, len(c.body.Series)), make([]int32, len(c.body.Series))
	for i := range c.body.Series {
		hash, counts := c.body.WrittenHash(i), &c.body.Series[i].Counts
		numbers[i] = int32(i)
		n, known := at[hash]
		if known {
			c.Series[n].records = append(c.Series[n].records, int32(i))
		} else {
			n, at[hash] = len(c.Series), len(c.Series)
			c.Series = append(c.Series, Series{Hash: hash, records: numbers[i : i+1 : i+1]})
		}
		if counts.Samples() == 0 {
			continue
		}
		s := &c.Series[n]
		if s.Samples == 0 {
			s.Oldest, s.Newest = counts.MinTime, counts.MaxTime
		}
		s.Oldest, s.Newest = min(s.Oldest, counts.MinTime), max(s.Newest, counts.MaxTime)
		s.Samples, s.floats = s.Samples+counts.Samples(), s.floats+uint64(counts.Floats)
		c.hasRepeats = c.hasRepeats || s.Oldest < s.Newest
	}
}

// Jobs groups the series by their job label, because a storage often refuses a whole job. Within a job the series keep
// their order, so the series of one target stay together.
func (c *Contents) Jobs() [][]Series {
	if c.jobs != nil {
		return c.jobs
	}
	var labels []wire.Label
	for i := range c.Series {
		labels = c.body.Labels(int(c.Series[i].records[0]), labels[:0])
		if n := slices.IndexFunc(labels, func(l wire.Label) bool { return l.Name == "job" }); n >= 0 {
			c.Series[i].Job = labels[n].Value
		}
	}
	c.jobs = groupBy(c.Series, func(s Series) string { return s.Job })
	return c.jobs
}

// Spread returns up to n series that have samples: the series with the newest sample, and others evenly spaced from the
// first to the last. They serve as probes that represent the whole piece.
func (c *Contents) Spread(n int) []Series { return c.SpreadUpTo(n, math.MaxInt64) }

// SpreadUpTo returns up to n of the series that have a sample at or before at: the one with the newest sample, and
// others evenly spaced from the first to the last. They serve as probes that represent the piece up to that time.
func (c *Contents) SpreadUpTo(n int, at int64) []Series {
	list := slices.DeleteFunc(slices.Clone(c.Series), func(s Series) bool { return s.Samples == 0 || s.Oldest > at })
	if len(list) <= n {
		return list
	}
	newest := 0
	for i := range list {
		if list[i].Newest >= list[newest].Newest {
			newest = i
		}
	}
	chosen := []Series{list[newest]}
	list = slices.Delete(list, newest, newest+1)
	for i := range n - 1 {
		chosen = append(chosen, list[i*(len(list)-1)/max(n-2, 1)])
	}
	return chosen
}

// Random returns up to n random series with samples, of as many jobs as possible.
func (c *Contents) Random(random *random.Source, n int) (chosen []Series) {
	jobs := c.Jobs()
	order, start := random.Perm(len(jobs)), random.IntN(1<<30)
	for round := range n {
		for _, i := range order {
			size := len(jobs[i])
			s := jobs[i][(start+round*max(size/n, 1))%size]
			if round < size && s.Samples > 0 && len(chosen) < n {
				chosen = append(chosen, s)
			}
		}
	}
	return chosen
}

// take returns a new piece of the same account, whose compressed body has only the data that sel selects.
func (c *Contents) take(sel wire.Selection) Piece {
	p := c.Piece
	raw, counts := c.body.Select(nil, sel)
	p.Part = wire.Part{Body: slices.Clone(wire.Compress(nil, raw)), Counts: counts}
	if p.classic.isConverted {
		p.measureClassic(c.body.Protocol, nil)
	}
	return p
}

// takeSeries returns a new piece with the listed series. withOthers includes what belongs to no series, such as the
// metadata of remote write 1.0. When a piece is divided, set it for exactly one part.
func (c *Contents) takeSeries(list []Series, withOthers bool) Piece {
	sel := wire.Everything()
	sel.Series, sel.WithoutOthers = []int32{}, !withOthers
	for i := range list {
		sel.Series = append(sel.Series, list[i].records...)
	}
	slices.Sort(sel.Series)
	return c.take(sel)
}

// recordAt returns the record in which a series has its sample of a time.
func (c *Contents) recordAt(s Series, at int64) (record int32) {
	for _, i := range s.records {
		c.body.Times(int(i), func(t int64) {
			if t == at {
				record = i
			}
		})
	}
	return record
}

// Single returns a probe: a request with only the sample of s at the given time. Its outcome is not counted.
func (c *Contents) Single(s Series, at int64) *Request {
	sel := withoutExtras()
	sel.Series, sel.From, sel.To = []int32{c.recordAt(s, at)}, at, at
	one := c.take(sel)
	p := Piece{Part: one.Part, Account: &Account{Group: c.Account.Group, Index: c.Account.Index}}
	p.layouts, p.classic = one.layouts, one.classic
	return &Request{c.Account.Group.Tenant, c.body.Protocol, []Piece{p}}
}

// Times lists the times of a series' samples.
func (c *Contents) Times(s Series) (list []int64) {
	for _, i := range s.records {
		c.body.Times(int(i), func(at int64) { list = append(list, at) })
	}
	return list
}

// Identity returns a hash of a series that, unlike Series.Hash, is the same in both protocols.
func (c *Contents) Identity(s Series) uint64 {
	return c.body.SeriesHash(int(s.records[0]), wire.Labels{})
}

// withoutExtras returns a selection of all samples, without exemplars and metadata.
func withoutExtras() wire.Selection {
	sel := wire.Everything()
	sel.WithoutExemplars, sel.WithoutMetadata = true, true
	return sel
}

// groupBy divides a list by a key, and keeps the order within each part.
func groupBy[T any, K comparable](list []T, key func(T) K) (parts [][]T) {
	at := map[K]int{}
	for _, one := range list {
		n, known := at[key(one)]
		if !known {
			n, at[key(one)], parts = len(parts), len(parts), append(parts, nil)
		}
		parts[n] = append(parts[n], one)
	}
	return parts
}
