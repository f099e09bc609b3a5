package tracker

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// The limit for all tenants together is tenantsAtLimit times the limit for one tenant.
	tenantsAtLimit = 2
	// A search for silent sources takes milliseconds. So each search forgets more than one source: up to MaxTenantSources/forgetShare.
	forgetShare = 20
	// searchPause is how long the tracker waits after a search that has found no silent source.
	searchPause = 500 * time.Millisecond
)

// makeRoomForSource returns an error if there is no room for a new source. At a limit, it forgets the sources that have been silent for
// longest. The caller holds mu.
func (t *Tracker) makeRoomForSource(id fsm.GroupID, name string) error {
	o, g := t.deps.Options(), t.groups[id]
	if g != nil && len(g.sources) >= o.MaxSources && name != "" {
		if t.forgetLongestSilent(slices.Values([]*group{g}), 1, &g.searched) {
			return nil
		}
		return fmt.Errorf("the group already has %d sources; try again when one of them is silent", len(g.sources))
	}
	own, groups, searched := cmp.Or(t.tenants[id.Tenant], &tenant{}), maps.Values(t.groups), &t.searched
	switch {
	case own.sources >= o.MaxTenantSources:
		groups, searched = t.groupsOfTenant(id.Tenant), &own.searched
	case t.sources < tenantsAtLimit*o.MaxTenantSources:
		return nil
	}
	if t.forgetLongestSilent(groups, max(1, o.MaxTenantSources/forgetShare), searched) {
		return nil
	}
	return fmt.Errorf("tenant %q already has %d sources, and all tenants have %d; try again when some are silent", id.Tenant, own.sources, t.sources)
}

// groupsOfTenant returns the groups of a tenant.
func (t *Tracker) groupsOfTenant(tenant string) iter.Seq[*group] {
	return func(yield func(*group) bool) {
		for id, g := range t.groups {
			if id.Tenant == tenant && !yield(g) {
				return
			}
		}
	}
}

// forgetLongestSilent forgets up to n silent sources of some groups, and says whether it forgot any. It begins with the tenant that has
// most sources, and there with the longest silence. searched is the time of the last search in these groups that found none. The next
// search waits for searchPause. The caller holds mu.
func (t *Tracker) forgetLongestSilent(groups iter.Seq[*group], n int, searched *time.Time) bool {
	now := t.deps.Now()
	if now.Sub(*searched) < searchPause {
		return false
	}
	var silent []*Source
	for g := range groups {
		for _, s := range g.sources {
			if s.silenceUntilForgotten() <= 0 {
				silent = append(silent, s)
			}
		}
	}
	slices.SortFunc(silent, func(a, b *Source) int {
		return cmp.Or(cmp.Compare(t.tenants[b.Group.Tenant].sources, t.tenants[a.Group.Tenant].sources), a.lastHeard().Compare(b.lastHeard()),
			strings.Compare(a.Group.Name, b.Group.Name), strings.Compare(a.Name, b.Name))
	})
	forgotten := 0
	for _, s := range silent {
		if forgotten < n && s.mayBeForgotten() {
			s.forgetSilent()
			forgotten++
		}
	}
	if forgotten == 0 {
		*searched = now
	}
	return forgotten > 0
}

// silenceUntilForgotten returns how much longer a source must be silent until it may be forgotten.
func (s *Source) silenceUntilForgotten() time.Duration {
	return max(s.silenceTimeout(), s.group.deps.AnswerTime) - s.group.deps.Now().Sub(s.lastHeard())
}

// mayBeForgotten is false for a source whose switchover may need its buffered requests. The caller holds mu.
func (s *Source) mayBeForgotten() bool {
	state := s.group.state()
	isNew := state.Current == s.Name && state.OpenSwitchover != nil && state.OpenSwitchover.HoldsLog()
	return !isNew && !s.group.isOver
}

// Close ends the tracker with its leadership. A slow request may outlive that, and must not find silent sources here that
// a later leader has heard.
func (t *Tracker) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isOver = true
}

type sourceName struct {
	group fsm.GroupID
	name  string
}

// forgetSilent forgets a source, and notes that for TakeForgotten. The caller holds mu.
func (s *Source) forgetSilent() {
	t := s.group.Tracker
	if t.forgotten == nil {
		t.forgotten = make(map[sourceName]bool)
	}
	t.forgotten[sourceName{s.Group, s.Name}] = true
	s.removeFromTracker()
}

// removeFromTracker forgets a source. If this was the last source of its group, it also forgets the group. The caller holds mu.
func (s *Source) removeFromTracker() {
	g := s.group
	delete(g.sources, s.Name)
	g.forgetPaths(fsm.ServerOf(s.Name))
	if len(g.sources) == 0 {
		delete(g.groups, g.id)
		g.sorted = nil
	}
	g.Tracker.sources--
	own := g.tenants[g.id.Tenant]
	if own.sources--; own.sources == 0 {
		delete(g.tenants, g.id.Tenant)
	}
	g.longestKnown = false
}

// ForgetSilent forgets all sources that have been silent for Options.ForgetAfter.
func (t *Tracker) ForgetSilent() {
	t.forEachGroup(func(g *group) {
		for _, s := range g.sources {
			if t.deps.Now().Sub(s.lastHeard()) >= t.deps.Options().ForgetAfter && s.mayBeForgotten() {
				s.forgetSilent()
			}
		}
	})
}

// Forgotten says which sources need their buffered requests no longer.
type Forgotten struct {
	t      *Tracker
	lately map[sourceName]bool
}

// TakeForgotten returns the sources that were forgotten since its last call.
func (t *Tracker) TakeForgotten() Forgotten {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := Forgotten{t, t.forgotten}
	t.forgotten = nil
	return f
}

// Has says whether a source was forgotten, and has not sent since. Once this leader has led for Options.ForgetAfter, that
// holds for each source that it does not know: another node may have sent back the requests of one that was forgotten earlier.
func (f Forgotten) Has(id fsm.GroupID, source string) bool {
	t := f.t
	t.mu.Lock()
	defer t.mu.Unlock()
	hasHeardAll := t.deps.Now().Sub(t.since) >= t.deps.Options().ForgetAfter
	return t.findSource(id, source) == nil && (hasHeardAll || f.lately[sourceName{id, source}])
}

// Forget forgets a source at an operator's command. If the source sends again, it counts as a new source.
func (t *Tracker) Forget(id fsm.GroupID, source string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.findSource(id, source); s != nil {
		s.removeFromTracker()
	}
}

// SilenceUntilForgotten returns how much longer a source must be silent until an operator may forget it. It also works for a source that
// this leader has not seen yet.
func (t *Tracker) SilenceUntilForgotten(id fsm.GroupID, source string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.findSource(id, source)
	if s == nil {
		s = &Source{Group: id, group: &group{Tracker: t, id: id}}
	}
	return max(0, s.silenceUntilForgotten())
}

// limitMemory is how long a limit is reported after it last kept a source out. vmagent retries once a minute.
const limitMemory = 2 * time.Minute

// SourceLimits lists the limits on the number of sources at which new sources have recently been rejected. Each value
// is the limit.
type SourceLimits struct {
	Groups  map[fsm.GroupID]int
	Tenants map[string]int
	Total   int // 0 if the limit for all tenants together has rejected no source
}

// ReachedLimits returns the limits at which a new source has recently found no silent source to replace.
func (t *Tracker) ReachedLimits() SourceLimits {
	o := t.deps.Options()
	now := t.deps.Now()
	reached := SourceLimits{Groups: map[fsm.GroupID]int{}, Tenants: map[string]int{}}
	t.forEachGroup(func(g *group) {
		if now.Sub(g.searched) < limitMemory {
			reached.Groups[g.id] = o.MaxSources
		}
		if own := t.tenants[g.id.Tenant]; own != nil && now.Sub(own.searched) < limitMemory {
			reached.Tenants[g.id.Tenant] = o.MaxTenantSources
		}
		if now.Sub(t.searched) < limitMemory {
			reached.Total = tenantsAtLimit * o.MaxTenantSources
		}
	})
	return reached
}

// All unnamed senders end up in one group, however many there are. Once the group is full, further senders are not
// tracked, and their samples are accepted without deduplication. So the tracker's memory stays bounded, and no sender
// is rejected.

// crowdMemory is how long a source in a full group must be silent before an unnamed sender may replace it. Otherwise
// agents that send once a minute would evict each other.
const crowdMemory = 10 * time.Minute

// isCrowdedOut reports whether r is from a new sender without a name whose group is full, and if so records that for
// Crowded. Such a sender is not tracked, and its samples are accepted without deduplication. The current source is
// never crowded out, and neither is a sender that can replace a long-silent source. The caller holds mu.
func (t *Tracker) isCrowdedOut(r Request) bool {
	g := t.groups[r.Group]
	if !r.Unnamed || g == nil || g.sources[r.Source] != nil || len(g.sources) < t.deps.Options().MaxSources {
		return false
	}
	if current, _, _ := t.deps.State.Current(r.Group); current == r.Source {
		return false
	}
	now := t.deps.Now()
	for _, s := range g.sources {
		if now.Sub(s.lastHeard()) >= crowdMemory {
			return false
		}
	}
	g.crowdedAt = now
	return true
}

// Crowded lists the groups that were too full for an unnamed sender within the last crowdMemory.
func (t *Tracker) Crowded() (list []fsm.GroupID) {
	t.forEachGroup(func(g *group) {
		if !g.crowdedAt.IsZero() && t.deps.Now().Sub(g.crowdedAt) < crowdMemory {
			list = append(list, g.id)
		}
	})
	return list
}
