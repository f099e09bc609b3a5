package tracker

import (
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// States of a source in SourceStatus.
const (
	StateCurrent = "current"
	StateStandby = "standby"
	StateSilent  = "silent"
)

// SourceStatus is what the leader knows about a source.
type SourceStatus struct {
	Name       string
	State      string
	Weight     uint64        // the source's weight: set by an admin, or otherwise named in its requests
	LastSeen   time.Time     // time of the source's last request; zero: this leader has seen none
	Interval   time.Duration // usual time between the source's requests; 0: not known yet
	Newest     int64         // newest sample time of the source, also while it is a standby; Unix milliseconds
	ClockAhead time.Duration // how far all recent samples were in the future; 0 if they were not
	Coverage   float64       // the source's samples per second, divided by those of the current source; 0: not known yet
	IsSpare    bool          // another path stands for its server
	Sender     string        // the program that sent the last request; empty: this leader has seen none
}

// Sources returns the status of each source in a group, sorted by name.
func (t *Tracker) Sources(id fsm.GroupID) (list []SourceStatus) {
	state, _ := t.deps.State.Group(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	if g == nil {
		return nil
	}
	now, reference := t.deps.Now(), g.sources[state.Current].samplesPerSecond()
	for name, s := range g.sources {
		if name == "" {
			continue // an empty name stands for metadata without a source
		}
		status := SourceStatus{Name: name, State: StateStandby, Weight: s.weight, LastSeen: s.pace.last, Interval: s.pace.interval, Newest: s.newest}
		status.IsSpare = g.isSpare(name)
		status.Sender = s.sender
		status.ClockAhead = time.Duration(max(0, s.ahead.smallest())).Round(time.Millisecond)
		if replicated := state.FindSource(name); replicated != nil {
			status.Newest = max(status.Newest, replicated.Newest)
		}
		if server := state.FindSource(fsm.ServerOf(name)); server != nil && server.AdminWeight != nil {
			status.Weight = *server.AdminWeight
		}
		switch {
		case name == state.Current:
			status.State, status.Coverage = StateCurrent, 1
		case s.isSilent(now):
			status.State = StateSilent
		}
		if coverage := s.samplesPerSecond() / reference; coverage >= 0 && reference > 0 {
			status.Coverage = coverage
		}
		list = append(list, status)
	}
	slices.SortFunc(list, func(a, b SourceStatus) int { return strings.Compare(a.Name, b.Name) })
	return list
}

const (
	// A current source is partial if its samples per second are below partialRatio times those of a standby.
	partialRatio = 0.9
	// smallRatio is the same for a current source that is replaced. It leaves a margin below fsm.enoughShare.
	smallRatio = 0.4
	// swingRatio is how far the ratio may rise in between.
	swingRatio = 0.6
	// partialAfter is how long a source must be partial before it is reported. Rates are means over about a minute, which vary if a source
	// sends once a minute.
	partialAfter = 5 * time.Minute
)

// Partial names a current source that delivers fewer samples than a standby. Some shards of the current source may be stuck, or it has lost
// targets. Down to smallRatio, highlander does not switch over, because it cannot know which source is right.
// An operator can promote the standby.
type Partial struct {
	Group            fsm.GroupID
	Current, Standby string
}

// PartialSources lists the current sources that have been partial for partialAfter.
func (t *Tracker) PartialSources() (list []Partial) {
	t.forEachGroup(func(g *group) {
		current, _, _ := t.deps.State.Current(g.id)
		for name, s := range g.sources {
			if !s.fullerSince.IsZero() && t.deps.Now().Sub(s.fullerSince) >= partialAfter {
				list = append(list, Partial{g.id, fsm.ServerOf(current), fsm.ServerOf(name)})
				return
			}
		}
	})
	return list
}

// compareRates notes which standbys of a group send clearly more samples than the current source. The caller holds mu.
func (g *group) compareRates(state *fsm.Group) {
	current := state.Current
	now, reference := g.deps.Now(), g.sources[current].samplesPerSecond()
	accepted := g.deps.State.NewestAccepted(g.id)
	for name, s := range g.sources {
		isStandby := name != current && !s.neverCurrent && !g.isSpare(name)
		rate := s.samplesPerSecond() // each comparison is false if a rate is not known (NaN)
		_, isCompared := g.compareTargets(state, name)
		isKnownBetter := isCompared && g.uncompared == nil && s.sendsUp // a table says what differs
		isFuller := reference < partialRatio*rate && !isKnownBetter
		keepSince(&s.fullerSince, isStandby && !s.freshSince.IsZero() && !s.isSilent(now) && isFuller, now)
		// With few targets and long intervals, rates swing, and a standby is behind for a part of each round. So is one
		// whose clock is.
		isRival := isStandby && s.newest >= accepted-2*presumedInterval.Milliseconds() &&
			now.Sub(s.rejectedAt) > paceHorizon // it is catching up
		s.isFarLarger = isRival && reference < smallRatio*rate
		keepSince(&s.largerSince, s.isFarLarger || isRival && !s.largerSince.IsZero() && reference < swingRatio*rate, now)
	}
}

// keepSince keeps the time since which something has been true, or the zero time.
func keepSince(since *time.Time, is bool, now time.Time) {
	switch {
	case !is:
		*since = time.Time{}
	case since.IsZero():
		*since = now
	}
}
