package tracker

import (
	"maps"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// TargetComparison compares a standby's targets with the current source's. fsm.Arrival has the same fields.
type TargetComparison struct {
	LacksTargets    bool
	CurrentLacksFor time.Duration
}

// comparedTargets are the last comparisons of a group, by standby.
type comparedTargets struct {
	epoch    uint64
	standbys map[string]TargetComparison
}

// NoteTargets notes how the targets of each standby compare with those of the source that is current in an epoch. The
// switchover rule uses that to replace a current source that lacks targets, and to prefer a standby that lacks none.
func (t *Tracker) NoteTargets(id fsm.GroupID, epoch uint64, standbys map[string]TargetComparison) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		if !maps.Equal(g.targets.standbys, standbys) {
			g.wake()
		}
		g.targets = comparedTargets{epoch, standbys}
	}
}

// compareTargets returns how a standby's targets compare with the current source's, as last reported to NoteTargets.
// isCompared is false if there is no such result for the present epoch, as just after a switchover or an election.
// Until the first comparison, a source that was replaced for lacking targets is assumed to still lack them. The caller
// holds mu.
func (g *group) compareTargets(state *fsm.Group, standby string) (c TargetComparison, isCompared bool) {
	switch {
	case len(state.History) == 0 || !g.policy(g.id).Fill:
		return c, false
	case g.targets.epoch == state.Epoch:
		c, isCompared = g.targets.standbys[fsm.ServerOf(standby)]
		return c, isCompared
	}
	last := state.Takeover()
	return TargetComparison{LacksTargets: last.Reason == fsm.ReasonPartial && fsm.ServerOf(last.From) == fsm.ServerOf(standby)}, false
}

// Policy returns the operator's settings for a group's switchovers and fills.
func (t *Tracker) Policy(id fsm.GroupID) fsm.Policy { return t.policy(id) }

// SilenceTimeout returns how long the current source of a group may send nothing before it counts as silent.
func (t *Tracker) SilenceTimeout(id fsm.GroupID) time.Duration {
	current, _, _ := t.deps.State.Current(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.findSource(id, current); s != nil {
		return s.silenceTimeout()
	}
	return t.policy(id).FailoverTimeout
}

// IsSending reports whether a source has sent to this leader and is not silent.
func (t *Tracker) IsSending(id fsm.GroupID, source string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.findSource(id, source)
	return s != nil && !s.pace.last.IsZero() && !s.isSilent(t.deps.Now())
}

// NoteHeldBack records that the leader was too busy to take a request of a group's current source promptly. The source
// is then not replaced for its lag or its rate: the leader would have to write the same samples in a backfill, which
// is more work.
func (t *Tracker) NoteHeldBack(id fsm.GroupID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		g.heldBackAt = t.deps.Now()
	}
}

// MayGiveUp reports whether a source may drop a request that has to wait for more than a few seconds. That is assumed
// of every sender that is not known to keep retrying. Its requests are never rejected in order to wait for a standby.
func (t *Tracker) MayGiveUp(id fsm.GroupID, source string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.findSource(id, source)
	return s != nil && s.mayGiveUp
}
