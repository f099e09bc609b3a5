package tracker

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// All paths of a server send the same samples, so one path, the path in use, represents the server: the current source
// or, for a standby, a path that is up to date. The other paths are spare. Their requests are buffered for a
// switchover, but otherwise ignored, so a server counts as one standby and one clock, and is compared once.

// IsSpare reports whether source is a spare path, that is, whether another path represents its server. A path is one
// remote_write entry of a server that has an entry for each node. The requests of a spare path are buffered, but
// neither compared nor counted.
func (t *Tracker) IsSpare(id fsm.GroupID, source string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.groups[id]
	return g != nil && g.isSpare(source)
}

// isSpare reports whether source is a path (one of several remote_write entries of a server) other than the one that
// represents its server. The current server is always represented by the current source, even before pathInUse has
// caught up with a switchover. The caller holds mu.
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

// addPath makes source the path in use, which is the remote_write entry that represents its server, if the server has
// none yet. It does nothing for a source whose name has no path.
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

// forgetPaths forgets which path (remote_write entry) represents a server, once the group has no source of that server
// left.
func (g *group) forgetPaths(server string) {
	for name := range g.sources {
		if fsm.ServerOf(name) == server {
			return
		}
	}
	delete(g.pathInUse, server)
}

// choosePaths updates which remote_write entry (path) represents each server that sends through several. For the
// current server, that is always the current source. A standby's path is replaced if it is gone, or has clearly fallen
// behind another path. A change makes the leader read that standby's buffered requests again, so the few seconds by
// which healthy queues differ do not cause one.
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
// request takes to fill up. It updates s.leadsSince. Both are paths (remote_write entries) of one standby, and s should
// then represent it instead of other.
func (s *Source) hasOvertaken(other *Source) bool {
	now := s.group.deps.Now()
	lead := time.Duration(min(s.newest-other.newest, time.Hour.Milliseconds())) * time.Millisecond
	keepSince(&s.leadsSince, s.newest > other.newest && lead > sparsePause, now)
	return !s.leadsSince.IsZero() && now.Sub(s.leadsSince) > sparsePause
}

// hasOutlasted reports whether s kept sending after other fell silent, and is not far behind it. The server has then
// stopped, and s may be the only path with its last samples. Both are paths (remote_write entries) of that server. A
// lead of up to burstGap counts as the same burst of requests.
func (s *Source) hasOutlasted(other *Source) bool {
	isUpToDate := s.newest >= other.newest-other.silenceTimeout().Milliseconds()
	return s.pace.last.Sub(other.pace.last) > burstGap && isUpToDate && other.isSilent(s.group.deps.Now())
}

// NoteWritten notes that a request of the current source has been written, even if all its samples were left out.
func (s *Source) NoteWritten(c wire.Counts) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if reached, isBelieved := s.reachedTime(c); c.Samples() > 0 && isBelieved && s.wrongSince.IsZero() {
		g.written = max(g.written, reached)
	}
}

// NewestWritten returns the newest sample time that NoteWritten has got for a group, or 0. Unlike the newest accepted
// sample, it includes those that were postponed or replaced by fills.
func (t *Tracker) NewestWritten(id fsm.GroupID) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g := t.groups[id]; g != nil {
		return g.written
	}
	return 0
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

// leaveOutSpares removes redundant candidates from arrivals, the input of the switchover rule. A standby may send
// through several remote_write entries (paths), and should take over through the one in use, whose requests have been
// examined and counted. So its other paths are removed, unless the path in use has missed a request or is behind.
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
