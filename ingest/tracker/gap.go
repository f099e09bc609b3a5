package tracker

import (
	"cmp"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// gapWait records since when the current source has waited for a standby, at the gap that begins at sample time from.
type gapWait struct {
	from  int64
	since time.Time
}

// BeginsAfterGap reports whether a request of the current source begins more than the source's silence timeout after
// the group's newest accepted sample. The source has then lost samples, as after a restart, and a standby may have
// them. A pause of about one round, the time in which a source scrapes each target once, is never a gap, and neither is
// a request whose timestamps are too far ahead to be believed.
//
// isGuess is true if the result depends on the source's usual request interval, which this leader has not observed for
// long enough, and the group may have a standby to switch to.
func (s *Source) BeginsAfterGap(c wire.Counts) (is, isGuess bool) {
	g := s.group
	accepted := g.deps.State.NewestAccepted(g.id)
	if accepted == 0 || c.Samples() == 0 || c.MinTime <= accepted {
		return false, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	reached, isBelieved := s.reachedTime(c)
	gap := min(c.MinTime, reached) - accepted
	round := g.knownRound
	if round == 0 && g.hasUp && s.timeoutBefore > 0 { // this leader has heard the source, but none of its targets twice
		round = presumedInterval
	}
	usual := max(g.policy(g.id).FailoverTimeout, round*9/8) // no scrape is missing in a shorter gap
	if !isBelieved || gap <= usual.Milliseconds() {
		return false, false
	}
	// The silence itself has already lengthened the source's usual interval, so use the timeout from before the
	// silence.
	return gap > cmp.Or(s.timeoutBefore, s.silenceTimeout()).Milliseconds(), s.pace.isNew() && len(g.possibleStandbys(g.state())) > 0
}

// state returns a copy of the group from the replicated state, or a zero value if the state does not have it.
func (g *group) state() *fsm.Group {
	state, _ := g.deps.State.Group(g.id)
	return &state
}

// DecideAtGap decides whether a standby should take over, because a request of the current source begins after a gap in
// its samples (see BeginsAfterGap). until is the time of the request's oldest sample. If no switchover is due, mustWait
// reports whether the request must wait for a standby that may still send the missing samples, which it does for at
// most the failover timeout. The standbys in unproven are treated as if they had not sent yet. oldest returns when the
// oldest request that is buffered for a standby arrived.
func (t *Tracker) DecideAtGap(
	id fsm.GroupID, until int64, unproven []string, oldest func(source string) (arrived int64, ok bool),
) (change fsm.Switchover, due, mustWait bool) {
	state, _ := t.deps.State.Group(id)
	state.ID = id
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	if g == nil {
		return fsm.Switchover{}, false, false
	}
	policy, now := t.policy(id), t.deps.Now()
	policy.ClockBehind = g.presentAt(now).Sub(now)
	gap := fsm.Gap{Until: until, Standbys: g.possibleStandbys(&state)}
	arrivals := g.ruleInput(&state, oldest)
	for _, name := range unproven {
		delete(arrivals, name)
	}
	change, due, mayCome := fsm.DecideAtGap(state, gap, arrivals, now, t.since, policy)
	if g.gapWait.from != state.NewestAccepted {
		g.gapWait = gapWait{state.NewestAccepted, now}
	}
	return change, due, mayCome && now.Sub(g.gapWait.since) < policy.FailoverTimeout
}

// possibleStandbys returns the standbys that may have samples for a gap after the group's newest accepted sample: those
// that are still sending, or whose own newest sample is at most two silence timeouts older. While this leader is new,
// it includes standbys that have sent only to earlier leaders, because nothing more is known about them. The caller
// holds mu.
func (g *group) possibleStandbys(state *fsm.Group) (names []string) {
	for name, s := range g.sources {
		mayCatchUp := s.newest > 0 && !s.isSilent(g.deps.Now())
		if !s.neverCurrent && (mayCatchUp || s.newest >= state.NewestAccepted-2*s.silenceTimeout().Milliseconds()) {
			names = append(names, name)
		}
	}
	if g.deps.Now().Sub(g.since) < g.deps.Options().ForgetAfter {
		for i := range state.Sources {
			known := &state.Sources[i]
			if s := g.sources[known.Name]; known.Standby.Requests > 0 && (s == nil || s.newest == 0) {
				names = append(names, known.Name)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return fsm.ServerOf(name) == fsm.ServerOf(state.Current) })
}
