package replicas

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Unread lists what a run should have read, but has not. It is part of the JSON reports.
type Unread struct {
	Servers []UnreadServer `json:"servers"`
	// Groups lists the groups for which no server was read. It is set only if a server is down.
	Groups []fsm.GroupID `json:"groups,omitempty"`
}

// UnreadServer is a server that is down, or that --prometheus has omitted.
type UnreadServer struct {
	URL    string `json:"url"`
	Reason string `json:"reason"` // such as "b:9090 was unreachable"; it contains no secret
}

// IsZero reports whether the run has read every server that it needs. Otherwise the run is partial.
func (u Unread) IsZero() bool { return len(u.Servers) == 0 }

// Summary returns a short text for the status. u must not be zero.
func (u Unread) Summary() string {
	if others := len(u.Servers) - 1; others > 0 {
		return fmt.Sprintf("%s, and %s could not be read", u.Servers[0].Reason, humanize.Count(others, "other server"))
	}
	return u.Servers[0].Reason
}

// markPartlyRead sets IsPartlyRead in the groups that may lack a server, and returns what was not read. Servers that
// were omitted, or are down while one group is wanted, count only if they may belong to a group that is compared.
func (op *opener) markPartlyRead(down []UnreadServer) Unread {
	o := op.options
	omitted := o.omittedServers()
	isAnyPartlyRead := false
	for _, g := range op.groups {
		g.IsPartlyRead = len(down)+len(omitted) > 0 && !op.hasAllServers(g)
		isAnyPartlyRead = isAnyPartlyRead || g.IsPartlyRead
	}
	var unread Unread
	if isAnyPartlyRead {
		unread.Servers = slices.Concat(down, omitted)
	}
	if o.Group != nil || len(down) == 0 {
		return unread
	}
	if !isAnyPartlyRead {
		unread.Servers = down
	}
	for id, size := range o.GroupSizes {
		if size > 0 && !slices.ContainsFunc(op.groups, func(g *Group) bool { return g.ID() == id }) {
			unread.Groups = append(unread.Groups, id)
		}
	}
	slices.SortFunc(unread.Groups, fsm.GroupID.Compare)
	return unread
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
			omitted = append(omitted, UnreadServer{URL: config.ShowURL(address), Reason: reason})
		}
	}
	return omitted
}

// hasAllServers reports whether the servers that were not read must belong to other groups. For that, g needs a server
// for each source that the cluster knows in it, including the silent ones.
//
// After `source forget`, the survivor of a pair looks like a complete group. So a single server is enough only if the
// cluster knows a source for every server that is named or configured.
func (op *opener) hasAllServers(g *Group) bool {
	o := op.options
	if size := o.GroupSizes[g.ID()]; size == 0 || len(g.Servers) < size {
		return false
	}
	sources := 0
	for _, size := range o.GroupSizes {
		sources += size
	}
	return len(g.Servers) > 1 || sources >= max(len(o.Servers), len(o.Configured))
}
