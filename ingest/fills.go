package ingest

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/standby"
)

// A group with a standby has a table of its series (package fill), through which all its batches go. This file says
// which groups have one. The table is always the result of the log and the standby buffer, so it is simply built again
// whenever it may be wrong: on a new leader, and after a failed proposal.
//
//	fills_build.go    builds tables from the log
//	fills_write.go    takes a request of the current source through the table, and writes fills
//	fills_read.go     shows the table the standbys' requests
//	fills_upkeep.go   the background work, which writes the fills for which the current source is overdue
//	fills_status.go   what the operator and the switchover rule learn from the table

// fillState is the part of the replicated state that fills read. A State without these methods gets no fills.
type fillState interface {
	FeatureLevel() uint64
	NewestFilled(id fsm.GroupID) int64
	IsPinned(id fsm.GroupID) bool
}

// fills has the tables of all groups while this node leads.
type fills struct {
	l       *leadership
	state   fillState // nil: no fills
	memory  fill.Memory
	changed chan struct{} // signals that a table must be built

	mu        sync.Mutex
	groups    map[fsm.GroupID]*groupFills
	bypassing map[fsm.GroupID]int // number of requests that are on their way into the log without a table
	unbuilt   []*groupFills
}

// groupFills is the table of one group, with all that the leader needs to feed it.
type groupFills struct {
	id       fsm.GroupID
	isBroken atomic.Bool // a proposal has failed, so the table may know samples that the log lacks

	// lock guards the next fields. Batches of the group are proposed under it, so the log has the table's order.
	lock       chan struct{}
	table      *fill.Table   // nil until it is built
	built      chan struct{} // not nil while the table is being built; closed afterwards
	isClosed   bool          // the group no longer has a table
	hasUpkeep  bool
	hasFilled  bool
	current    string
	epoch      uint64
	former     string // the source that was current before, until switchedAt
	switchedAt time.Time
	read       map[string]readPosition // by standby
	postponed  []*fill.Own             // see restorePostponed
	clocks     []clockReading
	clockJumps int       // tracker.GroupClock.Jumps when the table was built
	waitsSince time.Time // see mayWait
	pauses     pauseBudget

	// fills.mu guards these fields.
	standbys []string  // the sources with buffered requests
	neededAt time.Time // when the group last needed a table
	keepFrom int64     // arrival time of the oldest buffered request that the table may need, Unix microseconds
	status   FillStatus
}

func newFills(l *leadership) *fills {
	f := &fills{
		l: l, changed: make(chan struct{}, 1),
		groups: make(map[fsm.GroupID]*groupFills), bypassing: make(map[fsm.GroupID]int),
	}
	f.state, _ = l.state.(fillState)
	for s := range l.replicatedStandbyCounts() { // even if a crash has lost their buffered requests
		if f.isEnabled(s.Group) {
			f.openGroup(s.Group)
		}
	}
	f.noteStandbys(l.standbys.Sources())
	return f
}

// isEnabled says whether the cluster and the configuration allow fills in a group.
func (f *fills) isEnabled(id fsm.GroupID) bool {
	return f.state != nil && f.state.FeatureLevel() >= fsm.Level2 && f.l.tracker.Policy(id).Fill
}

// noteStandbys gives a table to each group in which a standby has buffered requests.
func (f *fills) noteStandbys(buffered []standby.Source) {
	f.memory.SetMax(f.l.options.Load().FillBytes)
	byGroup := make(map[fsm.GroupID][]string)
	for _, s := range buffered {
		if f.isEnabled(s.Group) {
			byGroup[s.Group] = append(byGroup[s.Group], s.Name)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, names := range byGroup {
		slices.Sort(names)
		f.openGroup(id)
	}
	for id, g := range f.groups {
		g.standbys = byGroup[id]
	}
}

// noteBuffered lets a table read a standby's first request before noteStandbys has found it, and each one that is scanned
// already while its scan is there.
func (f *fills) noteBuffered(ctx context.Context, rq *request) {
	f.mu.Lock()
	g := f.groups[rq.from.Group]
	if g != nil && !slices.Contains(g.standbys, rq.from.Source) {
		g.standbys = append(slices.Clip(g.standbys), strings.Clone(rq.from.Source))
	}
	f.mu.Unlock()
	if g != nil && rq.scan != nil && f.isFilling(g.id) {
		f.readScanned(ctx, g, rq)
	}
}

// openGroup returns the fills of a group, and notes that it needs them. The caller holds mu.
func (f *fills) openGroup(id fsm.GroupID) *groupFills {
	g := f.groups[id]
	if g == nil {
		g = &groupFills{id: id, lock: make(chan struct{}, 1)}
		f.groups[id] = g
		f.requestBuild(g)
	}
	g.neededAt = f.l.now()
	return g
}

// requestBuild asks for a table for a group that has none. The caller holds mu, and g.lock unless g is new.
func (f *fills) requestBuild(g *groupFills) {
	g.built, g.keepFrom, f.unbuilt = make(chan struct{}), 0, append(f.unbuilt, g)
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// enter returns the fills of a request's group. If the group needs no table it returns nil, and the caller calls leave
// when it has proposed the request.
func (f *fills) enter(rq *request) *groupFills {
	id, mayPrecedeFill := rq.from.Group, false
	if newest := f.state.NewestFilled(id); newest != 0 {
		mayPrecedeFill = rq.scan.Counts.MinTime <= newest+rq.options.ClockSkewGuard.Milliseconds()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if mayPrecedeFill { // also without a standby, or if fills are off by now
		return f.openGroup(id)
	}
	g := f.groups[id]
	if g == nil {
		f.bypassing[id]++
	}
	return g
}

func (f *fills) leave(id fsm.GroupID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.bypassing[id]--; f.bypassing[id] == 0 {
		delete(f.bypassing, id)
	}
}

func (g *groupFills) acquire(ctx context.Context) error {
	select {
	case g.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the group is busy with fills; try again: %w", context.Cause(ctx))
	}
}

func (g *groupFills) release() { <-g.lock }

// acquireTable locks a group whose table is right for the log and for the current source, or which is closed. It waits
// while the table is built.
func (f *fills) acquireTable(ctx context.Context, g *groupFills) error {
	for {
		if err := g.acquire(ctx); err != nil {
			return err
		}
		if g.isBroken.Swap(false) && g.table != nil {
			g.postponed = g.table.Postponed()
			g.dropTable()
			f.mu.Lock()
			f.requestBuild(g)
			f.mu.Unlock()
		}
		built := g.built
		if built == nil {
			f.followSwitchover(g)
			return nil
		}
		g.release()
		select {
		case <-built:
		case <-ctx.Done():
			return fmt.Errorf("the table of the group's series is being built; try again: %w", context.Cause(ctx))
		}
	}
}

// followSwitchover tells the table if another source is current by now.
func (f *fills) followSwitchover(g *groupFills) {
	if current, epoch, _ := f.l.state.Current(g.id); g.table != nil && (epoch != g.epoch || current != g.current) {
		g.current, g.epoch, g.clocks, g.read = current, epoch, nil, nil
		g.table.SetCurrent(current)
		f.noteSwitchover(g)
	}
}

// noteSwitchover notes the group's last switchover, if it is not over yet.
func (f *fills) noteSwitchover(g *groupFills) {
	if state, _ := f.l.state.Group(g.id); state.OpenSwitchover != nil {
		g.former, g.switchedAt = state.History[len(state.History)-1].From, f.l.now()
	}
}

// forgetHeld makes the table read the standby buffer again.
func (g *groupFills) forgetHeld() {
	g.read = nil
	g.table.ForgetHeld()
}

// restorePostponed carries the postponed samples, which are in no accepted batch, over to a new table.
func (f *fills) restorePostponed(g *groupFills) {
	if len(g.postponed) > 0 && f.isFilling(g.id) { // their evidence comes first
		clock, _ := g.table.Clock()
		f.readUpTo(g, clock)
	}
	for _, own := range g.postponed {
		if rq, err := f.decodeFor(g.id, fill.Fill{Own: own, Source: g.current}); err == nil {
			if g.table.Postpone(f.bodyOf(rq), own) != nil {
				g.isBroken.Store(true)
			}
			rq.releaseScan()
		}
	}
	g.postponed = nil
}

func (g *groupFills) dropTable() {
	g.table.Close()
	g.table, g.clocks, g.read = nil, nil, nil
}

// fillHoldMax is how much longer than usual a buffered request is kept for the table.
const fillHoldMax = 10 * time.Minute

// dropLimit lowers the arrival time before which a group's buffered requests are dropped, if the table needs them.
func (f *fills) dropLimit(id fsm.GroupID, before int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	keepFrom := int64(math.MaxInt64)
	if g := f.groups[id]; g != nil {
		keepFrom = g.keepFrom
	}
	if f.l.now().Sub(f.l.since) < fillHoldMax { // arrival times jump with a leader whose clock is ahead
		return min(before, keepFrom)
	}
	return max(min(before, keepFrom), before-fillHoldMax.Microseconds())
}
