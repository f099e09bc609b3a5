package payload

import (
	"slices"

	"github.com/highlander-io/highlander/internal/wire"
)

// usualSpanMs is the time that the scrapes in a healthy sender's request span: the default of batch_send_deadline.
const usualSpanMs = 5000

// Inspection is a request whose pieces were all decoded. Only requests that are refused or too large are inspected.
type Inspection struct {
	Request *Request
	Shape   Shape
	Newest  *Contents // the piece with the newest sample; nil if no piece is left
	Longest Series    // the float series with the most samples

	counts       wire.Counts
	sharesSeries bool            // two pieces have the same series
	histograms   map[uint64]bool // the series that have a histogram
}

// Inspect decodes the request's pieces to find what their headers do not tell, such as whether a series has several
// samples. That determines how the request can be divided. Damaged pieces, which may show only now, are removed from r
// and counted as dropped. In the result, Newest is the piece with the newest sample, Longest is the float series with
// the most samples, and sharesSeries says that two pieces have the same series.
func (r *Request) Inspect() *Inspection {
	in, hasRepeats := &Inspection{Request: r, histograms: map[uint64]bool{}}, false
	var good []Piece
	samples := map[uint64]uint64{}
	for c := range r.Decode() {
		good, hasRepeats = append(good, c.Piece), hasRepeats || c.hasRepeats
		if in.Newest == nil || c.Counts.MaxTime >= in.Newest.Counts.MaxTime {
			in.Newest = c
		}
		in.counts.Add(&c.body.Counts)
		for _, s := range c.Series {
			before, isKnown := samples[s.Hash]
			isFloat := s.IsFloat()
			if !isFloat && s.Samples > 0 {
				in.histograms[s.Hash] = true
			}
			s.Samples, in.sharesSeries = s.Samples+before, in.sharesSeries || isKnown
			if len(r.Pieces) > 1 {
				samples[s.Hash] = s.Samples
			}
			if isFloat && s.Samples > in.Longest.Samples {
				in.Longest = s
			}
		}
	}
	r.Pieces = good
	in.Shape = r.Shape()
	if in.Newest != nil {
		in.Shape.HasRepeats, in.Shape.Series = hasRepeats || in.sharesSeries, len(in.Newest.Series)
		in.Shape.SpansTime = in.counts.MinTime < in.counts.MaxTime
		in.Shape.HasDelayed = in.Shape.SpansTime && in.counts.MaxTime-in.counts.MinTime > usualSpanMs
	}
	in.Shape.IsMixed = in.isMixed()
	if len(good) == 1 {
		in.Shape.Jobs = len(in.Newest.Jobs())
	}
	return in
}

// isMixed reports whether the request has both series with histograms and series with only floats. A storage's
// out-of-order window may cover only floats, so such a request may have to be divided by kind.
func (in *Inspection) isMixed() bool {
	if len(in.histograms) == 0 || in.counts.Floats == 0 {
		return false
	}
	for c := range in.Request.Decode() {
		if slices.ContainsFunc(c.Series, func(s Series) bool { return s.Samples > 0 && !in.histograms[s.Hash] }) {
			return true
		}
	}
	return false
}

// Oldest returns the series with the request's oldest sample, and its piece. The request must have samples.
func (in *Inspection) Oldest() (*Contents, Series) {
	for c := range in.Request.Decode() {
		if i := slices.IndexFunc(c.Series, func(s Series) bool { return s.Samples > 0 && s.Oldest == in.counts.MinTime }); i >= 0 {
			return c, c.Series[i]
		}
	}
	return nil, Series{}
}

// Division is a request in parts.
type Division struct {
	Parts   []*Request
	InOrder bool // the parts share series, so each must end before the next begins
}

// Whole returns the division that has the request as its only part.
func (r *Request) Whole() Division { return Division{Parts: []*Request{r}} }

// BySize divides the request into about n smaller ones, if it can be divided.
//
// A batch that has several samples per series is divided by time: after it has accepted half of the series, a storage
// may refuse the other half as too old. A regrouped range is short enough to be divided by series, which compresses
// better. Both forms of a histogram stay in one part, because concurrent parts cannot leave out each other's samples.
func (in *Inspection) BySize(n int) Division {
	var families [][]Series
	if in.Shape.Pieces == 1 && in.Newest.classic.isConverted {
		families = in.Newest.families()
	}
	switch s := in.Shape; {
	case s.Pieces > 1:
		return in.ByPiece(n)
	case s.HasRepeats && (!s.IsRegrouped || s.Series == 1 || len(families) == 1):
		return in.ByTime()
	case len(families) > 1:
		return in.byLists(joinChunks(families, n))
	case s.Series > 1:
		return in.BySeries(n)
	}
	return in.Request.Whole()
}

// ByAge divides the request into an older and a newer part, or between its groups.
func (in *Inspection) ByAge() Division {
	if in.Shape.Pieces > 1 {
		return in.ByPiece(2)
	}
	return in.ByTime()
}

// ByPiece divides a request of several pieces into at most n, between groups if it has several. The parts must be sent
// in order only if they are of one group and share a series, which a converted histogram may do with its classic form.
func (in *Inspection) ByPiece(n int) Division {
	r := in.Request
	d, lists := Division{InOrder: in.sharesSeries || r.HasClassic()}, chunks(r.Pieces, n)
	if !in.Shape.IsOneGroup {
		d.InOrder, lists = false, joinChunks(groupBy(r.Pieces, func(p Piece) string { return p.Account.Group.Name }), n)
	}
	for _, pieces := range lists {
		d.Parts = append(d.Parts, r.With(pieces...))
	}
	return d
}

// ByTime divides a request with samples of several times into an older and a newer one.
func (in *Inspection) ByTime() Division {
	r, oldest, newest := in.Request, in.counts.MinTime, in.counts.MaxTime
	older, newer := wire.Everything(), wire.Everything()
	older.To = oldest + int64(uint64(newest-oldest)/2)
	newer.From, newer.WithoutOthers = older.To+1, true
	d := Division{Parts: []*Request{r.With(), r.With()}, InOrder: true}
	for c := range r.Decode() {
		for i, p := range []Piece{c.take(older), c.take(newer)} {
			if p.Counts.Series+p.Counts.Metadata > 0 {
				d.Parts[i].Pieces = append(d.Parts[i].Pieces, p)
			}
		}
	}
	return d
}

// ByKind divides a mixed request into the series that have only floats, and those that have histograms.
func (in *Inspection) ByKind() Division {
	return Division{Parts: in.Request.Partition(2, func(c *Contents) [][]Series {
		var floats, histograms []Series
		for _, s := range c.Series {
			if in.histograms[s.Hash] {
				histograms = append(histograms, s)
			} else {
				floats = append(floats, s)
			}
		}
		return [][]Series{floats, histograms}
	})}
}

// ByJob divides a request with a single piece into at most n requests, keeping the series of each job together.
func (in *Inspection) ByJob(n int) Division { return in.byLists(joinChunks(in.Newest.Jobs(), n)) }

// BySeries divides a request with a single piece into at most n requests with about equally many series.
func (in *Inspection) BySeries(n int) Division { return in.byLists(chunks(in.Newest.Series, n)) }

// byLists divides a request with a single piece into one request for each list of series. The first one also gets the
// metadata that belongs to no series.
func (in *Inspection) byLists(lists [][]Series) (d Division) {
	for i, list := range lists {
		d.Parts = append(d.Parts, in.Request.With(in.Newest.takeSeries(list, i == 0)))
	}
	return d
}

// KeepNewest reduces a single piece to the newest sample of each series. The others count as dropped. A storage without
// an out-of-order window accepts only these samples a second time.
func (in *Inspection) KeepNewest(reason string) Division {
	c, sel := in.Newest, withoutExtras()
	sel.Pick = wire.NewestSample
	for _, s := range c.Series {
		if s.Samples > 0 {
			sel.Series = append(sel.Series, c.recordAt(s, s.Newest))
		}
	}
	newest := c.take(sel)
	c.Account.count(0, c.Counts.Samples()-newest.Counts.Samples(), reason)
	return in.Request.With(newest).Whole()
}

// DropUpTo counts the samples at or before at as dropped, and returns the rest of the request.
func (in *Inspection) DropUpTo(at int64, reason string) Division {
	r := in.Request
	if at >= in.counts.MaxTime {
		r.Count(0, reason)
		return Division{}
	}
	newer := wire.Everything()
	newer.From = at + 1
	r.reduce(func(c *wire.Counts) bool { return c.MinTime <= at }, newer, reason)
	return r.Whole()
}

// Partition divides a request into n parts, some of which may be empty. sort assigns the series of each piece to n
// lists, one for each part.
func (r *Request) Partition(n int, sort func(*Contents) [][]Series) (parts []*Request) {
	for range n {
		parts = append(parts, r.With())
	}
	for c := range r.Decode() {
		for i, list := range sort(c) {
			switch {
			case len(list) == 0:
			case len(list) == len(c.Series):
				parts[i].Pieces = append(parts[i].Pieces, c.Piece)
			default:
				parts[i].Pieces = append(parts[i].Pieces, c.takeSeries(list, i == 0))
			}
		}
	}
	return parts
}

// chunks divides a list into at most n parts of about equal length.
func chunks[T any](list []T, n int) [][]T {
	return slices.Collect(slices.Chunk(list, (len(list)+n-1)/n))
}

// joinChunks joins lists until at most n are left.
func joinChunks[T any](lists [][]T, n int) (joined [][]T) {
	for _, some := range chunks(lists, n) {
		joined = append(joined, slices.Concat(some...))
	}
	return joined
}
