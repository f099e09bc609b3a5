package probe

import (
	"context"
	"math/bits"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/random"
)

// Reach says which later samples of a refused series may be tried.
type Reach uint8

// The reaches.
const (
	InTurn   Reach = iota // only a sample with an older timestamp: the refused sample may lie in the future
	Doubling              // the 1st, 2nd, 4th and so on, and the last: the beginning of the backlog may be too old
	Stepping              // like Doubling, but first each one that an earlier leader may have delivered
)

// Ahead searches the waiting batches for probes, while the destination refuses everything. Either it is broken or only
// the refused piece is bad, and only an accepted sample can tell which.
//
// It calls try with each probe, in log order, until try returns false. The probes are other samples of the series `of`;
// reach says which ones. With InTurn, the last probe may be the first sample of a series of the same group that the
// piece does not contain. isMore reports whether more samples are waiting after the piece.
func (f *Finder) Ahead(ctx context.Context, refused *payload.Contents, of payload.Series, reach Reach,
	try func(probe *payload.Request, isSameSeries bool) bool,
) (isMore bool, err error) {
	cursor, limit, isLeft := f.waiting()
	if isLeft(refused.Account.Group) {
		return false, nil
	}
	s := &aheadSearch{
		refused: refused, refusedAt: of.Oldest, reach: reach, try: try, decoder: f.Filter.NewDecoder(),
		followed: refused.Identity(of), previous: of.Oldest, seen: map[uint64]bool{}, random: f.Random,
	}
	for _, series := range refused.Series {
		s.seen[refused.Identity(series)] = true
	}
	err = f.forEachBatch(ctx, cursor, limit, s.visit)
	switch {
	case err != nil, s.isDone:
	case s.other != nil:
		try(s.other, false)
	case s.untried != nil:
		try(s.untried, true)
	}
	return s.isPastPiece, err
}

// aheadSearch is one call of Ahead.
type aheadSearch struct {
	refused   *payload.Contents
	refusedAt int64 // time of the refused sample
	reach     Reach
	try       func(probe *payload.Request, isSameSeries bool) bool
	decoder   *payload.Decoder
	random    *random.Source

	isPastPiece bool // the search has passed the refused piece
	bytesRead   int  // since then
	isDone      bool // try has returned false

	followed   uint64 // the series whose later samples are the candidates
	candidates uint
	previous   int64            // time of the last candidate
	untried    *payload.Request // the last candidate, unless it was tried

	seen   map[uint64]bool
	others int              // series that the piece does not have
	other  *payload.Request // the first sample of a random one of these
}

// visit examines the next waiting batch for probes, and reports whether the search should continue. It follows one
// series of the refused group (s.followed) and offers its samples, and changes to a random other series if that one
// seems to have ended. With InTurn it also collects series that the refused piece does not have, and stops at the first
// batch that is not near.
func (s *aheadSearch) visit(b *backlog.Batch) bool {
	if b.Index > s.refused.Account.Index {
		s.isPastPiece = true
		s.bytesRead += len(b.Body)
	}
	isNear := s.bytesRead < nearBytes && !backlog.IsLater(b.BelievedTime(), s.refused.Counts.MaxTime, nearTime)
	if s.reach == InTurn && !isNear {
		return false
	}
	if b.Group != s.refused.Account.Group {
		return true
	}
	c := s.decoder.Contents(b)
	if s.mayHaveEnded(b) {
		for _, series := range c.Random(s.random, 1) {
			s.followed = c.Identity(series)
		}
	}
	for _, series := range c.Series {
		id := c.Identity(series)
		if s.reach == InTurn {
			s.considerOther(c, series, id)
		}
		if id == s.followed {
			s.offerSamples(c, series)
		}
	}
	return !s.isDone && s.others < othersEnough
}

// mayHaveEnded reports whether the series whose later samples serve as probes may have ended before batch b, so that
// another series should be followed. That is assumed if b is more than nearTime after the last candidate for a probe,
// or if the source's clock was set back by more than nearTime.
func (s *aheadSearch) mayHaveEnded(b *backlog.Batch) bool {
	if backlog.IsLater(b.Counts.MinTime, s.previous, nearTime) {
		return true
	}
	return s.isFirstOlder(b.Counts.MaxTime) && backlog.IsLater(s.refusedAt, b.Counts.MaxTime, nearTime)
}

// isFirstOlder reports whether at is the first timestamp after the refused piece that is older than the refused sample.
// That means the source's clock was set back, and the refused sample was in the future.
func (s *aheadSearch) isFirstOlder(at int64) bool {
	return s.isPastPiece && at < s.refusedAt && s.previous >= s.refusedAt
}

// considerOther enters a series into the random choice of a probe (s.other) from the series that the refused piece does
// not have. Each such series has the same chance, and the probe is its first sample.
func (s *aheadSearch) considerOther(c *payload.Contents, series payload.Series, id uint64) {
	if s.seen[id] || series.Samples == 0 {
		return
	}
	s.seen[id] = true
	s.others++
	if s.random.IntN(s.others) == 0 {
		s.other = c.Single(series, series.Oldest)
	}
}

// offerSamples goes through the samples that the followed series has in one batch, and passes those worth trying to
// s.try. A sample is a candidate if it is newer than the refused one and the reach allows that, or if it shows that the
// source's clock was set back. The last candidate that was skipped stays in s.untried, for Ahead to try at the end.
func (s *aheadSearch) offerSamples(c *payload.Contents, series payload.Series) {
	for _, at := range c.Times(series) {
		if s.isDone {
			return
		}
		mayGoAhead := s.reach != InTurn && at > s.refusedAt
		if !mayGoAhead && !s.isFirstOlder(at) {
			continue
		}
		s.candidates++
		s.untried = c.Single(series, at)
		if s.isWorthTrying(at) {
			s.isDone = !s.try(s.untried, true)
			s.untried = nil
		}
		s.previous = at
	}
}

// isWorthTrying reports whether the candidate at the given time should be sent. Each costs a round trip, and a backlog
// may have thousands.
func (s *aheadSearch) isWorthTrying(at int64) bool {
	if s.isFirstOlder(at) {
		return true
	}
	// An earlier leader may have delivered up to any of these samples. To skip some would leave a hole in the series.
	if s.reach == Stepping && !backlog.IsLater(at, s.refusedAt, repeatsTime) {
		return true
	}
	// The first sample after a long pause of the source may be the first that is young enough.
	if backlog.IsLater(at, s.previous, nearTime) {
		return true
	}
	return bits.OnesCount(s.candidates) == 1 // the 1st, 2nd, 4th and so on
}
