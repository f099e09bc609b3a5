package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// A server may have one remote_write entry for each node. Each entry, called a path, is a separate source, because its
// queue splits the samples into different requests and may be hours behind. The name of such a source contains the
// server's name, which is the name that operators use in commands. A source without a path is its own server. Names
// with a path need Level7.

// pathSeparator is a control character, so it cannot occur in a name that a sender chooses.
const pathSeparator = "\x1f"

// JoinPath returns the name of the source that is one path of a server. A server that writes to every node has a path
// for each of these remote_write entries. If path is empty, the source is the server itself.
func JoinPath(server, path string) string {
	if path == "" {
		return server
	}
	return server + pathSeparator + path
}

// ServerOf returns the Prometheus server of a source: its name without the path, which tells several remote_write
// entries of one server apart.
func ServerOf(source string) string {
	server, _, _ := strings.Cut(source, pathSeparator)
	return server
}

// PathOf returns the path of a source, which tells several remote_write entries of one server apart, or "" if it has
// none.
func PathOf(source string) string {
	_, path, _ := strings.Cut(source, pathSeparator)
	return path
}

// isNamed reports whether a name in an operator's command refers to source. A server's name refers to all its paths,
// the sources that its remote_write entries make.
func isNamed(source, name string) bool { return source == name || ServerOf(source) == name }

// SourcesNamed returns the sources that name refers to: all paths (remote_write entries) of a server, or a single path.
func (g *Group) SourcesNamed(name string) (names []string) {
	for i := range g.Sources {
		if isNamed(g.Sources[i].Name, name) {
			names = append(names, g.Sources[i].Name)
		}
	}
	return names
}

// Takeover returns the switchover in which the current server took over from another server. It skips later switchovers
// between two paths (remote_write entries) of that server. If the history does not reach back that far, it returns the
// oldest switchover.
func (g *Group) Takeover() (change PastSwitchover) {
	for _, change = range slices.Backward(g.History) {
		if ServerOf(change.From) != ServerOf(change.To) {
			break
		}
	}
	return change
}

// The rest of this file is the part of the switchover rule that chooses among the paths of one server.

// isOfCurrentServer reports whether the source name belongs to the same Prometheus server as the group's current
// source. A server has one source for each of its remote_write entries.
func (r *rule) isOfCurrentServer(name string) bool { return ServerOf(name) == ServerOf(r.g.Current) }

// otherPath returns another source of the current Prometheus server that should take over, because the source in use is
// silent or lagging, or "" if there is none. A server has one source (path) for each of its remote_write entries. Such
// a source is preferred to another server, whose alerts and rule results would differ. Within FailoverTimeout of the
// last switchover, the result is always "".
func (r *rule) otherPath() string {
	if r.g.Current == "" || r.now.Sub(r.currentSince()) < r.p.FailoverTimeout {
		return ""
	}
	return r.bestSuccessor(r.listSending(func(name string, a Arrival) bool {
		if !r.isOfCurrentServer(name) {
			return false
		}
		if !r.isSilent(r.g.Current) {
			return r.isAheadOfLaggingSource(name, a)
		}
		// When a server dies, its paths fall silent a few seconds apart. Trying each of them would only delay the
		// failover.
		hasGoneOn := a.Last.Sub(r.arrivals[r.g.Current].Last) > r.p.FailoverTimeout/2
		return hasGoneOn && r.hasNewerSamples(name, a)
	}))
}

// sendingSourceOf returns the source to use if server is to be current, or "" if the server is silent. A server has one
// source for each of its remote_write entries. For the current server, only the source in use counts.
func (r *rule) sendingSourceOf(server string) string {
	if r.isOfCurrentServer(server) {
		if r.isSending(r.g.Current) {
			return r.g.Current
		}
		return ""
	}
	var paths []string
	for name := range r.arrivals {
		if ServerOf(name) == server && r.isSending(name) {
			paths = append(paths, name)
		}
	}
	return r.bestSuccessor(paths)
}

// followPin is the switchover rule for a group in which an operator has pinned a server. It returns that server, even
// if it is silent. Once the server is current, the only possible change is to another of its paths (remote_write
// entries).
func (r *rule) followPin() (to, reason string) {
	if r.isOfCurrentServer(r.g.Pinned) {
		return r.otherPath(), ReasonPath
	}
	return cmp.Or(r.sendingSourceOf(r.g.Pinned), r.g.Pinned), ReasonPin
}
