package merge

import (
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// waitingMax is how long samples may wait on the leader before that is reported.
	waitingMax = time.Minute
	// A new leader and a new current source begin with old requests, and need some seconds to get through them.
	waitingGrace = 15 * time.Second
	// suspensionMemory is how long suspended fills are reported after they have resumed.
	suspensionMemory = 5 * time.Minute
)

// Overload describes a group with which the leader does not keep up.
type Overload struct {
	Group fsm.GroupID
	// Waiting is the age of the oldest buffered request that the leader has not processed yet, or 0 if that request is
	// recent.
	Waiting    time.Duration
	IsBackfill bool // the request is from the current source, not from a standby
	// SkipsFills means that the current source's requests have recently been written without fills, to keep the source
	// from falling behind.
	SkipsFills bool
}

// unreadBacklog is the oldest buffered request that a table has not read.
type unreadBacklog struct {
	arrived int64     // Unix microseconds
	since   time.Time // since when one has been older than waitingGrace; zero if none is
}

// recordUnread records the arrival time of the oldest unread request, which is math.MaxInt64 if the table has read all
// requests. The caller holds mu. It also tracks since when old requests have been waiting, so that overloads can ignore
// a short backlog.
func (u *upkeep) recordUnread(arrived int64) {
	isOld := arrived != math.MaxInt64 && u.ageAt(arrived) > waitingGrace
	u.g.unread.arrived = arrived
	lastedFor(&u.g.unread.since, isOld, u.deps.Now())
}

// ageAt returns how long ago a buffered request arrived. arrived is in Unix microseconds.
func (f *tables) ageAt(arrived int64) time.Duration {
	return f.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(arrived))
}

// Overloads returns the groups whose samples wait on the leader for over a minute, or whose fills are suspended, in order.
func (m *Merger) Overloads() (list []Overload) {
	byGroup := m.tables.overloads()
	for _, source := range m.deps.Standbys.Sources() {
		s := m.switchovers.backfilling(source.Group)
		if s == nil || s.source != source || time.Since(s.found) < waitingGrace || s.isAwaitingRound() {
			continue
		}
		if arrived, ok := m.deps.Standbys.OldestArrival(source); ok && m.tables.ageAt(arrived) > waitingMax {
			skipsFills := byGroup[source.Group].SkipsFills
			byGroup[source.Group] = Overload{Waiting: m.tables.ageAt(arrived), IsBackfill: true, SkipsFills: skipsFills}
		}
	}
	for id, o := range byGroup {
		o.Group = id
		list = append(list, o)
	}
	slices.SortFunc(list, func(a, b Overload) int { return a.Group.Compare(b.Group) })
	return list
}

// overloads returns the groups whose fills were recently suspended, or whose table is more than waitingMax behind in
// reading the standby buffer. The latter counts only after it has been behind for waitingGrace.
func (f *tables) overloads() map[fsm.GroupID]Overload {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.deps.Now()
	byGroup := map[fsm.GroupID]Overload{}
	for id, g := range f.groups {
		o := Overload{SkipsFills: now.Sub(g.suspendedAt) < suspensionMemory}
		hasLasted := !g.unread.since.IsZero() && now.Sub(g.unread.since) >= waitingGrace
		if hasLasted && f.ageAt(g.unread.arrived) > waitingMax {
			o.Waiting = f.ageAt(g.unread.arrived)
		}
		if o != (Overload{}) {
			byGroup[id] = o
		}
	}
	return byGroup
}
