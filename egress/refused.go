package egress

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// fanOut is into how many parts a refused request is divided. Four need no more requests than two, and half as many
	// round trips.
	fanOut = 4
	// splitsFree is how often the parts of one request are divided by series. Where the destination stores nothing of a
	// refused request, a search gains samples, so it goes on within a budget for all requests.
	splitsFree      = 24
	splitsBurst     = 1024
	splitsPerSecond = 2
)

// resolveRefusal finds out which samples of a refused request the destination does not take. It divides the request
// between groups and batches, then by time, then between jobs and series. So each batch is offered on its own, as its
// source would have, whatever the budget of the search is.
func (s *session) resolveRefusal(ctx context.Context, r *request, a client.Answer) error {
	if s.inspect(r) {
		return errOfferAgain
	}
	aboutTime := a.Reason.AboutTime()
	switch {
	case a.Outcome == client.TooLarge && (r.samples() > samplesTiny || r.isProven.Load()):
		if d, ok := s.divideForSize(r, 2); ok {
			if len(r.pieces) > 1 || r.samples() > samplesTiny {
				s.pace.noteTooLarge(r.size())
			}
			return s.offerParts(ctx, d)
		}
	case a.Confirmed && (a.Written > 0 || a.Partial && aboutTime): // the destination has counted, and has kept the rest
		r.count(a.Written, r.reasonFor(a))
		return nil
	}
	switch {
	case !aboutTime && r.hasExtras():
		s.removeExtras(r)
		return errOfferAgain
	case !aboutTime && (r.class == unknownSeries || r.class == lateSeries) && !r.isProven.Load() && !s.tooOld.isBeforeAccepted(r):
		if len(r.pieces) > 1 {
			return s.offerParts(ctx, r.divideByPiece(fanOut))
		}
		if err := s.awaitProof(ctx, r, a); err != nil {
			return err
		}
		return errOfferAgain
	}
	return s.search(ctx, r, a)
}

func (s *session) search(ctx context.Context, r *request, a client.Answer) error {
	isKnown := r.class == classOf(a) || r.class == suspectSeries && a.Partial
	if isKnown && a.Partial && !r.isSearchDue { // it has stored the good samples, so a search gains none
		return s.giveUp(r, a, r.class == classOf(a))
	}
	if a.Partial && a.Reason == client.TooOld && !r.isUncertain {
		if isOld, err := s.isAllTooOld(ctx, r); isOld || err != nil {
			r.count(0, DroppedTooOld)
			return err
		}
	}
	if len(r.pieces) > 1 {
		return s.offerParts(ctx, r.divideByPiece(fanOut))
	}
	c := s.decode(r, r.pieces[0])
	switch {
	case c == nil:
		return nil
	case !c.hasRepeats || !a.Reason.AboutTime():
		return s.searchSeries(ctx, r, c, a, isKnown)
	case c.isRegrouped:
		s.repeats.noteRefused(r.tenant, r.isUncertain)
	}
	if a.Partial {
		return s.searchStored(ctx, r, c)
	}
	return s.offerParts(ctx, r.divideByTime(c))
}

// searchStored goes on with a piece that has several samples of a series, and of which the destination has stored the
// good ones. All but the newest would now be refused as repeats, so only these can still be confirmed.
func (s *session) searchStored(ctx context.Context, r *request, c *contents) error {
	if (r.isUncertain || r.mayBeRepeat()) && !r.isRechecked {
		return s.recheck(ctx, r, c)
	}
	if r.isUncertain {
		if isOld, err := s.isAllTooOld(ctx, r); isOld || err != nil {
			r.count(0, DroppedTooOld)
			return err
		}
	}
	newest := c.takeOneEach(c.series, wire.NewestSample)
	r.countSamples(c.account, 0, c.Counts.Samples()-newest.Counts.Samples(), DroppedUnconfirmed)
	return s.offer(ctx, r.with(newest))
}

// searchSeries goes on with a single piece. isKnown says that its series were refused in this way before.
func (s *session) searchSeries(ctx context.Context, r *request, c *contents, a client.Answer, isKnown bool) error {
	c.sortByJob()
	jobs := c.jobs()
	if isKnown && !a.Partial && !r.isSearchDue && len(jobs) == 1 && len(c.series) > 1 {
		isStill, err := s.isStillRefused(ctx, r, c)
		if err != nil {
			return err
		}
		r.isSearchDue = !isStill
	}
	maySplit := !isKnown || r.isSearchDue
	if isWhole, err := s.isRefusedAsWhole(ctx, r, c, a, isKnown); isWhole || err != nil {
		return err
	}
	switch {
	case len(jobs) > 1 && (!a.Partial || s.takeSplit(r, a)):
		lists := make([][]series, 0, fanOut)
		for _, some := range chunks(jobs, fanOut) {
			lists = append(lists, slices.Concat(some...))
		}
		return s.offerParts(ctx, r.divideBySeries(c, lists))
	case len(c.series) > 1 && maySplit && s.takeSplit(r, a):
		return s.offerParts(ctx, r.divideBySeries(c, chunks(c.series, fanOut)))
	case len(c.series) == 1 && c.hasRepeats && (maySplit || r.mayBeRepeat()) && !a.Partial && s.takeSplit(r, a):
		return s.offerParts(ctx, r.divideByTime(c))
	}
	return s.giveUp(r, a, len(c.series) == 1 || r.class == classOf(a))
}

// takeSplit says whether the budget allows one more division by series.
func (s *session) takeSplit(r *request, a client.Answer) bool {
	return r.splits.Add(1) <= splitsFree || !a.Partial && s.splits.Allow()
}

// giveUp ends the search for a part. isCertain says that each of its series is refused. Otherwise a destination that
// keeps the good samples may have most of them.
func (s *session) giveUp(r *request, a client.Answer, isCertain bool) error {
	class := classOf(a)
	if a.Partial && !isCertain {
		class = suspectSeries
	}
	for _, p := range r.pieces {
		c := s.decode(r, p)
		if c == nil {
			continue
		}
		c.sortByJob()
		if s.refused.remember(r.tenant, c.series, class, a) && !a.Reason.AboutTime() {
			s.logger.Warn("destination refuses series; they are sent apart from the others, and become dead letters",
				"job", c.series[0].job, "err", a.String())
		}
		switch class {
		case suspectSeries:
			r.with(p).count(0, DroppedUnconfirmed)
		case lateSeries:
			r.with(p).count(0, r.reasonFor(a))
		default:
			p.account.addLetters(r.protocol, c, a)
		}
	}
	return nil
}

// reasonFor returns the reason for which refused samples count as dropped. After an attempt with an unknown outcome,
// samples that are out of order may be the destination's own.
func (r *request) reasonFor(a client.Answer) string {
	switch {
	case !a.Reason.AboutTime():
		return DroppedRefused
	case a.Reason == client.OutOfOrder && r.isUncertain && (r.hadRepeats || a.Confirmed):
		return DroppedUnconfirmed
	}
	return string(a.Reason)
}
