package clusterinit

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
	// HAProxyFile is the name of the HAProxy configuration in the directory of a Plan.
	HAProxyFile = "haproxy.cfg"
	// haproxyDir is the directory from which highlander-haproxy.service reads HAProxyFile.
	haproxyDir         = "/etc/highlander-haproxy"
	defaultHAProxyPort = 6747
	// dnsOptions ask for IPv4, because HAProxy prefers IPv6 even on a machine without an IPv6 route.
	dnsOptions = "resolvers dns init-addr none resolve-prefer ipv4 resolve-opts allow-dup-ip"
)

// haproxyTemplate has the same rules as scripts/haproxy.cfg.
//
//go:embed haproxy.cfg.tmpl
var haproxyTemplate string

// resolversComment explains resolversSection in the file.
const resolversComment = `# HAProxy looks up the host of a plain "server" line only when it starts.
# So a node with a DNS name has a second line in each backend, NODE:dns, which takes over if that lookup fails or the
# address changes. The first line is still needed, because these resolvers use neither the hosts file nor search domains.
#
# With this section, HAProxy may refuse to start if /etc/resolv.conf is missing, or if a nameserver has no route.
# In that case, delete the section and the NODE:dns lines.
`

// resolversSection is written only for nodes with DNS names, because even unused it can keep HAProxy from starting.
const resolversSection = `resolvers dns
	parse-resolv-conf
	# HAProxy ignores the TTL, and by default looks up each name every second.
	timeout resolve 30s
	# A node keeps its last address while DNS is down.
	hold timeout 20d
	hold refused 20d
	hold other 20d
	hold nx 20d
`

// HAProxy is the configuration of the proxy that runs beside each Prometheus server.
type HAProxy struct {
	Path    string
	Content []byte
	IsNew   bool // otherwise PrepareUpdates edits the existing file

	existing     string // the content of that file
	listen       string // the address to which the server writes
	hasResolvers bool   // the existing file has that section
}

// PrepareHAProxy prepares the HAProxy configuration for all nodes of the plan, without writing it. For a new
// cluster, an existing file with other content is an error.
func PrepareHAProxy(plan *Plan) (HAProxy, error) {
	nodes := slices.Concat(plan.Existing, plan.Added)
	port := findUnusedPort(nodes, defaultHAProxyPort)
	proxy := HAProxy{listen: loopbackAddress(port), Path: filepath.Join(plan.Dir, HAProxyFile)}
	full, witnesses := splitByRole(nodes)
	witnessLines := ""
	if len(witnesses) > 0 {
		witnessLines = "\t# A witness never leads, so it is only in this backend.\n" + serverLines(witnesses)
	}
	resolvers := ""
	if slices.ContainsFunc(nodes, Node.hasDNSName) {
		resolvers = resolversComment + resolversSection + "\n"
	}
	proxy.Content = []byte(strings.NewReplacer(
		"{{resolvers}}\n", resolvers, "{{witnesses}}\n", witnessLines,
		"{{listen}}", proxy.listen, "{{stats}}", loopbackAddress(findUnusedPort(nodes, port+1)), "{{servers}}\n", serverLines(full),
	).Replace(haproxyTemplate))

	existing, err := os.ReadFile(proxy.Path)
	proxy.existing = string(existing)
	proxy.IsNew = errors.Is(err, fs.ErrNotExist)
	proxy.hasResolvers = bytes.Contains(existing, []byte("\nresolvers dns"))
	switch {
	case proxy.IsNew:
	case err != nil:
		return proxy, err
	case len(plan.Existing) == 0 && !bytes.Equal(existing, proxy.Content):
		return proxy, errors.New(proxy.Path + " exists, and is not for these nodes; move it away, or use --dir; nothing was changed")
	}
	return proxy, nil
}

func serverLines(nodes []Node) string {
	var lines strings.Builder
	for _, n := range nodes {
		for _, line := range n.haproxyServers() {
			lines.WriteString("\t" + line + "\n")
		}
	}
	return lines.String()
}

// haproxyServers returns the node's lines in a backend of the HAProxy configuration. They point to the node's web port.
// resolversComment explains why a host name needs two.
func (n Node) haproxyServers() []string {
	lines := []string{"server " + n.Name + " " + n.web}
	if n.hasDNSName() {
		lines = append(lines, "server "+n.Name+":dns "+n.web+" "+dnsOptions)
	}
	return lines
}

func (n Node) hasDNSName() bool {
	host, _, _ := net.SplitHostPort(n.web)
	return net.ParseIP(host) == nil && !n.isLocal()
}

// findUnusedPort returns the lowest port, starting at port, that no node uses. HAProxy may share a machine with any
// node.
func findUnusedPort(nodes []Node, port int) int {
	isUsedBy := func(n Node) bool {
		suffix := ":" + strconv.Itoa(port)
		return strings.HasSuffix(n.address, suffix) || strings.HasSuffix(n.web, suffix)
	}
	for slices.ContainsFunc(nodes, isUsedBy) {
		port++
	}
	return port
}

func loopbackAddress(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
