package egress

import (
	"context"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A lane has nearly caught up when it is at most rejoinEntries batches behind. Then the others wait for it, so that it
	// can share the destination's cursor again.
	rejoinEntries = 256
	// rejoinWithin is how long the others wait. If the lane has not caught up by then, they wait again after rejoinAgain at
	// the earliest.
	rejoinWithin = time.Second
	rejoinAgain  = 30 * time.Second
	// behindAfter is how many full stretches in a row show that a destination stays behind.
	behindAfter = 8
	// floodPart says how much of a stretch one tenant may fill while a destination is behind: 4 means a quarter.
	floodPart = 4
	// aloneAfter is how often a group's request must fail, with other groups accepted in between, until the group gets a
	// cursor of its own. Fewer would also happen to a destination that fails at random.
	aloneAfter = 3
)

// lanes has the tenants and groups that the destination's cursor leaves to cursors of their own. The delivery of such a
// lane has none: the pointer is nil.
type lanes struct {
	*delivery
	waited time.Time // when the others last waited in vain for a lane to catch up

	mu       sync.Mutex
	left     map[string]*leftLane // by the key of the lane
	lastRead uint64               // index of the last batch that the planner has read
}

type leftLane struct {
	upTo     uint64 // no planned batch of the lane is behind this index
	hasBegun bool   // the cursor has left out one of its batches, so it must leave out all that follow

	awaitedSince time.Time // since when the planner has waited for it in vain; see awaitLanes
}

// find returns the lane of a group. The caller holds the lock.
func (l *lanes) find(id fsm.GroupID) (key string, lane *leftLane) {
	if lane = l.left[id.Tenant]; lane != nil || len(l.left) == 0 {
		return id.Tenant, lane
	}
	key, _ = fsm.GroupLane(id)
	return key, l.left[key]
}

// has says whether a group's samples are left to another cursor.
func (l *lanes) has(id fsm.GroupID) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, lane := l.find(id)
	return lane != nil
}

// takes leaves an account to the cursor of its lane, if it has one.
func (l *lanes) takes(a *account) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	key, lane := l.find(a.group)
	if l.lastRead = max(l.lastRead, a.index); lane != nil {
		a.lane, a.isLeft, lane.upTo = key, true, max(lane.upTo, a.index)
	}
	return lane != nil
}

func (l *lanes) takesPiece(p piece) bool { return l.takes(p.account) }

// leaveOutFollowers leaves all accounts of a finished step to their lane if an earlier one was left to it, even if they
// were delivered: a lane has only one cursor.
func (l *lanes) leaveOutFollowers(st *step) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range st.accounts {
		if _, lane := l.find(a.group); lane != nil && a.isLeft {
			lane.hasBegun = true
		}
	}
	for _, a := range st.accounts {
		if key, lane := l.find(a.group); lane != nil && lane.hasBegun {
			a.lane, a.isLeft = key, true
		}
	}
}

// separate gives a group, or its whole tenant, a cursor of its own, if there is room for one. A tenant that has a group
// with a cursor gets none itself.
func (l *lanes) separate(id fsm.GroupID, wholeTenant bool) bool {
	hasGroupLanes := l.State.FeatureLevel() >= fsm.Level2
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, lane := l.find(id); lane != nil {
		return false
	}
	for key := range l.left {
		if other, _ := fsm.ParseLane(key); other.Tenant == id.Tenant {
			wholeTenant = false
		}
	}
	key, isPossible := id.Tenant, len(l.left) < fsm.TenantsMax
	if !wholeTenant {
		var fits bool
		key, fits = fsm.GroupLane(id)
		isPossible = isPossible && fits && hasGroupLanes
	}
	if isPossible {
		l.left[key] = &leftLane{upTo: l.lastRead}
	}
	return isPossible
}

// refresh compares the lanes with the cursors in the state, between two stretches. If a lane has nearly caught up, the
// others wait for it. Without that, new samples would always keep it a little behind.
func (l *lanes) refresh(ctx context.Context) {
	if l == nil {
		return
	}
	var timeout <-chan time.Time
	for {
		changed := l.State.Changed()
		if !l.compareWithState() || time.Since(l.waited) < rejoinAgain {
			return
		}
		if timeout == nil {
			timeout = time.After(rejoinWithin)
		}
		select {
		case <-changed:
		case <-timeout:
			l.waited = time.Now()
		case <-ctx.Done():
			return
		}
	}
}

// compareWithState adds the lanes that have a cursor, and removes those that have caught up.
func (l *lanes) compareWithState() (isOneNear bool) {
	d, _ := l.State.Destination(l.destination)
	d = d.WithoutReplay()
	l.mu.Lock()
	defer l.mu.Unlock()
	for key := range d.Tenants {
		if l.left[key] == nil {
			l.left[key] = &leftLane{}
		}
	}
	for key, lane := range l.left {
		own, hasCursor := d.Tenants[key]
		if !hasCursor && d.Cursor >= lane.upTo {
			delete(l.left, key)
		} else if own.Backlog.Entries <= rejoinEntries && l.delivers(key) {
			isOneNear = true
		}
	}
	return isOneNear
}

// hasOtherTenants says whether there are other tenants without a cursor of their own.
func (l *lanes) hasOtherTenants(tenant string) bool {
	tenants := l.State.Tenants()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, other := range tenants {
		if other != tenant && l.left[other] == nil {
			return true
		}
	}
	return false
}

// separateFloods gives a tenant a cursor of its own that fills much of a stretch, so that the others do not wait for it.
func (l *lanes) separateFloods(accounts []*account) {
	if l == nil {
		return
	}
	all, byTenant := uint64(0), map[string]uint64{}
	for _, a := range accounts {
		all += a.backlog.Samples
		byTenant[a.group.Tenant] += a.backlog.Samples
	}
	for _, a := range accounts {
		if tenant := a.group.Tenant; floodPart*byTenant[tenant] > all {
			if byTenant[tenant] = 0; l.hasOtherTenants(tenant) {
				l.separate(a.group, true)
			}
		}
	}
}

// separateIfAlone gives the tenant or the group of a failed request a cursor of its own, if the destination accepts others.
func (s *session) separateIfAlone(ctx context.Context, r *request, a client.Answer) error {
	if s.lanes == nil || a.Status == 0 {
		return nil
	}
	since := r.failures.last
	r.failures.last = s.accepted.now()
	ofOtherTenant := func(id fsm.GroupID) bool { return id.Tenant != r.tenant }
	if refusesTenant(a) && s.lanes.hasOtherTenants(r.tenant) {
		isAlone, err := s.acceptsOthers(ctx, r, since, ofOtherTenant, r.failures.count > 1 || a.RetryAfter > 0, true)
		for ; !isAlone && err == nil && a.RetryAfter > 0 && s.gate.isPaused(r.tenant); err = sleep(ctx, checkInterval) {
			isAlone = s.accepted.hasGroupAfter(since, ofOtherTenant)
		}
		if isAlone {
			s.separateRequest(r, a, true)
		}
		if isAlone || err != nil {
			return err
		}
	}
	group, isOnly := r.group()
	if !isOnly || a.Outcome == client.Limited || r.failures.count <= failuresUntilChange {
		return nil
	}
	matches, wholeTenant := func(id fsm.GroupID) bool { return id != group }, s.State.FeatureLevel() < fsm.Level2
	if wholeTenant {
		matches = ofOtherTenant
	}
	isAlone, err := s.acceptsOthers(ctx, r, since, matches, true, false)
	if r.failures.last = s.accepted.now(); isAlone {
		if r.failures.alone++; r.failures.alone >= aloneAfter {
			s.separateRequest(r, a, wholeTenant)
		}
	}
	return err
}

func (s *session) separateRequest(r *request, a client.Answer, wholeTenant bool) {
	for _, p := range r.pieces {
		if id := p.account.group; s.lanes.separate(id, wholeTenant) {
			s.logger.Warn("destination does not take the samples of a tenant or group; they wait, and the others are delivered",
				"tenant", id.Tenant, "group", id.Name, "err", a.String())
			s.gate.endPauseOf(id.Tenant) // its waiting requests end without being sent
		}
	}
}

// acceptsOthers says whether the destination has accepted a matching group since a moment. If not, it may send a sample
// of one from the log.
func (s *session) acceptsOthers(ctx context.Context, r *request, since moment, matches func(fsm.GroupID) bool,
	mayProbe, isAnyTime bool,
) (bool, error) {
	if accepts := s.accepted.hasGroupAfter(since, matches); accepts || !mayProbe || !s.probing.TryLock() {
		return accepts, nil
	}
	defer s.probing.Unlock()
	probe, err := s.findOtherGroup(ctx, r, matches, isAnyTime)
	if err == nil && probe != nil && !s.gate.isPaused(probe.tenant) {
		_, err = s.try(ctx, probe)
	}
	return s.accepted.hasGroupAfter(since, matches), err
}
