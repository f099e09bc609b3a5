package clusterplan

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/highlander-io/highlander/cmd/internal/text"
)

// nextSteps tells the operator what to do with the files of `cluster init`. A release test runs the indented commands.
type nextSteps struct {
	out   io.Writer
	plan  *Plan
	proxy HAProxy

	full, witnesses []Node // the added nodes
}

// PrintNextSteps lists the files that `cluster init` has written, and explains how to start the new nodes. For a new
// cluster it then shows two ways to connect Prometheus, and for an existing cluster what must be updated.
func PrintNextSteps(out io.Writer, plan *Plan, proxy HAProxy) {
	s := nextSteps{out: out, plan: plan, proxy: proxy}
	s.full, s.witnesses = splitByRole(plan.Added)
	var written []string
	for _, n := range s.plan.Added {
		written = append(written, s.pathOf(n.Name)+"/")
	}
	if s.proxy.IsNew {
		written = append(written, s.pathOf(HAProxyFile))
	}
	fmt.Fprintf(s.out, "Wrote %s. Keep this directory to add nodes later. Do not copy %s to any node.\n",
		text.List(written), s.pathOf("ca.key"))
	for _, n := range s.witnesses {
		fmt.Fprintf(s.out, "%s is a witness. It never delivers, so it needs no credentials for the storage.\n", n.Name)
	}
	s.printOtherFiles()
	if s.isLocal() {
		s.printLocalStart()
	} else {
		s.printStart()
	}
	if len(s.plan.Existing) > 0 {
		s.printChanges()
		return
	}
	s.printHAProxy()
	s.printPaths()
}

// isLocal reports whether the whole cluster runs on this machine. Either all nodes have loopback addresses or none has.
func (s nextSteps) isLocal() bool { return s.plan.Added[0].isLocal() }

// pathOf returns a path within the directory of `cluster init`, quoted for a shell if necessary.
func (s nextSteps) pathOf(parts ...string) string {
	return text.ShellWord(filepath.Join(append([]string{s.plan.Dir}, parts...)...))
}

// printOtherFiles lists the files that a copied configuration refers to, and that `cluster init` does not write.
func (s nextSteps) printOtherFiles() {
	var lines []string
	for key, path := range s.plan.files {
		isForDelivery := strings.HasPrefix(key, "remote_write") || strings.HasPrefix(key, "verify.")
		if !strings.HasPrefix(key, "cluster.tls.") && (len(s.full) > 0 || !isForDelivery) {
			lines = append(lines, fmt.Sprintf("    %s (%s)\n", text.Printable(path), key))
		}
	}
	if len(lines) == 0 {
		return
	}
	slices.Sort(lines)
	fmt.Fprintf(s.out, "\nEach new node also needs these files, and any files that they refer to. Copy them from %s.\n"+
		"Relative paths start at the node's %s:\n%s", s.plan.model.Name, NodeFile, strings.Join(lines, ""))
}

func (s nextSteps) printLocalStart() {
	fmt.Fprintln(s.out, "\nStart each node on this machine:")
	for _, n := range s.plan.Added {
		fmt.Fprintf(s.out, "  highlander run --config.file %s\n", s.pathOf(n.Name, NodeFile))
	}
	fmt.Fprintf(s.out, "\nSee the cluster:\n  highlander status --config.file %s\n", s.pathOf(s.plan.Added[0].Name, NodeFile))
}

// printStart prints the commands that copy the files of each new node to its machine, and start the node there.
func (s nextSteps) printStart() {
	fmt.Fprintln(s.out, "\nCopy the files to each machine:")
	for _, n := range s.plan.Added {
		files := s.pathOf(n.Name)
		if len(s.plan.Existing) == 0 && !n.isWitness {
			files += " " + s.pathOf(HAProxyFile)
		}
		fmt.Fprintf(s.out, "  scp -r %s %s\n", files, text.ShellWord(net.JoinHostPort(n.Host(), "")))
	}
	fmt.Fprintln(s.out, "\nStart each node there, with the package installed:")
	for _, n := range s.plan.Added {
		fmt.Fprintf(s.out, "  sudo install -m 640 -g highlander -t /etc/highlander %s/* && "+
			"sudo systemctl enable --now highlander\n", n.Name)
	}
	first := s.plan.Added[0]
	fmt.Fprintf(s.out, "or without it, as a user who may write to %s:\n  highlander run --config.file %s/%s\n",
		packagedData, first.Name, NodeFile)
	fmt.Fprintf(s.out, "\nSee the cluster:\n  highlander status --url http://%s\n", first.web)
}

// printHAProxy prints how to start the HAProxy that forwards a Prometheus server's writes to the nodes, and the
// remote_write entry that points to it.
func (s nextSteps) printHAProxy() {
	if s.isLocal() {
		fmt.Fprintf(s.out, "\nStart HAProxy in front of the nodes:\n  haproxy -f %s\n", s.pathOf(HAProxyFile))
	} else {
		fmt.Fprintf(s.out, "\nStart HAProxy on the machine of each Prometheus server. It needs %s, and the packages highlander and haproxy:\n"+
			"  sudo install -D -m 644 -t %s %[1]s && sudo systemctl enable --now highlander-haproxy\n", HAProxyFile, haproxyDir)
	}
	fmt.Fprintf(s.out, "\nAdd this to each server's configuration; the second server of a pair has highlander_source=b:\n"+
		"  remote_write:\n    - url: %s\n", writeURL(s.proxy.listen, "prod", "a"))
}

// printPaths prints the alternative to HAProxy: a remote_write entry for each node. highlander_path tells the entries
// of one server apart, so a single node needs none.
func (s nextSteps) printPaths() {
	target := "node"
	if len(s.witnesses) > 0 {
		target = "full node"
	}
	fmt.Fprintf(s.out, "\nOr, without HAProxy, let each server write to every %s. See docs/clusters.md for the cost.\n"+
		"  remote_write:\n", target)
	for _, n := range s.full {
		path := "&highlander_path=" + n.Name
		if len(s.plan.Added) == 1 {
			path = ""
		}
		fmt.Fprintf(s.out, "    - url: %s%s\n", writeURL(n.web, "prod", "a"), path)
	}
}

// printChanges prints what the operator of a running cluster must change for the added nodes.
func (s nextSteps) printChanges() {
	var join []string
	for _, address := range s.plan.addresses() {
		join = append(join, strconv.Quote(address))
	}
	fmt.Fprintf(s.out, "\nNew nodes join automatically. Then set cluster.join on the other nodes, and reload them:\n"+
		"  join: [%s]\n", strings.Join(join, ", "))
	fmt.Fprintln(s.out, "That list comes from the folders here. Check it against `highlander cluster status`, and delete removed nodes\n"+
		"from it, also in the new files.")
	s.printServerLines("all three backends", s.full)
	s.printServerLines(`only the backend "nodes"`, s.witnesses)
	if s.proxy.allowsDNSLines && !s.proxy.hasResolvers && slices.ContainsFunc(s.plan.Added, Node.hasDNSName) {
		fmt.Fprintln(s.out, "Add this section at the end of that file, unless it already has one:")
		for line := range strings.Lines(resolversSection) {
			fmt.Fprint(s.out, "    ", line)
		}
	}
	fmt.Fprintln(s.out, "Then reload it:\n  sudo systemctl reload highlander-haproxy")
	if len(s.full) == 0 {
		return
	}
	fmt.Fprintln(s.out, "\nIf your servers have paths, add this to each, with its own group, source and write_relabel_configs:")
	for _, n := range s.full {
		fmt.Fprintf(s.out, "    - url: %s&highlander_path=%s\n", writeURL(n.web, "GROUP", "SOURCE"), n.Name)
	}
}

// printServerLines prints the lines that the nodes need in some backends of an existing HAProxy configuration.
func (s nextSteps) printServerLines(backends string, nodes []Node) {
	if len(nodes) == 0 {
		return
	}
	fmt.Fprintf(s.out, "\nIf your servers write through HAProxy, add this to %s in %s/%s\n"+
		"on their machines, and delete the lines of removed nodes:\n", backends, haproxyDir, HAProxyFile)
	for _, n := range nodes {
		fmt.Fprintf(s.out, "    %s\n", strings.Join(n.haproxyServers(s.proxy.allowsDNSLines), "\n    "))
	}
}

// writeURL returns the remote_write URL for one Prometheus server (source) of an HA pair (group).
func writeURL(address, group, source string) string {
	return fmt.Sprintf("http://%s/api/v1/write?highlander_group=%s&highlander_source=%s", address, group, source)
}
