package clusterinit

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// nextSteps tells the operator what to do with the files of `cluster init`. A release test runs the indented commands.
type nextSteps struct {
	out   io.Writer
	plan  *Plan
	proxy HAProxy

	full, witnesses []Node // the added and the moved nodes
	nodes           []Node // both
}

// PrintNextSteps lists the files that `cluster init` has written, and explains how to start the new nodes. For a new
// cluster it then shows how to connect Prometheus, and for an existing cluster what must be updated.
func PrintNextSteps(out io.Writer, plan *Plan, proxy HAProxy, updates []Update) {
	s := nextSteps{out: out, plan: plan, proxy: proxy}
	s.nodes = plan.Arrivals()
	s.full, s.witnesses = splitByRole(s.nodes)
	var written []string
	for _, n := range s.plan.Added {
		written = append(written, s.pathOf(n.Name)+"/")
	}
	if s.proxy.IsNew {
		written = append(written, s.pathOf(HAProxyFile))
	}
	if len(plan.Existing) == 0 {
		written = append(written, s.pathOf(PrometheusDir)+"/")
		updates = slices.DeleteFunc(slices.Clone(updates), func(u Update) bool { return u.failed == nil })
	}
	if len(written) > 0 {
		fmt.Fprintf(s.out, "Wrote %s. Keep this directory to add nodes later. Do not copy %s to any node.\n",
			humanize.List(written), s.pathOf("ca.key"))
	}
	s.printUpdates(updates)
	s.printMovedServers()
	for _, n := range s.witnesses {
		fmt.Fprintf(s.out, "%s is a witness. It never delivers, so it needs no credentials for the storage.\n", n.Name)
	}
	s.printOtherFiles()
	switch {
	case len(s.nodes) == 0:
	case s.isLocal():
		s.printLocalStart()
	default:
		s.printStart()
	}
	if len(s.plan.Existing) > 0 {
		s.printChanges()
		return
	}
	s.printHAProxy()
	fmt.Fprintf(s.out, "\nTo connect Prometheus without HAProxy, see %s\n", pathsPage)
}

// pathsPage explains the alternative to HAProxy: a remote_write entry for each node.
const pathsPage = "docs/clusters.md#one-remote_write-entry-for-each-node"

// isLocal reports whether the whole cluster runs on this machine. Either all nodes have loopback addresses or none has.
func (s nextSteps) isLocal() bool { return s.nodes[0].isLocal() }

// pathOf returns a path within the directory of `cluster init`, quoted for a shell if necessary.
func (s nextSteps) pathOf(parts ...string) string {
	return humanize.ShellWord(filepath.Join(append([]string{s.plan.Dir}, parts...)...))
}

// printOtherFiles lists the files that the template refers to, and that are not in the new folders.
func (s nextSteps) printOtherFiles() {
	if len(s.plan.notCopied) > 0 {
		fmt.Fprintln(s.out, "\nThese files were not copied. Install them on the nodes, with any files that they refer to:")
	}
	for _, path := range slices.Compact(slices.Sorted(slices.Values(s.plan.notCopied))) {
		fmt.Fprintf(s.out, "    %s\n", humanize.Printable(path))
	}
}

func (s nextSteps) printLocalStart() {
	fmt.Fprintln(s.out, "\nStart each node on this machine:")
	for _, n := range s.nodes {
		fmt.Fprintf(s.out, "  highlander run --config.file %s\n", s.pathOf(n.Name, NodeFile))
	}
	fmt.Fprintf(s.out, "\nSee the cluster:\n  highlander status --config.file %s\n", s.pathOf(s.nodes[0].Name, NodeFile))
}

// printStart prints the commands that copy the files of each new node to its machine, and start the node there.
func (s nextSteps) printStart() {
	fmt.Fprintln(s.out, "\nCopy the files to each machine:")
	for _, n := range s.nodes {
		files := s.pathOf(n.Name)
		if len(s.plan.Existing) == 0 && !n.isWitness {
			files += " " + s.pathOf(HAProxyFile) + " " + s.pathOf(PrometheusDir)
		}
		fmt.Fprintf(s.out, "  scp -r %s %s\n", files, humanize.ShellWord(net.JoinHostPort(n.Host(), "")))
	}
	fmt.Fprintln(s.out, "\nStart each node there, with the package installed:")
	for _, n := range s.nodes {
		fmt.Fprintf(s.out, "  sudo install -m 640 -g highlander -t /etc/highlander %s/* && "+
			"sudo systemctl enable --now highlander\n", n.Name)
	}
	first := s.nodes[0]
	fmt.Fprintf(s.out, "or without it, as a user who may write to %s:\n  highlander run --config.file %s/%s\n",
		packagedData, first.Name, NodeFile)
	if s.plan.IsSecure || s.plan.hasWebFile {
		fmt.Fprintln(s.out, "\nSee the cluster, on any node:\n  sudo highlander status")
		return
	}
	fmt.Fprintf(s.out, "\nSee the cluster:\n  highlander status --url http://%s\n", first.web)
}

// printHAProxy prints how to start the HAProxy that forwards a Prometheus server's writes to the nodes, and the
// remote_write entry that points to it.
func (s nextSteps) printHAProxy() {
	if s.isLocal() {
		fmt.Fprintf(s.out, "\nStart HAProxy in front of the nodes:\n  haproxy -f %s\n", s.pathOf(HAProxyFile))
	} else {
		files := HAProxyFile
		if s.plan.IsSecure {
			files += " " + PrometheusDir + "/" + WebCA
		}
		fmt.Fprintf(s.out, "\nStart HAProxy on the machine of each Prometheus server, with the packages highlander and haproxy:\n"+
			"  sudo install -D -m 644 -t %s %s && sudo systemctl enable --now highlander-haproxy\n"+
			"  sudo install -D -m 640 -g prometheus -t %s %s/*\n", haproxyDir, files, installedPrometheusDir, PrometheusDir)
	}
	fmt.Fprintf(s.out, "\nAdd this to each server's configuration; the second server of a pair has highlander_source=b:\n%s",
		s.plan.prometheusConfiguration(s.proxy.listen))
	if s.plan.hasWebFile {
		fmt.Fprintf(s.out, "\nHAProxy and Prometheus also need the TLS settings and logins of web.config_file: %s\n", manualSteps)
	}
}

// printUpdates lists the existing files that were changed, and explains the edits that are left to the operator.
func (s nextSteps) printUpdates(updates []Update) {
	var updated []string
	for _, u := range updates {
		if u.Content != nil {
			updated = append(updated, humanize.ShellWord(u.Path))
		}
	}
	slices.Sort(updated)
	if len(updated) > 0 {
		fmt.Fprintf(s.out, "Updated %s.\n", humanize.List(updated))
	}
	for _, r := range s.plan.Removed {
		fmt.Fprintf(s.out, "Renamed %s/ to %s/. This does not remove the node from the running cluster.\n",
			humanize.ShellWord(r.From), humanize.ShellWord(r.To))
	}
	for _, u := range updates {
		if u.failed != nil {
			fmt.Fprintf(s.out, "\n%s was NOT changed: %s\n%s", humanize.ShellWord(u.Path), humanize.Printable(u.failed.Error()), u.byHand)
		} else if u.Content == nil {
			fmt.Fprintf(s.out, "\n%s was NOT changed, because it has edits that this command cannot follow.\n%s",
				humanize.ShellWord(u.Path), u.byHand)
		}
	}
	if len(s.plan.Added) > 0 && len(s.plan.Existing) > 1 {
		fmt.Fprintf(s.out, "The new files also list %s. If one of these has left the cluster, run this command with --remove NAME.\n",
			humanize.List(namesOf(s.plan.Existing)))
	}
	nodes := slices.Concat(s.plan.Existing, s.plan.Added)
	for _, address := range s.plan.addresses() {
		if !slices.ContainsFunc(nodes, func(n Node) bool { return n.address == address }) {
			fmt.Fprintf(s.out, "cluster.join also lists %s, which has no folder here. If that node is gone, delete it from each file.\n",
				humanize.Printable(address))
		}
	}
}

// printMovedServers prints verify.prometheus if it names the old machine of a moved node. The files are not edited,
// because the Prometheus server may have stayed there.
func (s nextSteps) printMovedServers() {
	files := map[string][]string{} // by the new value of the key
	for _, n := range s.plan.Existing {
		servers := s.plan.moveServers(s.plan.servers[n.Name])
		if slices.Equal(servers, s.plan.servers[n.Name]) {
			continue
		}
		entries := make([]string, len(servers))
		for i, server := range servers {
			entries[i] = strconv.Quote(config.RedactURL(server.URL))
			if server.HTTPConfig != "" {
				entries[i] = fmt.Sprintf("{url: %s, http_config: %q}", entries[i], server.HTTPConfig)
			}
		}
		value := strings.Join(entries, ", ")
		file := humanize.ShellWord(cmp.Or(s.plan.Base, filepath.Join(s.plan.Dir, n.Name, NodeFile)))
		files[value] = slices.Compact(append(files[value], file))
	}
	for _, value := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(s.out, "\nverify.prometheus still has the old address. If that Prometheus server has moved too, "+
			"set this key in %s:\n    verify.prometheus: [%s]\n", humanize.List(files[value]), value)
	}
}

// printChanges prints what the operator of a running cluster must do with the updated files.
func (s nextSteps) printChanges() {
	fmt.Fprintln(s.out, "\nInstall the updated files on each running node, and reload it:\n  sudo highlander config reload")
	if s.plan.ChangesNodes() {
		fmt.Fprintf(s.out, "\nOn each Prometheus machine, install %s and the scrape targets in %s, and run:\n"+
			"  sudo systemctl reload highlander-haproxy\n", s.pathOf(HAProxyFile), s.pathOf(PrometheusDir, targetsFile))
	}
	if len(s.full) > 0 {
		fmt.Fprintf(s.out, "\nIf your servers have paths instead of HAProxy, update them: %s\n", pathsPage)
	}
}
