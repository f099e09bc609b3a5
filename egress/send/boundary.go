package send

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
)

// walkMax bounds the samples of one series that are tried one after the other.
const walkMax = 64

// boundary searches a piece that was refused for its timestamps, for the time up to which its samples are refused.
// Dividing the piece would take requests for every time and series; this search takes a few dozen. The samples of a
// series are tried oldest first, because a storage without an out-of-order window refuses older samples once it has
// accepted one.
type boundary struct {
	sender *Sender
	piece  *payload.Contents
	whole  client.Answer
}

// find searches for the time up to which the piece's samples are refused. A binary search over the series' oldest
// samples finds it roughly, and up to n series must agree. The later samples of one series then refine the
// time, and a second series confirms it. The result is Alike with that time, or Mixed if the refusal does not follow a
// single time.
func (b boundary) find(ctx context.Context, n int) (found verdict.Finding, upTo int64, err error) {
	byOldest := slices.DeleteFunc(slices.Clone(b.piece.Series), func(s payload.Series) bool { return s.Samples == 0 })
	slices.SortStableFunc(byOldest, func(x, y payload.Series) int { return cmp.Compare(x.Oldest, y.Oldest) })
	refused, err := b.countRefusedAtOldest(ctx, byOldest)
	if err != nil || refused == 0 {
		return verdict.Mixed, 0, err
	}
	upTo = byOldest[refused-1].Oldest
	acceptedAt := int64(math.MaxInt64)
	if refused < len(byOldest) {
		acceptedAt = byOldest[refused].Oldest
	}

	// The refusal may be about some series, and not about a time.
	late := b.piece.SpreadUpTo(n, upTo)
	found, err = b.sender.compareProbes(ctx, singleSampleProbes(b.piece, late, false), b.whole)
	if err != nil || found != verdict.Alike {
		return verdict.Mixed, 0, err
	}
	walked, acceptedAt, err := b.walk(ctx, late[0], acceptedAt)
	if err != nil {
		return verdict.Mixed, 0, err
	}
	if walked > upTo || acceptedAt <= upTo {
		upTo = walked
	}
	found, err = b.confirm(ctx, late[len(late)-1], upTo)
	return found, upTo, err
}

// countRefusedAtOldest returns for how many of the sorted series the oldest sample is refused, by a binary search.
func (b boundary) countRefusedAtOldest(ctx context.Context, byOldest []payload.Series) (int, error) {
	refused, accepted := 0, len(byOldest) // those below the first are refused, those from the second on accepted
	for next := accepted - 1; refused < accepted; next = (refused + accepted) / 2 {
		at := byOldest[next].Oldest
		isRefused, err := b.isRefused(ctx, byOldest[next], at)
		if err != nil {
			return 0, err
		}
		// One series answers for all that begin at the same time.
		if isRefused {
			refused = next + 1
			for refused < accepted && byOldest[refused].Oldest == at {
				refused++
			}
		} else {
			accepted = slices.IndexFunc(byOldest, func(s payload.Series) bool { return s.Oldest == at })
		}
	}
	return refused, nil
}

// walk tries the later samples of a series whose oldest sample is refused, in order, stopping before acceptedAt. It
// returns the time of the last refused sample, and the earliest time that is now known to be accepted.
func (b boundary) walk(ctx context.Context, s payload.Series, acceptedAt int64) (int64, int64, error) {
	refusedAt := s.Oldest
	later := slices.DeleteFunc(b.piece.Times(s), func(at int64) bool { return at <= s.Oldest || at >= acceptedAt })
	slices.Sort(later)
	if len(later) > walkMax { // the rest is found with the next refusal
		acceptedAt = later[walkMax]
		later = later[:walkMax]
	}
	for _, at := range later {
		isRefused, err := b.isRefused(ctx, s, at)
		if !isRefused {
			return refusedAt, at, err
		}
		refusedAt = at
	}
	return refusedAt, acceptedAt, nil
}

// confirm checks that a second series' last sample at or before upTo is refused too. It is the only probe of the search
// that skips samples.
func (b boundary) confirm(ctx context.Context, s payload.Series, upTo int64) (verdict.Finding, error) {
	within := slices.DeleteFunc(b.piece.Times(s), func(at int64) bool { return at <= s.Oldest || at > upTo })
	if len(within) == 0 {
		return verdict.Alike, nil
	}
	return b.sender.compareProbes(ctx, []*payload.Request{b.piece.Single(s, slices.Max(within))}, b.whole)
}

// isRefused sends one sample as a probe, and reports whether it is refused in the same way as the whole piece.
func (b boundary) isRefused(ctx context.Context, s payload.Series, at int64) (bool, error) {
	found, err := b.sender.compareProbes(ctx, []*payload.Request{b.piece.Single(s, at)}, b.whole)
	return found == verdict.Alike, err
}
