package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// All paths of a server send the same samples, so one path, the path in use, represents the server: the current source
// or, for a standby, a path that is up to date. The other paths are spare. Their requests are buffered for a
// switchover, but otherwise ignored, so a server counts as one standby and one clock, and is compared once.

// IsSpare reports whether source is a spare path, that is, whether another path represents its server.
func (t *Tracker) IsSpare(id fsm.GroupID, source string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	return g != nil && g.isSpare(source)
}

func (g *group) isSpare(source string) bool {
	server := fsm.ServerOf(source)
	inUse, hasPaths := g.pathInUse[server]
	if !hasPaths {
		return false
	}
	if current, _, _ := g.deps.State.Current(g.id); fsm.ServerOf(current) == server {
		inUse = current
	}
	return source != inUse
}

// addPath makes source the path in use if its server has none yet.
func (g *group) addPath(source string) {
	server := fsm.ServerOf(source)
	if server == source || g.pathInUse[server] != "" {
		return
	}
	if g.pathInUse == nil {
		g.pathInUse = map[string]string{}
	}
	g.pathInUse[server] = source
}

// forgetPaths forgets a server that has no source left.
func (g *group) forgetPaths(server string) {
	for name := range g.sources {
		if fsm.ServerOf(name) == server {
			return
		}
	}
	delete(g.pathInUse, server)
}

// choosePaths replaces each path in use that has fallen behind another path. A change makes the table of fills read the
// standby buffer again, so the few seconds by which healthy queues differ do not cause one.
func (g *group) choosePaths(current string) {
	for name, s := range g.sources {
		server := fsm.ServerOf(name)
		switch inUse, hasPaths := g.pathInUse[server]; {
		case !hasPaths:
		case server == fsm.ServerOf(current):
			g.pathInUse[server] = current
		case g.sources[inUse] == nil, s.hasOvertaken(g.sources[inUse]), s.hasOutlasted(g.sources[inUse]):
			g.pathInUse[server] = name
		}
	}
}

// hasOvertaken reports whether s has had clearly newer samples than other for longer than sparsePause, the time that a
// request takes to fill up. It updates s.leadsSince.
func (s *Source) hasOvertaken(other *Source) bool {
	now := s.group.deps.Now()
	lead := time.Duration(min(s.newest-other.newest, time.Hour.Milliseconds())) * time.Millisecond
	keepSince(&s.leadsSince, s.newest > other.newest && lead > sparsePause, now)
	return !s.leadsSince.IsZero() && now.Sub(s.leadsSince) > sparsePause
}

// hasOutlasted reports whether s kept sending after other fell silent, and is not far behind it. The server has then
// stopped, and s may be the only path with its last samples.
func (s *Source) hasOutlasted(other *Source) bool {
	isUpToDate := s.newest >= other.newest-other.silenceTimeout().Milliseconds()
	return s.pace.last.Sub(other.pace.last) > burstGap && isUpToDate && other.isSilent(s.group.deps.Now())
}

// IsGroupSilent reports whether all sources of a group are silent.
func (t *Tracker) IsGroupSilent(id fsm.GroupID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	if g == nil {
		return false
	}
	for name, s := range g.sources {
		if name != "" && !s.isSilent(t.deps.Now()) { // an empty name stands for metadata without a source
			return false
		}
	}
	return true
}

// leaveOutSpares removes the standbys' spare paths from arrivals, so that a standby takes over through its path in use,
// whose requests have been examined and counted. A spare path is kept if the path in use has missed a request or is
// behind.
func (g *group) leaveOutSpares(arrivals map[string]fsm.Arrival, state *fsm.Group) {
	for name, spare := range arrivals {
		server := fsm.ServerOf(name)
		inUse, isKnown := arrivals[g.pathInUse[server]]
		if !isKnown || name == g.pathInUse[server] || state.Current == "" || server == fsm.ServerOf(state.Current) {
			continue
		}
		pause := sparsePause + inUse.Interval
		if spare.Last.Sub(inUse.Last) <= pause && spare.Newest-inUse.Newest <= pause.Milliseconds() {
			delete(arrivals, name)
		}
	}
}
