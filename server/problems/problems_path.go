package problems

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

// findPathSilent finds paths that send nothing, although their server sends and their node is up or was removed. While
// all writes are rejected, it reports nothing, because nobody knows which paths are silent.
func findPathSilent(l *Observation, report func(api.Problem)) {
	if l.Rejection != nil {
		return
	}
	for i := range l.Groups {
		g := &l.Groups[i]
		for k := range g.Sources {
			server := &g.Sources[k]
			if silent := l.silentPaths(server); len(silent) > 0 {
				report(l.describeSilentPaths(g.ID(), server, silent))
			}
		}
	}
}

// silentPaths returns the paths through which a server has sent nothing for too long while it kept sending through
// others. It returns none if the whole server is silent, which is a different problem.
func (l *Observation) silentPaths(server *api.SourceStatus) (names []string) {
	if server.IsSilent(l.Now) {
		return nil
	}
	for _, path := range server.Paths {
		// Count only the time during which the server was sending through other paths and could have reached this
		// path's node.
		s := path.AsSource(server)
		s.LastRequestAt = slices.MaxFunc([]time.Time{s.LastRequestAt, server.FirstRequestAt, l.nodeUpSince(path.Name)}, time.Time.Compare)
		if path.Name != "" && s.IsSilent(server.LastRequestAt) {
			names = append(names, path.Name)
		}
	}
	return names
}

// nodeUpSince returns the time since which the node of a path has been reachable, or the current time if it is
// unreachable. A path that is not named after a node may lead to any node, so the latest time of all nodes applies.
func (l *Observation) nodeUpSince(path string) (since time.Time) {
	isOfNode := l.isNode(path)
	for i := range l.Members {
		name := l.Members[i].Name
		if at := cmp.Or(l.ReachableSince[name], l.Now); at.After(since) && (name == path || !isOfNode) {
			since = at
		}
	}
	return since
}

// isNode reports whether name is the name of a node of the cluster. Paths are usually named after their nodes.
func (l *Observation) isNode(name string) bool {
	return slices.ContainsFunc(l.Members, func(m cluster.NodeStatus) bool { return m.Name == name })
}

// describeSilentPaths returns the problem for a server's silent paths. If some lead to running nodes, it names only
// those, because they are faults. The other paths may just be leftovers.
func (l *Observation) describeSilentPaths(group fsm.GroupID, server *api.SourceStatus, paths []string) api.Problem {
	toNodes := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !l.isNode(path) })
	fact := "although all nodes are up"
	action := "Look for errors of that remote_write entry in the log of Prometheus " + humanize.Name(server.Name) + "."
	switch {
	case len(toNodes) > 0:
		paths = toNodes
		fact = "although highlander is running there"
	case slices.ContainsFunc(server.Paths, func(p api.PathStatus) bool { return l.isNode(p.Name) }):
		fact = "and the cluster has no such node"
		action = "If that node was removed, remove its remote_write entry from one server at a time, each while it is the standby: " +
			"the reload stops its scrapes or alerts for up to two minutes."
	}
	return api.Problem{
		Subject: SubjectOf(group, server.Name),
		Text: fmt.Sprintf("Source %s of %s sends nothing via %s, %s",
			humanize.Name(server.Name), GroupText(group), humanize.Names(paths), fact),
		Action: action + " If the entry is permanently gone: " + sourceCommand("forget --path "+humanize.ShellWord(paths[0]), group, server.Name),
	}
}

// doubleSendingAdvice returns the action for scrapes that arrive several times under one source name. Either several
// servers share the name, or one server has a remote_write entry for each node without path names. The requests of such
// entries are identical and are stored once, until the entries get out of step, as after a node was down. In a cluster,
// the advice lists the URL with a path name for each node.
func (l *Observation) doubleSendingAdvice(group fsm.GroupID, source string) string {
	const ofServers = "If they are different servers, they need different names. " + namingAdvice
	if len(l.Members) < 2 {
		return "If a server has several remote_write entries for this node, keep only one. " + ofServers
	}
	var entries []string
	for i := range l.Members {
		entries = append(entries, "`"+l.pathURL(&l.Members[i], group.Name, source)+"`")
	}
	slices.Sort(entries)
	return "If a server has a remote_write entry for each node, give each entry a unique path name, " +
		"and keep its address: " +
		strings.Join(entries, ", ") + ". Upgrade all nodes first, and give every entry the same write_relabel_configs. " + ofServers
}

// pathURL returns the URL of a server's entry for a node. It assumes that all nodes use the same web port as this node.
func (l *Observation) pathURL(node *cluster.NodeStatus, group, source string) string {
	host, _, _ := net.SplitHostPort(node.Address)
	_, port, _ := net.SplitHostPort(l.Config.Web.ListenAddress)
	return fmt.Sprintf("http://%s/api/v1/write?highlander_group=%s&highlander_source=%s&highlander_path=%s",
		net.JoinHostPort(cmp.Or(host, node.Name), port), url.QueryEscape(group), url.QueryEscape(source), url.QueryEscape(node.Name))
}

// findPathsDiffer finds servers whose stored samples would change with the path in use. Only one path of a server is
// stored at a time, so all must carry the same samples. The odd paths are those to correct: they have different
// relabelling rules, or another server sends through them.
func findPathsDiffer(l *Observation, report func(api.Problem)) {
	for _, d := range l.PathDifferences {
		var odd, counts []string
		for _, path := range slices.Sorted(maps.Keys(d.Samples)) {
			name := humanize.Name(cmp.Or(path, "no path"))
			counts = append(counts, fmt.Sprintf("%s via %s", humanize.Number(d.Samples[path]), name))
			if slices.Contains(d.Odd, path) {
				odd = append(odd, name)
			}
		}
		via := humanize.List(odd)
		entries := "remote_write " + humanize.VerbForm(len(odd), "entry", "entries") + " for " + via
		p := api.Problem{
			Subject: SubjectOf(d.Group, d.Source),
			Text: fmt.Sprintf("Source %s of %s sends different samples via %s than via its other paths, so the stored series change "+
				"when a node fails", humanize.Name(d.Source), GroupText(d.Group), via),
			Detail: "samples of the same period: " + strings.Join(counts, ", "),
			Action: fmt.Sprintf("Compare the %s of Prometheus %s with its other entries: all need the same write_relabel_configs.",
				entries, humanize.Name(d.Source)),
		}
		if d.HasOtherServer {
			p.Text = fmt.Sprintf("Another server sends as source %s of %s via %s. Its samples are stored too whenever such a path "+
				"is in use", humanize.Name(d.Source), GroupText(d.Group), via)
			p.Action = fmt.Sprintf("Correct highlander_source in the other server's %s.", entries)
		}
		p.Action += queueWarning
		report(p)
	}
}
