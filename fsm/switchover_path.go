package fsm

import "cmp"

// This file has the part of the switchover rule that chooses among the paths of one server.

func (r *rule) isOfCurrentServer(name string) bool { return ServerOf(name) == ServerOf(r.g.Current) }

// otherPath returns the path of the current server that takes over because the one in use is silent or lags, if there is
// one. It goes before every other server, whose alerts and rules would differ.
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
		// The paths of a server that dies fall silent a few seconds apart. Trying them would only delay the failover.
		hasGoneOn := a.Last.Sub(r.arrivals[r.g.Current].Last) > r.p.FailoverTimeout/2
		return hasGoneOn && r.hasNewerSamples(name, a)
	}))
}

// sendingSourceOf returns the source through which a server would be current, or nothing if the server is silent.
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

// followPin is the rule for a pinned group. Its server still changes its path.
func (r *rule) followPin() (to, reason string) {
	if r.isOfCurrentServer(r.g.Pinned) {
		return r.otherPath(), ReasonPath
	}
	return cmp.Or(r.sendingSourceOf(r.g.Pinned), r.g.Pinned), ReasonPin
}
