package egress

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// A witness is a single sample of a request that is sent alone, to learn something about the others. It is the oldest
// sample of its series that the destination lacks, or one that it has, so it never overtakes another.

const (
	// witnessesFew are asked first, and witnessesMany must be refused until a whole piece counts as refused.
	witnessesFew  = 2
	witnessesMany = 8
	// witnessesAll finds one failing ingester of ten in 97 of 100 requests.
	witnessesAll = 32
)

// chooseWitnesses returns up to n series with samples: the one with the newest sample, and others from the first to
// the last at equal distances.
func (c *contents) chooseWitnesses(n int) []series {
	list := slices.DeleteFunc(slices.Clone(c.series), func(s series) bool { return s.samples == 0 })
	if len(list) <= n {
		return list
	}
	newest := 0
	for i := range list {
		if list[i].newest >= list[newest].newest {
			newest = i
		}
	}
	chosen := []series{list[newest]}
	list = slices.Delete(list, newest, newest+1)
	for i := range n - 1 {
		chosen = append(chosen, list[i*(len(list)-1)/max(n-2, 1)])
	}
	return chosen
}

// chooseAtRandom returns up to n series with samples, of as many jobs as possible.
func (c *contents) chooseAtRandom(n int) (chosen []series) {
	c.sortByJob()
	list := slices.DeleteFunc(slices.Clone(c.series), func(s series) bool { return s.samples == 0 })
	jobs := splitRuns(list, func(a, b series) bool { return a.job == b.job })
	for _, job := range jobs {
		rand.Shuffle(len(job), func(i, j int) { job[i], job[j] = job[j], job[i] })
	}
	rand.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
	for round := range n {
		for _, job := range jobs {
			if round < len(job) && len(chosen) < n {
				chosen = append(chosen, job[round])
			}
		}
	}
	return chosen
}

// ask sends one sample of each series, side by side, until each has a verdict. It says whether all verdicts are as
// expected.
func (s *session) ask(ctx context.Context, r *request, c *contents, list []series, pick wire.Pick,
	isExpected func(client.Answer) bool,
) (bool, error) {
	answers := make([]client.Answer, len(list))
	all, ctx := errgroup.WithContext(ctx)
	for i := range list {
		probe := r.probeWith(c.takeOneEach(list[i:i+1], pick))
		all.Go(func() (err error) {
			if answers[i], err = s.send(ctx, probe); errors.Is(err, errNothingLeft) {
				answers[i], err = client.Answer{Outcome: client.Cancelled}, nil
			}
			return err
		})
	}
	err := all.Wait()
	return err == nil && !slices.ContainsFunc(answers, func(a client.Answer) bool { return !isExpected(a) }), err
}

// askMany is ask for witnessesMany series. Usually the first two settle it.
func (s *session) askMany(ctx context.Context, r *request, c *contents, pick wire.Pick, isExpected func(client.Answer) bool) (bool, error) {
	list := c.chooseWitnesses(witnessesMany)
	few := min(witnessesFew, len(list))
	if all, err := s.ask(ctx, r, c, list[:few], pick, isExpected); !all {
		return false, err
	}
	return s.ask(ctx, r, c, list[few:], pick, isExpected)
}

func isTooOld(a client.Answer) bool { return a.Reason == client.TooOld }

// isRefusedAsWhole ends the search for a piece if its witnesses are all refused as the piece was. That is asked in two
// cases. The destination keeps the good samples, so a wrong guess costs none. Or a whole batch is refused for its time,
// as after a change of leader or a long outage: its source would have lost all of it.
func (s *session) isRefusedAsWhole(ctx context.Context, r *request, c *contents, a client.Answer, isKnown bool) (bool, error) {
	isWholeBatch := a.Reason.AboutTime() && !r.isWitnessed && !isKnown && !c.isRegrouped
	isOneJob := len(c.series) > 0 && c.series[0].job == c.series[len(c.series)-1].job
	if len(c.series) <= witnessesMany && !(isWholeBatch && isTooOld(a)) || !isWholeBatch && !(a.Partial && isOneJob && s.takeSplit(r, a)) {
		return false, nil
	}
	r.isWitnessed = true
	pick := wire.OldestSample
	if a.Partial {
		pick = wire.NewestSample
	}
	all, err := s.askMany(ctx, r, c, pick, func(one client.Answer) bool { return one.Reason == a.Reason })
	switch {
	case !all:
		return false, err
	case !isWholeBatch:
		return true, s.giveUp(r, a, true)
	case isTooOld(a) && !a.Partial && !r.mayBeRepeat():
		s.tooOld.set(c.account.group, true)
	}
	r.count(0, r.reasonFor(a))
	return true, nil
}

// isStillRefused asks for two of the series that are known to be refused. Most of them may be accepted by now, and a
// destination that stores nothing of a refused request would lose those for the sake of the others. Series that were
// refused as repeats, in unknown words, each become acceptable at a time of their own, so more of those are asked.
func (s *session) isStillRefused(ctx context.Context, r *request, c *contents) (bool, error) {
	isRefused := func(a client.Answer) bool { return a.Outcome != client.Delivered }
	n := witnessesFew
	if r.mayBeRepeat() {
		n = witnessesAll
	}
	return s.ask(ctx, r, c, c.chooseAtRandom(n), wire.OldestSample, isRefused)
}

// isAllTooOld says whether even the newest samples of a request of one group are too old. It is for destinations that
// have stored the good samples.
func (s *session) isAllTooOld(ctx context.Context, r *request) (bool, error) {
	if _, isOnly := r.group(); !isOnly {
		return false, nil
	}
	newest := r.counts().MaxTime
	i := slices.IndexFunc(r.pieces, func(p piece) bool { return p.Counts.MaxTime == newest })
	c, err := decodePiece(r.pieces[max(i, 0)], r.protocol)
	if err != nil {
		return false, err // the request was inspected
	}
	return s.askMany(ctx, r, c, wire.NewestSample, isTooOld)
}

// dropIfTooOld spares the link a long run of batches that are too old. After one such batch of a group, the next is not
// sent if its newest sample and one more are too old as well.
func (s *session) dropIfTooOld(ctx context.Context, r *request) (isDropped bool, err error) {
	if len(r.pieces) > 1 || r.class != unknownSeries || !s.tooOld.hasGroupOf(r) {
		return false, nil
	}
	c := s.decode(r, r.pieces[0])
	switch {
	case c == nil:
		return true, nil
	case c.hasRepeats && !c.isRegrouped:
		return true, s.offerParts(ctx, r.divideByTime(c))
	case !c.hasRepeats:
		if isDropped, err = s.ask(ctx, r, c, c.chooseWitnesses(witnessesFew), wire.OldestSample, isTooOld); isDropped {
			r.count(0, DroppedTooOld)
		}
	}
	s.tooOld.set(c.account.group, isDropped)
	return isDropped, err
}

// recheck sends a piece again that is refused for its time after an attempt with an unknown outcome. That refusal may come
// from a healthy ingester which has the samples, and hide the failure of another one. A witness alone shows that failure,
// and is sent until it is over.
func (s *session) recheck(ctx context.Context, r *request, c *contents) error {
	anything := func(client.Answer) bool { return true }
	if _, err := s.ask(ctx, r, c, c.chooseWitnesses(witnessesAll), wire.OldestSample, anything); err != nil {
		return err
	}
	r.isRechecked, r.hadRepeats = true, true
	return s.offer(ctx, r)
}

// tooOldGroups remembers the groups whose backlog the destination refuses for its age.
type tooOldGroups struct {
	mu       sync.Mutex
	groups   map[fsm.GroupID]bool  // the last batch was too old as a whole
	accepted map[fsm.GroupID]int64 // time of a newer sample that was accepted while nothing else was, see tryNewerSamples
}

func (t *tooOldGroups) set(id fsm.GroupID, isTooOld bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups[id] = true; !isTooOld {
		delete(t.groups, id)
	}
}

func (t *tooOldGroups) hasGroupOf(r *request) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.groups) > 0 && slices.ContainsFunc(r.pieces, func(p piece) bool { return t.groups[p.account.group] })
}

func (t *tooOldGroups) noteAccepted(id fsm.GroupID, at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.accepted[id] = at
}

// isBeforeAccepted says whether the destination has accepted a newer sample than the request has, of one of its groups.
func (t *tooOldGroups) isBeforeAccepted(r *request) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(r.pieces, func(p piece) bool {
		at, known := t.accepted[p.account.group]
		return known && p.Counts.MaxTime < at
	})
}
