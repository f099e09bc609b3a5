package egress

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// A destination may refuse everything for a while, for a quota or a missing tenant. So a refusal is a verdict on the
// samples only if there is proof that the destination accepts others.

const (
	// aheadBytesMax bounds how much of the log is read for a sample of another series or group, once there is one.
	aheadBytesMax = 8 << 20
	// aheadTimeMax is how much newer than the backlog's beginning such a sample may be. A much newer one would make a
	// storage that has just come back refuse the backlog as too old.
	aheadTimeMax = 15 * time.Minute
)

// moment counts the attempts and responses of a delivery. Unlike the clock, it tells all of them apart.
type moment uint64

// acceptances remembers when the destination last accepted samples of each group.
type acceptances struct {
	mu     sync.Mutex
	clock  moment
	began  moment                 // beginning of the latest attempt that was accepted
	groups map[fsm.GroupID]moment // when the response came
	count  uint64
	newest map[string]int64 // by tenant, the newest time that one of its delivered batches has reached with all samples
}

func (a *acceptances) now() moment {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clock++
	return a.clock
}

func (a *acceptances) note(r *request, began moment) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.groups == nil || len(a.groups) > fsm.GroupsMax {
		a.groups, a.newest = map[fsm.GroupID]moment{}, map[string]int64{}
	}
	a.clock, a.began, a.count = a.clock+1, max(a.began, began), a.count+1
	for i := range r.pieces {
		a.groups[r.pieces[i].account.group] = a.clock
	}
}

// noteDelivered follows note for a request that the destination has stored.
func (a *acceptances) noteDelivered(r *request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range r.pieces {
		if c := &r.pieces[i].Counts; c.Samples() > 0 {
			a.newest[r.tenant] = max(a.newest[r.tenant], c.MinTime)
		}
	}
}

func (a *acceptances) newestTime(tenant string) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.newest[tenant]
}

// hasBegunAfter says whether an attempt that began after a moment was accepted.
func (a *acceptances) hasBegunAfter(since moment) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.began > since
}

// hasGroupAfter says whether samples of a matching group were accepted after a moment.
func (a *acceptances) hasGroupAfter(since moment, matches func(fsm.GroupID) bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, at := range a.groups {
		if at > since && matches(id) {
			return true
		}
	}
	return false
}

func (a *acceptances) total() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count
}

// awaitProof looks for proof that the destination accepts something, while it refuses a piece. If there is none, it
// pauses. The caller sends the request again in both cases. One request at a time looks, and the others wait for it.
func (s *session) awaitProof(ctx context.Context, r *request, a client.Answer) error {
	since := s.accepted.now()
	if r.refusedAt == 0 {
		r.refusedAt = since
	}
	if r.refusedAt < since && s.accepted.hasBegunAfter(r.refusedAt) { // it was refused again after that
		r.isProven.Store(true)
		return nil
	}
	select {
	case s.proving <- struct{}{}:
		defer s.proving.Unlock()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	isMore, err := s.seekProof(ctx, r, since)
	if err != nil || s.accepted.hasBegunAfter(since) {
		r.isProven.Store(true)
		s.roundsWithoutProof, s.walk = 0, nil
		return err
	}
	state := Retrying
	if isMore {
		state = Blocked
	}
	s.isAccepting.Store(false)
	s.gate.noteRefusesAll()
	s.metrics.retries.Inc()
	s.status.noteFailure(state, "takes nothing of a request: "+a.String(), false, s.others)
	s.target.client.Close()
	return sleep(ctx, backoff(s.roundsWithoutProof, s.target.Queue.MinBackoff, s.target.Queue.MaxBackoff))
}

// seekProof sends single samples until one is accepted: of the request, of other series, and newer ones. isMore says
// that the log has samples behind the request, which wait.
func (s *session) seekProof(ctx context.Context, r *request, since moment) (isMore bool, err error) {
	if s.accepted.hasBegunAfter(since) {
		return false, nil
	}
	s.roundsWithoutProof++
	c, err := decodePiece(r.pieces[0], r.protocol)
	if err != nil {
		return false, err // the request was inspected
	}
	witnesses := c.chooseAtRandom(witnessesMany)
	for i := 0; r.samples() > 1 && i < len(witnesses); i++ {
		if _, err := s.try(ctx, r.probeWith(c.takeOneEach(witnesses[i:i+1], wire.OldestSample))); err != nil {
			return false, err
		}
		if s.accepted.hasBegunAfter(since) {
			return false, nil
		}
	}
	other, isMore, err := s.findOtherSeries(ctx, c)
	if err == nil && other != nil {
		_, err = s.try(ctx, other)
	}
	if err == nil && len(witnesses) > 0 && !s.accepted.hasBegunAfter(since) {
		err = s.tryNewerSamples(ctx, c.account, witnesses[0], r.isUncertain)
	}
	return isMore, err
}

// try sends a probe once. A failure begins no pause, and does not show in the status.
func (s *session) try(ctx context.Context, probe *request) (client.Answer, error) {
	a, err := s.attempt(ctx, probe, nil)
	if errors.Is(err, errNothingLeft) {
		return client.Answer{Outcome: client.Cancelled}, nil
	}
	return a, err
}

// backlog lists the batches with samples that this session has to deliver, from the one behind an index on. The cursor
// may pass them meanwhile.
func (s *session) backlog(ctx context.Context, after uint64, yield func(*batch) bool) error {
	_, limit, _ := s.cursorAndLimit(s.State)
	for b, err := range s.readLog(ctx, s.cursorID, after, limit) {
		if err != nil {
			return err
		}
		if b.kind == acceptedBatch && b.Counts.Samples() > 0 && !s.lanes.has(b.Group) && !yield(b) {
			break
		}
	}
	return nil
}

// findOtherSeries returns a probe with the oldest sample of a series that the backlog has, and a piece has not. Each call
// chooses at random. The probe is nil if there is no such series.
func (s *session) findOtherSeries(ctx context.Context, c *contents) (probe *request, isMore bool, err error) {
	cursor, _, _ := s.cursorAndLimit(s.State)
	d, seen, candidates, stored := s.newDecoder(), map[uint64]bool{}, 0, 0
	for i := range c.body.Series { // SeriesHash, because the batches may differ in their protocols
		seen[c.body.SeriesHash(i, wire.Labels{})^seriesSalt(c.account.group)] = true
	}
	err = s.backlog(ctx, cursor, func(b *batch) bool {
		isAhead := b.index > c.account.index
		isMore = isMore || isAhead
		if isAhead && b.Group.Tenant == c.account.group.Tenant && isLater(b.Counts.MinTime, c.Counts.MaxTime, aheadTimeMax) {
			return false
		}
		body, salt, chosen := d.decodeQuietly(b), seriesSalt(b.Group), -1
		for i := range body.Series {
			key := body.SeriesHash(i, wire.Labels{}) ^ salt
			if !seen[key] && body.Series[i].Counts.Samples() > 0 {
				if candidates++; rand.IntN(candidates) == 0 { // each candidate has the same chance
					chosen = i
				}
			}
			seen[key] = true
		}
		if chosen >= 0 {
			probe = probeOf(b, body, chosen, body.Series[chosen].Counts.MinTime)
		}
		if isAhead {
			stored += len(b.Body)
		}
		return stored < aheadBytesMax
	})
	return probe, isMore, err
}

// probeOf returns a probe with the sample that a record of a decoded batch has at a time.
func probeOf(b *batch, body *wire.Request, record int, at int64) *request {
	sel := withoutExtras()
	sel.Series, sel.From, sel.To = []int32{int32(record)}, at, at
	raw, counts := body.Select(nil, sel)
	p := piece{Part: wire.Part{Body: wire.Compress(nil, raw), Counts: counts}, account: newAccount(b)}
	probe := newRequest(b.Group.Tenant, body.Protocol, p)
	probe.isProbe = true
	return probe
}

// findOtherGroup returns a probe with a sample from the first batch of a matching group, chosen at random, or nil.
func (s *session) findOtherGroup(ctx context.Context, r *request, matches func(fsm.GroupID) bool, isAnyTime bool) (probe *request, err error) {
	cursor, _, _ := s.cursorAndLimit(s.State)
	// The request may be of a site that catches up, while the storage has much newer samples of other groups.
	until := max(r.counts().MaxTime, s.accepted.newestTime(r.tenant)) + aheadTimeMax.Milliseconds()
	d, seen, stored := s.newDecoder(), map[fsm.GroupID]bool{}, 0
	err = s.backlog(ctx, s.searched.start(cursor, matches), func(b *batch) bool {
		if !isAnyTime && b.Counts.MinTime > until {
			return false
		}
		if s.searched.note(b); matches(b.Group) && !seen[b.Group] {
			if seen[b.Group] = true; rand.IntN(len(seen)) == 0 {
				body := d.decodeQuietly(b)
				if i := slices.IndexFunc(body.Series, func(s wire.Series) bool { return s.Counts.Samples() > 0 }); i >= 0 {
					probe = probeOf(b, body, i, body.Series[i].Counts.MinTime)
				}
			}
		}
		if probe != nil {
			stored += len(b.Body)
		}
		return stored < aheadBytesMax
	})
	return probe, err
}

// searchedLog remembers what findOtherGroup has read. Without it, each failure would read the whole backlog for a group
// that has nothing in it.
type searchedLog struct {
	to     uint64                 // the highest index that was read
	newest map[fsm.GroupID]uint64 // the highest index of a batch that was read
}

func (l *searchedLog) note(b *batch) {
	l.to, l.newest[b.Group] = max(l.to, b.index), max(l.newest[b.Group], b.index)
}

// start returns behind which index a search begins: the cursor, unless what was read has no matching batch behind it.
func (l *searchedLog) start(cursor uint64, matches func(fsm.GroupID) bool) uint64 {
	maps.DeleteFunc(l.newest, func(_ fsm.GroupID, index uint64) bool { return index <= cursor })
	for id := range l.newest {
		if matches(id) {
			return cursor
		}
	}
	return max(cursor, l.to)
}
