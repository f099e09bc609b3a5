package send

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"math/bits"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/verdict"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// While a destination refuses everything, samples are sent ahead of their turn in round 1, in rounds aheadFrom,
	// 2*aheadFrom, 4*aheadFrom and so on, and every aheadEvery rounds. Such a probe is sent up to aheadAttempts times
	// until it is accepted or refused.
	aheadFrom, aheadEvery, aheadAttempts = 16, 128, 8
	// While a tenant has to pause, the other tenants are checked every compareEvery, and probed at every probeEvery-th
	// check.
	compareEvery, probeEvery = 250 * time.Millisecond, 20
	// deliveryMemory is how long after a delivery a refusal of future samples is attributed to their timestamps.
	deliveryMemory = 5 * time.Minute
)

// sendUntilVerdict sends probes side by side, each until the destination accepts or refuses it.
func (s *Sender) sendUntilVerdict(ctx context.Context, probes ...*payload.Request) ([]client.Answer, error) {
	answers := make([]client.Answer, len(probes))
	all, ctx := errgroup.WithContext(ctx)
	for i, r := range probes {
		all.Go(func() error {
			p := newProbe(r)
			err := s.deliver(ctx, p)
			answers[i] = p.effort.answer
			return err
		})
	}
	return answers, all.Wait()
}

// singleSampleProbes returns a probe with one sample for each listed series. So that it overtakes no other sample, it
// is the series' oldest one, or its newest if the destination has already stored the request's good samples (isStored).
func singleSampleProbes(c *payload.Contents, list []payload.Series, isStored bool) (probes []*payload.Request) {
	for _, one := range list {
		at := one.Oldest
		if isStored {
			at = one.Newest
		}
		probes = append(probes, c.Single(one, at))
	}
	return probes
}

// probeSingles sends single samples of a refused request, from up to n series, and returns Alike if all are refused in
// the same way as the whole request. For a refusal of future samples it sends only the oldest sample. It takes series
// from every piece if the storage has kept nothing of the request, and otherwise from the piece with the newest sample.
func (s *Sender) probeSingles(ctx context.Context, p *part, in *payload.Inspection, n int, whole client.Answer) (verdict.Finding, error) {
	var probes []*payload.Request
	switch c := in.Newest; {
	case whole.IsFuture:
		c, oldest := in.Oldest()
		probes = append(probes, c.Single(oldest, oldest.Oldest))
	case in.Shape.Pieces > 1 && !whole.Partial:
		for c := range in.Request.Decode() {
			probes = append(probes, singleSampleProbes(c, c.Spread(n), false)...)
		}
	case p.state.Class == verdict.Bad && !whole.Reason.AboutTime(): // pick other series each time: some may be accepted by now
		probes = singleSampleProbes(c, c.Random(s.Finder.Random, n), whole.Partial)
	default:
		probes = singleSampleProbes(c, c.Spread(n), whole.Partial)
	}
	return s.compareProbes(ctx, probes, whole)
}

// compareProbes returns Alike if all probes get the same kind of answer as whole, and otherwise Mixed. It sends the
// first two probes first, and the rest only if both match.
func (s *Sender) compareProbes(ctx context.Context, probes []*payload.Request, whole client.Answer) (verdict.Finding, error) {
	few := min(verdict.SinglesFew, len(probes))
	for _, some := range [][]*payload.Request{probes[:few], probes[few:]} {
		answers, err := s.sendUntilVerdict(ctx, some...)
		differs := func(a client.Answer) bool {
			return a.Outcome != whole.Outcome || a.Reason != whole.Reason || a.IsFuture != whole.IsFuture
		}
		if err != nil || slices.ContainsFunc(answers, differs) {
			return verdict.Mixed, err
		}
	}
	return verdict.Alike, nil
}

// compareWithOthers finds out whether a failure is specific to the part's tenant or group. It returns Mixed if the
// destination has accepted another tenant or group since the last comparison or the first failure, and otherwise Alike.
// If no other request shows that, it probes with a neighbour, and keeps checking while the part's tenant has to pause.
//
// Siblings do not count (onlyTenants) if the failure may be about the request's size, or if the request has several
// groups. With Mixed it may count the failure in p.state.Alone; enough such failures
// give the group its own lane.
func (s *Sender) compareWithOthers(ctx context.Context, p *part, a client.Answer, f verdict.Facts) (verdict.Finding, flow.Others, error) {
	id, since, failures := p.request.Group(), cmp.Or(p.compared, p.firstFailed), p.state.Failures
	q, hasOtherTenants := probe.NeighbourQuery{Group: id}, s.Finder.HasOtherTenants(id.Tenant)
	isAboutSize := failures <= verdict.FailuresUntilChange && !verdict.IsSlow(a) || a.Outcome == client.Limited
	onlyTenants := isAboutSize || !f.Request.IsOneGroup
	q.OfOtherTenant = onlyTenants || hasOtherTenants && failures%2 == 1
	defer func() { p.compared = s.Evidence.Now() }()
	mayProbe := (hasOtherTenants || !onlyTenants) && (failures > 1 || a.RetryAfter > 0 || verdict.IsSlow(a))
	var refused *payload.Request // a probe that was refused, perhaps as a repeat with an unrecognized error
	for round := 1; ; round++ {
		o := s.Evidence.Others(id, since)
		// Even a refusal shows that the storage works for that group, unless the part itself was refused.
		hasVerdict := refused != nil && a.Outcome != client.Refused
		isOfSibling := hasVerdict && refused.Tenant == id.Tenant
		o.TenantAccepted, o.SiblingAccepted = o.TenantAccepted || hasVerdict && !isOfSibling, o.SiblingAccepted || isOfSibling
		if o.TenantAccepted || o.SiblingAccepted && !onlyTenants {
			if mayBeSize := o.OwnAccepted && f.Request.Samples > verdict.SamplesTiny; !mayBeSize && !onlyTenants {
				p.state.Alone++
				s.Queue.RecordFailedAlone()
			}
			all := s.Evidence.Others(id, p.firstFailed)
			o.SiblingAccepted, o.SiblingFailed, o.SiblingInDoubt = all.SiblingAccepted || isOfSibling, all.SiblingFailed, all.SiblingInDoubt
			return verdict.Mixed, o, nil
		}
		var err error
		switch pause := s.Queue.PauseOf(id.Tenant); {
		case mayProbe:
			// The part may be of a site that catches up, while the storage has much newer samples of other groups.
			q.NearTo, mayProbe = max(p.request.Counts().MaxTime, o.Reached), false
			isOverdue := time.Since(p.failingFrom) >= cursor.Patience
			refused, err = s.tryNeighbour(ctx, q, isOverdue)
		case a.RetryAfter > 0 && pause > 0:
			err = periodic.Sleep(ctx, min(pause, compareEvery))
			q.OfOtherTenant, mayProbe = true, round%probeEvery == 0 && s.Finder.HasOtherTenants(id.Tenant)
		default:
			return verdict.Alike, o, nil
		}
		if err != nil {
			return verdict.Alike, o, err
		}
	}
}

// tryNeighbour sends one waiting sample of another group, unless another part is already doing so. An acceptance shows
// in s.Evidence; the probe is returned only if it was refused. isOverdue means that the part has been failing for
// cursor.Patience, after which even a much newer sample may be tried (q.IsFar).
func (s *Sender) tryNeighbour(ctx context.Context, q probe.NeighbourQuery, isOverdue bool) (refused *payload.Request, err error) {
	if !s.comparing.TryLock() {
		return nil, nil
	}
	defer s.comparing.Unlock()
	// A sample far ahead would make the failing ones too old if the storage recovered just now. But without it, the
	// failure of one group looks like an outage for ever. So it is tried rarely, and only after a long failure.
	isOfSameDatabase := !q.OfOtherTenant || s.Finder.SharesDatabase
	q.IsFar = isOverdue && isOfSameDatabase && time.Since(s.lastFarSearch) >= cursor.Patience
	if q.IsFar {
		s.lastFarSearch = time.Now()
	}
	s.neighbours++
	q.Rank = s.rankNeighbour
	other, err := s.Finder.Neighbour(ctx, q)
	if err != nil || other == nil || s.Queue.PauseOf(other.Tenant) > 0 {
		return nil, err
	}
	a, err := s.tryUnlessHeldUp(ctx, other)
	if a.Outcome != client.Refused {
		return nil, err
	}
	return other, err
}

// errHeldUp ends the wait of a probe at the gate.
var errHeldUp = errors.New("the probe's group has not had its turn")

// tryUnlessHeldUp sends a neighbour's probe once. If the probe's group has failed, the probe has to wait for that
// group's turn, which may be a whole round away. It gives up after MaxBackoff, so that the part waiting for the result
// does not miss its own turn.
func (s *Sender) tryUnlessHeldUp(ctx context.Context, other *payload.Request) (client.Answer, error) {
	if !s.Evidence.HasFailed(other.Group()) {
		return s.try(ctx, other)
	}
	atGate, cancel := context.WithTimeoutCause(ctx, s.Limits.MaxBackoff, errHeldUp)
	defer cancel()
	a, err := s.try(atGate, other)
	if errors.Is(err, errHeldUp) {
		return a, nil
	}
	return a, err
}

// rankNeighbour says how likely a probe of a group is to show that the storage works. A higher rank is preferred. Every
// second search prefers groups that were accepted before.
func (s *Sender) rankNeighbour(id fsm.GroupID) int {
	if s.Evidence.HasFailed(id) { // its own request waits at the gate, and would show the same
		return 0
	}
	// The failure of a probe is not noted, so a group that was accepted may fail by now. Others need a chance too.
	if s.Evidence.IsAccepted(id) && s.neighbours%2 == 0 {
		return 2
	}
	return 1
}

// isolate gives the groups of a failing request, or with wholeTenant their tenant, an isolated lane, so that the common
// lane can continue without them. a is the response that led to this, and is logged.
func (s *Sender) isolate(r *payload.Request, a client.Answer, wholeTenant bool) {
	for _, p := range r.Pieces {
		id := p.Account.Group
		if isNew := s.Lanes.Separate(id, wholeTenant); isNew {
			s.Logger.Warn("destination does not accept the samples of a tenant or group; they wait, and the others are delivered",
				"tenant", id.Tenant, "group", id.Name, "err", a.String())
			s.Queue.EndPauseOf(id.Tenant) // its waiting requests end without being sent
		}
	}
}

// awaitProof checks that the destination accepts other samples, before the refusal of a part is believed. A destination
// may refuse everything for a while, for example because of a quota or a missing tenant. If another request was
// accepted since the part's first refusal, or a probe is accepted now, it sets p.effort.isProven. Otherwise it records
// a failure and pauses, for longer after each such round (s.rounds). Only one part sends these probes at a time.
func (s *Sender) awaitProof(ctx context.Context, p *part, in *payload.Inspection, a client.Answer) error {
	since := s.Evidence.Now()
	p.refusedAt = cmp.Or(p.refusedAt, since)
	isRefusedAgain := p.refusedAt < since
	meanwhile := verdict.Since{
		WasOtherAccepted: s.Evidence.HasProofAfter(p.refusedAt),
		IsFuture:         s.isFuture(p.request),
		HasDelivered:     s.Evidence.SinceDelivery() < deliveryMemory,
	}
	if isRefusedAgain && meanwhile.IsProof() {
		p.effort.isProven.Store(true)
		return nil
	}
	select {
	case s.proving <- struct{}{}:
		defer func() { <-s.proving }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	s.rounds++
	accepted := s.countAccepted()
	isMore, err := s.seekProof(ctx, p, s.candidates(in, a), since)
	if err != nil || s.Evidence.HasProofAfter(since) {
		p.effort.isProven.Store(true)
		s.rounds = 0
		s.hasLookedAhead = false
		return err
	}
	state := flow.Retrying
	if isMore {
		state = flow.Blocked
	}
	s.Metrics.retries.Inc()
	s.Health.RecordFailure(p.request, state, "refuses all samples of a request: "+a.String(), true)
	s.Client.Close()
	if isMore || !s.Finder.Lane.IsCommon() {
		return periodic.Sleep(ctx, s.Limits.Backoff(s.rounds))
	}
	return s.awaitSamples(ctx, accepted, s.Limits.Backoff(s.rounds))
}

// countAccepted returns how many samples have ever entered the log for the destination, whether they are delivered or
// not. A change shows that new samples have arrived.
func (s *Sender) countAccepted() uint64 {
	dest, _ := s.Raft.State.Destination(s.Finder.Lane.Destination)
	return dest.Accepted
}

// awaitSamples waits until new samples have entered the log for the destination, or for longest at most. accepted is an
// earlier result of countAccepted. The new samples can serve as probes that show whether the destination accepts
// anything.
func (s *Sender) awaitSamples(ctx context.Context, accepted uint64, longest time.Duration) error {
	over := time.After(longest)
	for {
		changed := s.Raft.State.Changed()
		if s.countAccepted() != accepted {
			return nil
		}
		select {
		case <-changed:
		case <-over:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// isFuture reports whether even the oldest sample of a request is more than fsm.FutureMax ahead of the node's clock.
func (s *Sender) isFuture(r *payload.Request) bool {
	return backlog.IsLater(r.Counts().MinTime, s.Raft.Now().UnixMilli(), fsm.FutureMax)
}

// candidates lists the series of a refused request whose oldest samples might be accepted alone. They are the first
// probes in the search for proof: a few random series, or only the one with the oldest sample if the request was
// refused for a timestamp in the future.
func (s *Sender) candidates(in *payload.Inspection, a client.Answer) iter.Seq2[*payload.Contents, payload.Series] {
	return func(yield func(*payload.Contents, payload.Series) bool) {
		if a.IsFuture {
			yield(in.Oldest())
			return
		}
		r := in.Request
		pieces := s.Finder.Random.Perm(len(r.Pieces))[:min(len(r.Pieces), verdict.SinglesMany)]
		for _, i := range pieces {
			for c := range r.With(r.Pieces[i]).Decode() {
				for _, series := range c.Random(s.Finder.Random, verdict.SinglesMany/len(pieces)) {
					if !yield(c, series) {
						return
					}
				}
			}
		}
	}
}

// seekProof sends single samples until the destination accepts one, which then shows in s.Evidence as proof after
// since. It tries the part's own series (own), then another group, then later samples of the part's group. A later
// sample can make older ones too old, so those are tried at the first chance, and then in ever rarer rounds (s.rounds).
// isMore reports whether more samples are waiting after the part.
func (s *Sender) seekProof(ctx context.Context, p *part, own iter.Seq2[*payload.Contents, payload.Series], since flow.Moment,
) (isMore bool, err error) {
	var c *payload.Contents
	var of payload.Series
	for c, of = range own {
		if p.request.Counts().Samples() > 1 && !s.Evidence.HasProofAfter(since) {
			_, err = s.try(ctx, c.Single(of, of.Oldest))
		}
		if err != nil || s.Evidence.HasProofAfter(since) {
			return false, err
		}
	}
	if c == nil {
		return false, nil
	}
	isMore, err = s.lookAhead(ctx, c, of, probe.InTurn, since)
	if err == nil && !s.Evidence.HasProofAfter(since) {
		err = s.tryLive(ctx)
	}
	// The first look ahead is due as soon as there are later samples, however many rounds have passed without them.
	isFirstChance := s.rounds == 1 || isMore && !s.hasLookedAhead
	s.hasLookedAhead = s.hasLookedAhead || isMore
	isRare := s.rounds%aheadEvery == 0 || s.rounds >= aheadFrom && bits.OnesCount(uint(s.rounds)) == 1
	switch {
	case err != nil || s.Evidence.HasProofAfter(since):
	case !isFirstChance && !isRare:
	case c.Account.MayBeRepeat || p.state.IsUncertain:
		_, err = s.lookAhead(ctx, c, of, probe.Stepping, since)
	default:
		_, err = s.lookAhead(ctx, c, of, probe.Doubling, since)
	}
	return isMore, err
}

// tryLive sends a live sample as a probe on behalf of an overtaken part. The live samples may be waiting for that part,
// and then no live request would ever show that the destination accepts samples.
func (s *Sender) tryLive(ctx context.Context) error {
	if s.LiveFinder == nil {
		return nil
	}
	live, err := s.LiveFinder.Neighbour(ctx, probe.NeighbourQuery{OfAnyGroup: true, NearTo: math.MaxInt64})
	if err != nil || live == nil {
		return err
	}
	_, err = s.try(ctx, live)
	return err
}

// lookAhead seeks proof with samples from outside the refused piece c: one from another group, and others from c's own
// group, mainly later samples of the series `of`, as reach allows. It reports whether more samples are waiting after c.
//
// If a storage recovers just when it gets a sample ahead of its turn, it refuses the older samples afterwards. To keep
// that risk small, each such probe is sent immediately after an old sample was refused again. If a later sample of the
// series is accepted, or refused only for its timestamp, s.provenUpTo records that as proof for the group's earlier
// batches.
func (s *Sender) lookAhead(ctx context.Context, c *payload.Contents, of payload.Series, reach probe.Reach,
	since flow.Moment,
) (bool, error) {
	id := c.Account.Group
	q := probe.NeighbourQuery{Group: id, NearTo: c.Counts.MaxTime}
	if reach != probe.InTurn {
		q.NearTo = math.MaxInt64
	}
	isRefused := func(a client.Answer) bool { return !verdict.IsFailure(a) && !s.Evidence.HasProofAfter(since) }
	try := func(ahead *payload.Request) (a client.Answer, err error) {
		a.Outcome = client.Cancelled
		for i := 0; i < aheadAttempts && err == nil && verdict.IsFailure(a) && !(ahead.Group() != id && verdict.IsSlow(a)); i++ {
			if reach != probe.InTurn {
				old, err := s.sendUntilVerdict(ctx, c.Single(of, of.Oldest))
				if err != nil || !isRefused(old[0]) {
					return a, err
				}
			}
			a, err = s.try(ctx, ahead)
		}
		return a, err
	}
	tryOtherGroup := func() error {
		other, err := s.Finder.Neighbour(ctx, q)
		if err != nil || other == nil || s.Queue.PauseOf(other.Tenant) > 0 {
			return err
		}
		// Each attempt would wait for a round of all failing groups, and show no more than that group's own retries.
		if s.Evidence.HasFailed(other.Group()) {
			return nil
		}
		_, err = try(other)
		return err
	}
	// Refused repeats end within the same series. Another group's sample may be hours ahead, and make the backlog too old.
	isOwnFirst := reach == probe.Stepping
	var err error
	if !isOwnFirst {
		err = tryOtherGroup()
	}
	if err != nil || s.Evidence.HasProofAfter(since) {
		return false, err
	}
	isMore, errLog := s.Finder.Ahead(ctx, c, of, reach, func(ahead *payload.Request, isSameSeries bool) bool {
		index := ahead.Pieces[0].Account.Index
		var a client.Answer
		a, err = try(ahead)
		if isSameSeries && (a.Outcome == client.Delivered || a.Reason.AboutTime()) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.provenUpTo[id] = index
		}
		return err == nil && isRefused(a)
	})
	if isOwnFirst && err == nil && errLog == nil && !s.Evidence.HasProofAfter(since) {
		err = tryOtherGroup()
	}
	return isMore, errors.Join(err, errLog)
}
