package cursor

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	// A lane has nearly caught up when it is at most rejoinEntries batches behind. The common lane then waits for it,
	// so that it can rejoin the common cursor.
	rejoinEntries = 256
	// rejoinWithin is how long the common lane waits. If the lane has not caught up by then, the common lane does not
	// wait again for rejoinAgain.
	rejoinWithin = time.Second
	rejoinAgain  = 30 * time.Second
	// dominantShare says how much of a stretch one tenant may fill while a destination is behind: 4 means a quarter.
	dominantShare = 4
	// leadMax is how far, in sample time, the common cursor may get ahead of a lane that writes to the same database.
	// After an outage the common lane could otherwise deliver its backlog first, and a storage without an out-of-order
	// window would refuse the other lane's backlog as too old. Beyond twice leadMax, waiting no longer saves anything.
	leadMax   = 30 * time.Minute
	leadCheck = 100 * time.Millisecond
	// Patience is how long other groups wait for a group whose requests all fail. It is enough for an ingester to
	// restart.
	Patience = 5 * time.Minute
)

// Lanes tracks the tenants and groups whose batches the common lane leaves to isolated lanes. Only the common lane has
// one; for all other lanes the pointer is nil.
type Lanes struct {
	Log         backlog.Log
	Destination string
	Delivers    func(backlog.Lane) bool // reports whether the destination accepts the lane's samples
	// SharesDatabase is true if the destination stores all tenants in one database.
	SharesDatabase bool

	waited time.Time // when the last wait for a lane to catch up timed out

	mu       sync.Mutex
	isolated map[backlog.Lane]*isolation
	lastRead uint64 // index of the last batch that the planner has read
}

// isolation is what the common lane knows about an isolated one, which may not have a cursor in the state yet.
type isolation struct {
	upTo     uint64 // no planned batch of the lane comes after this index
	hasBegun bool   // the cursor has left out one of its batches, so it must leave out all that follow

	awaitedSince time.Time // since when the planner has waited for it in vain; see AwaitLaggingLanes
}

// find returns the isolated lane of a group; the pointer is nil if there is none. The caller holds the lock.
func (l *Lanes) find(id fsm.GroupID) (backlog.Lane, *isolation) {
	if len(l.isolated) == 0 {
		return backlog.Lane{}, nil
	}
	lane := backlog.TenantLane(l.Destination, id.Tenant)
	if l.isolated[lane] == nil {
		lane = backlog.GroupLane(l.Destination, id)
	}
	return lane, l.isolated[lane]
}

// Takes reports whether the account's group has an isolated lane, and if so sets a.LeftTo to that lane. The common lane
// must then not send the account's samples. It also records how far the planner has read, so that a lane is not
// forgotten while planned batches are still left to it.
func (l *Lanes) Takes(a *payload.Account) bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastRead = max(l.lastRead, a.Index)
	lane, found := l.find(a.Group)
	if found == nil {
		return false
	}
	a.LeftTo = lane
	found.upTo = max(found.upTo, a.Index)
	return true
}

// leaveLaterAccounts marks the accounts of a finished step as left to their isolated lane, if this or an earlier step
// has left any account to that lane (hasBegun). That includes accounts that are already delivered: the lane has a
// single cursor, so it must send every batch from its start on.
func (l *Lanes) leaveLaterAccounts(st *Step) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range st.Accounts {
		if _, found := l.find(a.Group); found != nil && a.IsLeft() {
			found.hasBegun = true
		}
	}
	for _, a := range st.Accounts {
		if lane, found := l.find(a.Group); found != nil && found.hasBegun {
			a.LeftTo = lane
		}
	}
}

// Separate gives a group, or its whole tenant, an isolated lane. It returns false if the group already has one, or
// cannot get one. If another group of the tenant has its own lane, only the group is isolated, regardless of
// wholeTenant.
func (l *Lanes) Separate(id fsm.GroupID, wholeTenant bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, found := l.find(id); found != nil {
		return false
	}
	for other := range l.isolated {
		if other.Group.Tenant == id.Tenant {
			wholeTenant = false
		}
	}
	lane := backlog.TenantLane(l.Destination, id.Tenant)
	if !wholeTenant {
		lane = backlog.GroupLane(l.Destination, id)
		if !lane.Fits() {
			return false
		}
	}
	l.isolated[lane] = &isolation{upTo: l.lastRead}
	return true
}

// Refresh updates the set of isolated lanes from the cursors in the state. Call it between two stretches. If a lane has
// nearly caught up, Refresh pauses the common lane for up to rejoinWithin, so that the lane can reach the common cursor
// and end. Otherwise new samples would always keep it a little behind.
func (l *Lanes) Refresh(ctx context.Context) {
	if l == nil {
		return
	}
	var timeout <-chan time.Time
	for {
		changed := l.Log.State.Changed()
		isOneNear := l.compareWithState()
		if !isOneNear || time.Since(l.waited) < rejoinAgain {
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

// compareWithState adds the lanes that have a cursor in the state, and removes those that have caught up. It reports
// whether a lane that is delivering has nearly caught up. A lane has caught up once it has no cursor, and the common
// cursor has passed all batches that were planned for it (upTo).
func (l *Lanes) compareWithState() (isOneNear bool) {
	d, _ := l.Log.State.Destination(l.Destination)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isolated == nil {
		l.isolated = map[backlog.Lane]*isolation{}
	}
	for _, lane := range backlog.Lanes(&d) {
		if lane.IsIsolated() && l.isolated[lane] == nil {
			l.isolated[lane] = &isolation{}
		}
	}
	for lane, known := range l.isolated {
		own, hasCursor := d.Tenants[lane.Lane]
		if !hasCursor && d.Cursor >= known.upTo {
			delete(l.isolated, lane)
		} else if l.Delivers(lane) {
			known.awaitedSince = time.Time{}
			isOneNear = isOneNear || own.Backlog.Entries <= rejoinEntries
		}
	}
	return isOneNear
}

// DominantTenant looks for a tenant that fills so much of a stretch that it delays the other tenants of the common
// lane, and returns one of its groups. It finds none once fsm.TenantsMax lanes are isolated: size alone does not
// justify the cost of more.
func (l *Lanes) DominantTenant(accounts []*payload.Account) (id fsm.GroupID, isFound bool) {
	if l == nil {
		return id, false
	}
	all := uint64(0)
	byTenant := map[string]uint64{}
	for _, a := range accounts {
		all += a.Backlog.Samples
		byTenant[a.Group.Tenant] += a.Backlog.Samples
	}
	tenants := l.Log.State.Tenants()
	l.mu.Lock()
	defer l.mu.Unlock()
	tenants = slices.DeleteFunc(tenants, func(tenant string) bool {
		return l.isolated[backlog.TenantLane(l.Destination, tenant)] != nil
	})
	if len(tenants) < 2 || len(l.isolated) >= fsm.TenantsMax {
		return id, false
	}
	for _, a := range accounts {
		if _, found := l.find(a.Group); found == nil && dominantShare*byTenant[a.Group.Tenant] > all {
			return a.Group, true
		}
	}
	return id, false
}

// Advance is a stretch that the common lane is about to send.
type Advance struct {
	Accounts []*payload.Account
	After    uint64 // the stretch starts after this index
	// The stretch moves the newest sample time from Begin to Newest.
	Begin, Newest int64
}

// AwaitLaggingLanes waits while a stretch would make the backlog of an isolated lane too old, but not for a lane that
// has had nothing accepted for Patience. The risk exists where both lanes write to the same database, which refuses
// samples that are much older than its newest one.
func (l *Lanes) AwaitLaggingLanes(ctx context.Context, next Advance) error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	isolated := maps.Clone(l.isolated)
	l.mu.Unlock()
	for lane, known := range isolated {
		// A group that has its own lane counts too, because that lane advances as far as the common cursor.
		waits := func(a *payload.Account) bool { return lane.IsAwaitedBy(a.Group, l.SharesDatabase) }
		if !slices.ContainsFunc(next.Accounts, waits) {
			continue
		}
		for l.isWorthAwaiting(lane, known) {
			isAtRisk, err := l.isAtRisk(ctx, lane, next)
			if err != nil {
				return err
			}
			if !isAtRisk {
				break
			}
			l.startWaitTimers(isolated)
			if err := periodic.Sleep(ctx, leadCheck); err != nil {
				return err
			}
		}
	}
	return nil
}

// isWorthAwaiting reports whether the common lane should keep waiting for a lagging isolated lane. It waits for up to
// Patience, which is enough for an ingester to restart, and after that only while the lane's samples are accepted. A
// lane that fails permanently must not hold up the others.
func (l *Lanes) isWorthAwaiting(lane backlog.Lane, known *isolation) bool {
	if known.awaitedSince.IsZero() || time.Since(known.awaitedSince) < Patience {
		return true
	}
	return l.Delivers(lane)
}

// startWaitTimers starts the time of Patience for which the common lane waits for a failing isolated lane. It starts
// for all lanes together, so that the waits for several failing lanes do not add up. A running time is restarted only
// for a lane whose samples are being accepted.
func (l *Lanes) startWaitTimers(isolated map[backlog.Lane]*isolation) {
	for lane, known := range isolated {
		if known.awaitedSince.IsZero() || l.Delivers(lane) {
			known.awaitedSince = time.Now()
		}
	}
}

// isAtRisk reports whether the common lane's next stretch would get more than leadMax of sample time ahead of an
// isolated lane's first waiting sample. The storage might then refuse that sample as too old, so the stretch should
// wait. It returns false if the stretch already begins more than twice leadMax ahead, because waiting would no longer
// save the sample.
func (l *Lanes) isAtRisk(ctx context.Context, lane backlog.Lane, next Advance) (bool, error) {
	at, common, hasCursor := lane.Position(l.Log.State)
	if !hasCursor { // it will begin there
		at = common
	}
	first, err := l.Log.First(ctx, lane, at, next.After, true)
	if err != nil || first == nil {
		return false, err
	}
	oldest := first.BelievedTime()
	return backlog.IsLater(next.Newest, oldest, leadMax) && !backlog.IsLater(next.Begin, oldest, 2*leadMax), nil
}
