package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// All paths of a server bring the same samples, so one of them stands for it: the current source, or for a standby one that
// is up to date. The others are spare. Their requests are buffered for a switchover, and count for nothing else: a server
// is one standby, one witness of the time, and is compared once.

// IsSpare says whether another path stands for the server of a source.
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

// addPath lets the first path of a server stand for it.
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

// choosePaths replaces each path in use that has fallen behind another one. A change makes the table of fills read the
// standby buffer again, so the seconds by which healthy queues differ cause none.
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

// hasOvertaken says whether a path has had clearly newer samples than another one for longer than a request takes to fill.
func (s *Source) hasOvertaken(other *Source) bool {
	now := s.group.deps.Now()
	lead := time.Duration(min(s.newest-other.newest, time.Hour.Milliseconds())) * time.Millisecond
	keepSince(&s.leadsSince, s.newest > other.newest && lead > sparsePause, now)
	return !s.leadsSince.IsZero() && now.Sub(s.leadsSince) > sparsePause
}

// hasOutlasted says whether a path has sent after another one that has fallen silent, and was not far behind it. The server
// has stopped, and only this path may have its last samples.
func (s *Source) hasOutlasted(other *Source) bool {
	isUpToDate := s.newest >= other.newest-other.silenceTimeout().Milliseconds()
	return s.pace.last.Sub(other.pace.last) > burstGap && isUpToDate && other.isSilent(s.group.deps.Now())
}

// IsGroupSilent says whether all sources of a group are silent.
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

// leaveOutSpares lets a standby take over through its path in use, whose requests have been examined and counted, unless
// that one has missed a request or is behind.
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
