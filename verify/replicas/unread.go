package replicas

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/fetch"
)

// KnownGroup is what the cluster knows of a group's servers.
type KnownGroup struct {
	Sending, Silent []string // the names of its sources
	// HasForgottenReplica is set if the group has had a standby or a switchover, and a source that is no longer listed.
	HasForgottenReplica bool
}

func (k KnownGroup) sources() []string { return slices.Concat(k.Sending, k.Silent) }

// Unread lists what a run should have read, but has not. It is part of the JSON reports.
type Unread struct {
	Servers []UnreadServer `json:"servers"`
	// Groups lists the groups for which no server was read. It is set only if a server is down.
	Groups []fsm.GroupID `json:"groups,omitempty"`
	// Sources lists the sources of the other groups for which no server was read.
	Sources []UnreadSource `json:"sources,omitempty"`
}

// UnreadServer is a server that cannot be read, that --prometheus has omitted, or whose URL leads to another server.
type UnreadServer struct {
	URL       string `json:"url"`
	Reason    string `json:"reason"` // such as "b:9090 was unreachable"; it contains no secret
	Err       error  `json:"-"`      // why it cannot be read, with the remedy; it may contain a secret
	isOmitted bool
}

func newUnreadServer(address string, err error) UnreadServer {
	reason := hostOf(address) + " had an unclear remote_write entry or tenant"
	if failure, isOfRequest := errors.AsType[*fetch.Failure](err); isOfRequest {
		reason = failure.Summary
	}
	return UnreadServer{URL: config.ShowURL(address), Reason: reason, Err: err}
}

// UnreadSource is a source that the cluster lists, and that is none of the servers that were read.
type UnreadSource struct {
	Group    fsm.GroupID `json:"group"`
	Name     string      `json:"name"`
	IsSilent bool        `json:"silent"`
}

// IsZero reports whether the run has read every server that it needs. Otherwise the run is partial.
func (u Unread) IsZero() bool { return len(u.Servers) == 0 }

// Suspects returns the servers to show to an operator. If a source was not read, that omits those that were not named,
// which may all belong to other groups.
func (u Unread) Suspects() []UnreadServer {
	return slices.DeleteFunc(slices.Clone(u.Servers), func(s UnreadServer) bool { return s.isOmitted && len(u.Sources) > 0 })
}

// Summary returns a short text for the status.
func (u Unread) Summary() string {
	var reasons []string
	if len(u.Sources) > 0 {
		reasons = append(reasons, fmt.Sprintf("no server was read for source %.100s of group %.100s",
			humanize.Name(u.Sources[0].Name), humanize.Name(u.Sources[0].Group.Name)))
	}
	servers := u.Suspects()
	if len(servers) > 0 {
		reasons = append(reasons, servers[0].Reason)
	}
	if len(servers) > 1 {
		reasons = append(reasons, humanize.Count(len(servers)-1, "other server")+" could not be read")
	}
	return strings.Join(reasons, ", and ")
}

// PartialError is the error of a run that needs all servers, and would be partial. It contains no secret.
type PartialError struct{ Unread }

func (e PartialError) Error() string { return e.Summary() }

// markPartlyRead sets IsPartlyRead in the groups that may lack a server, and returns what was not read. Servers that
// were omitted, or are down while only some groups are selected, count only if they may belong to a selected group.
func (op *opener) markPartlyRead() (unread Unread) {
	o := op.options
	failed := slices.Concat(op.down, op.repeated)
	all := slices.Concat(failed, o.omittedServers())
	for _, g := range op.groups {
		g.IsPartlyRead = len(all) > 0 && !op.hasAllServers(g, len(failed))
		if g.IsPartlyRead {
			unread.Servers = all
			unread.Sources = append(unread.Sources, o.unreadSources(g)...)
		}
	}
	if len(op.down) == 0 {
		return unread
	}
	unread.Groups = op.unreadGroups()
	if unread.IsZero() && (o.selectsAll() || len(unread.Groups) > 0 || op.absentSelection() != "") {
		unread.Servers = op.down
	}
	return unread
}

// unreadGroups returns the selected groups of the cluster for which no server was read.
func (op *opener) unreadGroups() (ids []fsm.GroupID) {
	for id, known := range op.options.Known {
		if len(known.sources()) > 0 && op.options.Selects(id) && op.find(id) == nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, fsm.GroupID.Compare)
	return ids
}

// omittedServers returns the configured servers that the flags do not name. A server can have several URLs, as through
// a port forward, so none counts as omitted if the flags name at least as many servers as the configuration.
func (o *Options) omittedServers() (omitted []UnreadServer) {
	if len(o.Servers) >= len(o.Configured) {
		return nil
	}
	for _, address := range o.Configured {
		if !slices.ContainsFunc(o.Servers, func(e fetch.Endpoint) bool { return e.URL == address }) {
			reason := hostOf(address) + " is in verify.prometheus, but was not named with --prometheus"
			omitted = append(omitted, UnreadServer{URL: config.ShowURL(address), Reason: reason, isOmitted: true})
		}
	}
	return omitted
}

// unreadSources returns the sources of g for which no server was read. The cluster knows a server without a name by
// its address, so such servers can only be counted.
func (o *Options) unreadSources(g *Group) (unread []UnreadSource) {
	known := o.Known[g.ID()]
	for _, name := range known.sources() {
		if !slices.ContainsFunc(g.Servers, func(s *Server) bool { return s.source == name }) {
			unread = append(unread, UnreadSource{Group: g.ID(), Name: name, IsSilent: slices.Contains(known.Silent, name)})
		}
	}
	for _, s := range g.Servers {
		if s.source == "" && len(unread) > 0 {
			unread = unread[1:] // those that are sending come first
		}
	}
	return unread
}

// hasAllSelected reports whether all servers of all selected groups are read, although failed servers did not respond.
func (op *opener) hasAllSelected(failed int) bool {
	lacksServer := func(g *Group) bool { return !op.hasAllServers(g, failed+len(op.repeated)) }
	return op.absentSelection() == "" && len(op.unreadGroups()) == 0 && !slices.ContainsFunc(op.groups, lacksServer)
}

// hasAllServers reports whether the servers that were not read must belong to other groups. For that, g needs the
// server of each source that the cluster knows in it, including the silent ones. failed is the number of URLs that were
// tried in vain.
//
// After `source forget`, the survivor of a pair looks like a complete group. So a single server is enough only if other
// groups have a source for each other server, and a silent one for each that has failed. A server that has failed may
// also be a forgotten replica.
func (op *opener) hasAllServers(g *Group, failed int) bool {
	o := op.options
	own := o.Known[g.ID()]
	if len(own.sources()) == 0 || len(o.unreadSources(g)) > 0 {
		return false
	}
	if len(g.Servers) > 1 {
		return true
	}
	sources, silent := 0, -len(own.Silent)
	for _, known := range o.Known {
		sources += len(known.sources())
		silent += len(known.Silent)
	}
	mayLackReplica := failed > 0 && own.HasForgottenReplica
	return !mayLackReplica && silent >= failed && sources >= max(len(o.Servers), len(o.Configured))
}
