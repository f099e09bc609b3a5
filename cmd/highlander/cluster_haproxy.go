package main

import (
	"bytes"
	_ "embed"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	haproxyFile = "haproxy.cfg"
	// haproxyDir is the directory from which highlander-haproxy.service reads haproxyFile.
	haproxyDir         = "/etc/highlander-haproxy"
	defaultHAProxyPort = 6747
)

// haproxyTemplate has the same rules as scripts/haproxy.cfg.
//
//go:embed haproxy.cfg.tmpl
var haproxyTemplate string

// haproxyPlan is the HAProxy that runs beside each Prometheus server.
type haproxyPlan struct {
	listen string // the address to which the server writes
	file   newFile
	isNew  bool // an existing file stays as it is, because the operator may have edited it
}

// planHAProxy prepares the HAProxy configuration for all nodes of the plan, without writing it. An existing file is
// kept, because the operator may have edited it. For a new cluster, an existing file with other content is an error.
func planHAProxy(plan *clusterPlan) (haproxyPlan, error) {
	nodes := slices.Concat(plan.existing, plan.added)
	port := findUnusedPort(nodes, defaultHAProxyPort)
	proxy := haproxyPlan{listen: loopbackAddress(port), file: newFile{path: filepath.Join(plan.dir, haproxyFile)}}
	var servers strings.Builder
	for _, n := range nodes {
		servers.WriteString("\t" + n.haproxyServer() + "\n")
	}
	proxy.file.content = []byte(strings.NewReplacer(
		"{{listen}}", proxy.listen, "{{stats}}", loopbackAddress(findUnusedPort(nodes, port+1)), "{{servers}}\n", servers.String(),
	).Replace(haproxyTemplate))

	existing, err := os.ReadFile(proxy.file.path)
	proxy.isNew = errors.Is(err, fs.ErrNotExist)
	switch {
	case proxy.isNew:
	case err != nil:
		return proxy, err
	case len(plan.existing) == 0 && !bytes.Equal(existing, proxy.file.content):
		return proxy, errors.New(proxy.file.path + " exists, and is not for these nodes; move it away, or use --dir; nothing was changed")
	}
	return proxy, nil
}

// haproxyServer returns the node's line in a backend of the HAProxy configuration. It points to the node's web port.
func (n plannedNode) haproxyServer() string { return "server " + n.name + " " + n.web }

// findUnusedPort returns the lowest port, starting at port, that no node uses. HAProxy may share a machine with any
// node.
func findUnusedPort(nodes []plannedNode, port int) int {
	isUsedBy := func(n plannedNode) bool {
		suffix := ":" + strconv.Itoa(port)
		return strings.HasSuffix(n.address, suffix) || strings.HasSuffix(n.web, suffix)
	}
	for slices.ContainsFunc(nodes, isUsedBy) {
		port++
	}
	return port
}

func loopbackAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
