package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Between the requests of a healthy pair, only the silence of the current source can cause a switchover. Such a group
// is calm, and the switchover rule is not asked until its next request, or until that source would be silent. A group
// in which any other reason for a switchover is building up is never calm. A group whose sources are all silent has
// nobody to switch to, so it is calm even if its last switchover is still open.

const (
	// calmMax limits a calm period, because estimates of rates and intervals also change with time alone.
	calmMax = 5 * time.Second
	// RestMax is the calm period of a group whose sources are all silent.
	RestMax = 30 * time.Second
	// restAfter is the time from the beginning of that period until the group rests. All periodic work runs in it.
	restAfter = 3 * time.Second
	// checkPauseMax is a time between two calls of GroupsToCheck that suggests a step of the node's clock.
	checkPauseMax = time.Second
)

// lastCheck describes the last call of GroupsToCheck.
type lastCheck struct {
	at      time.Time // by the wall clock
	options *Options
}

// wake ends a calm period. The caller holds mu.
func (g *group) wake() {
	g.calmUntil = time.Time{}
	g.isAsleep = false
}

// hasOnlySilentSources reports whether no source of the group is sending. The caller holds mu.
func (g *group) hasOnlySilentSources(now time.Time) bool {
	for _, s := range g.sources {
		if !s.isSilent(now) {
			return false
		}
	}
	return true
}

// IsResting reports whether periodic work may skip a group, because all its sources are silent. That is false for a few
// seconds in every RestMax.
func (t *Tracker) IsResting(id fsm.GroupID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	if g == nil || !g.isAsleep {
		return false
	}
	left := g.calmUntil.Sub(t.deps.Now())
	return left > 0 && left < RestMax-restAfter
}

// AwakeGroups returns the groups in which a source may be sending, in order.
func (t *Tracker) AwakeGroups() []fsm.GroupID {
	return t.selectGroups(func(g *group) bool { return !g.isAsleep })
}

// GroupsToCheck returns the groups that are unsettled or not calm, in order. After a reload or a step of the node's
// clock, it returns all groups. unsettled is from fsm.FSM.UnsettledGroups. One goroutine calls it twice a second.
func (t *Tracker) GroupsToCheck(unsettled map[fsm.GroupID]bool) []fsm.GroupID {
	now, last := t.deps.Now(), t.lastCheck
	t.lastCheck = lastCheck{now.Round(0), t.deps.Options()}
	passed := t.lastCheck.at.Sub(last.at)
	if passed < 0 || passed > checkPauseMax || last.options != t.lastCheck.options {
		return t.Groups()
	}
	return t.selectGroups(func(g *group) bool {
		hasCommands, isUnsettled := unsettled[g.id]
		return !now.Before(g.calmUntil) || hasCommands || isUnsettled && !g.isAsleep
	})
}

// calmFor returns for how long the switchover rule, whose input is given, will keep the current source unless a
// request arrives. The caller holds mu.
func (g *group) calmFor(state *fsm.Group, arrivals map[string]fsm.Arrival, p fsm.Policy, now time.Time) time.Duration {
	current := g.sources[state.Current]
	if state.Current == "" || state.HasCommands() || len(g.pathInUse) > 0 {
		return 0
	}
	if g.isAsleep {
		return RestMax
	}
	if current == nil || state.OpenSwitchover != nil || p.ClockBehind != 0 || !current.metadata.since.IsZero() {
		return 0
	}
	calm := min(calmMax, p.FailoverTimeout/3)
	for name, s := range g.sources {
		if !s.wrongSince.IsZero() || !s.largerSince.IsZero() {
			return 0
		}
		a, isCandidate := arrivals[name]
		if s == current || !isCandidate || s.isSilent(now) {
			continue
		}
		own := arrivals[state.Current]
		isAhead := a.Newest-state.NewestAccepted >= p.MaxLag.Milliseconds()
		hasSimilarRate := own.Rate >= swingRatio*a.Rate // false while a rate is not known
		if isAhead || !hasSimilarRate || a.CurrentLacksFor > 0 || p.RequestWeight && a.Weight > own.Weight {
			return 0
		}
		calm = min(calm, current.pace.last.Add(current.silenceTimeout()).Sub(now))
	}
	return max(calm, 0)
}
