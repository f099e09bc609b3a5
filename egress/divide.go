package egress

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/fsm/wire"
)

// division is a request in parts.
type division struct {
	parts   []*request
	inOrder bool // the parts share series, so each must end before the next begins
}

// offerParts offers all parts of a division.
func (s *session) offerParts(ctx context.Context, d division) error {
	all, ctx := errgroup.WithContext(ctx)
	if d.inOrder {
		all.SetLimit(1)
	}
	for _, part := range d.parts {
		all.Go(func() error { return s.offer(ctx, part) })
	}
	return all.Wait()
}

// decode decodes a piece of a request. If that is impossible, it counts the piece as dropped and returns nil: another
// attempt would fail as well. The caller then leaves the piece out.
func (s *session) decode(r *request, p piece) *contents {
	c, err := decodePiece(p, r.protocol)
	if err != nil {
		s.logUnsendable(p.account.index, p.Counts.Samples(), err)
		r.with(p).count(0, DroppedUnsendable)
	}
	return c
}

// inspect decodes the pieces of a request, unless that is done. It removes damaged ones, and says whether there were
// any: pieces are joined unread, so damage may show only when the destination refuses them.
func (s *session) inspect(r *request) (wasDamaged bool) {
	if r.isInspected {
		return false
	}
	var good []piece
	holder := map[uint64]int{}
	for i, p := range r.pieces {
		c := s.decode(r, p)
		if c == nil {
			continue
		}
		good = append(good, p)
		for _, one := range c.series {
			if first, known := holder[one.hash]; known && first != i {
				r.sharesSeries = true
			}
			holder[one.hash] = i
		}
	}
	wasDamaged = len(good) < len(r.pieces)
	r.pieces, r.isInspected, r.hadRepeats = good, true, r.hadRepeats || r.sharesSeries
	return wasDamaged
}

// reduce replaces each piece for which needs is true by a selection of it. Samples that go count as dropped.
func (s *session) reduce(r *request, needs func(*wire.Counts) bool, sel wire.Selection, reason string) {
	var left []piece
	for _, p := range r.pieces {
		if needs(&p.Counts) {
			c := s.decode(r, p)
			if c == nil {
				continue
			}
			p = c.take(sel)
			r.countSamples(p.account, 0, c.Counts.Samples()-p.Counts.Samples(), reason)
			if p.Counts.Samples() == 0 {
				continue
			}
		}
		left = append(left, p)
	}
	r.pieces = left
}

// removeExtras takes exemplars and metadata out of a request.
func (s *session) removeExtras(r *request) {
	s.reduce(r, func(c *wire.Counts) bool { return c.Exemplars+c.Metadata > 0 }, withoutExtras(), DroppedInvalid)
}

// divideForSize divides a request into about n smaller ones. It returns false if the request cannot be divided.
//
// What a source sent with several samples of a series is divided by time: after one half of the series, a storage may
// find the other half too old. A regrouped window is short enough to be divided by series, which keeps it small.
func (s *session) divideForSize(r *request, n int) (d division, ok bool) {
	if s.inspect(r) {
		return division{parts: []*request{r}}, true
	}
	if len(r.pieces) > 1 {
		return r.divideByPiece(n), true
	}
	switch c := s.decode(r, r.pieces[0]); {
	case c == nil:
		return d, true
	case c.hasRepeats && (!c.isRegrouped || len(c.series) == 1):
		return r.divideByTime(c), true
	case len(c.series) > 1:
		return r.divideBySeries(c, chunks(c.series, n)), true
	}
	return d, false
}

// divideByPiece divides an inspected request of several pieces into at most n, between groups if it has several.
func (r *request) divideByPiece(n int) division {
	d := division{inOrder: r.sharesSeries}
	if _, isOnly := r.group(); isOnly {
		for _, pieces := range chunks(r.pieces, n) {
			d.parts = append(d.parts, r.with(pieces...))
		}
		return d
	}
	sorted := slices.SortedStableFunc(slices.Values(r.pieces), func(a, b piece) int {
		return cmp.Compare(a.account.group.Name, b.account.group.Name)
	})
	d.inOrder = false
	for _, groups := range chunks(splitRuns(sorted, func(a, b piece) bool { return a.account.group == b.account.group }), n) {
		d.parts = append(d.parts, r.with(slices.Concat(groups...)...))
	}
	return d
}

// divideByTime divides a piece with samples of several times into an older and a newer one.
func (r *request) divideByTime(c *contents) division {
	oldest, newest := c.body.Counts.MinTime, c.body.Counts.MaxTime
	older, newer := wire.Everything(), wire.Everything()
	older.To = oldest + int64(uint64(newest-oldest)/2)
	newer.From, newer.WithoutOthers = older.To+1, true
	r.hadRepeats = true
	return division{parts: []*request{r.with(c.take(older)), r.with(c.take(newer))}, inOrder: true}
}

func (r *request) divideBySeries(c *contents, lists [][]series) (d division) {
	for i, list := range lists {
		d.parts = append(d.parts, r.with(c.takeSeries(list, i == 0)))
	}
	return d
}

// chunks divides a list into at most n parts of about equal length.
func chunks[T any](list []T, n int) [][]T {
	return slices.Collect(slices.Chunk(list, (len(list)+n-1)/n))
}
