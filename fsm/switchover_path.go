package fsm

import "cmp"

// This file has the part of the switchover rule that chooses among the paths of one server.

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
