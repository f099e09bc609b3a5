package clusterinit

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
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
	tlsLine := "#default-server ssl verify required ca-file " + haproxyDir + "/" + WebCA
	if plan.IsSecure {
		tlsLine = "default-server ssl verify required ca-file " + plan.installedPath(haproxyDir, WebCA)
	}
	proxy.Content = []byte(strings.NewReplacer("{{tls}}", tlsLine+" verifyhost "+WebName,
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
	return net.ParseIP(n.WebHost()) == nil && !n.isLocal()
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

// forwardingBackend is the only one of backends that has witnesses.
const forwardingBackend = "nodes"

var (
	backends = []string{"leader", "last_leader", forwardingBackend}

	sectionLine = regexp.MustCompile(`^\s*(global|defaults|frontend|backend|listen|resolvers|peers|ring)\b\s*([^\s#]*)`)
	// serverLine matches indentation, node name, the suffix of a DNS line, address, options and comment.
	serverLine = regexp.MustCompile(`^(\s*)server\s+([^\s:]+)(:dns)?\s+([^\s#]+)([^#\r\n]*)(#[^\r\n]*)?`)
)

// section is a part of an HAProxy file, as lines with their line ends.
type section struct {
	backend string // empty for other kinds of section
	lines   []string
}

func splitSections(file string) []section {
	sections := []section{{}}
	for line := range strings.Lines(file) {
		if m := sectionLine.FindStringSubmatch(line); m != nil && m[1] == "backend" {
			sections = append(sections, section{backend: m[2]})
		} else if m != nil {
			sections = append(sections, section{})
		}
		last := &sections[len(sections)-1]
		last.lines = append(last.lines, line)
	}
	return sections
}

// editHAProxy returns the existing file with the server lines of added, moved and removed nodes changed. It reports
// false if the operator has edited the file so that the right change is not certain.
func (p *Plan) editHAProxy(proxy HAProxy) (string, bool) {
	end := lineEnd(proxy.existing)
	var edited strings.Builder
	found := 0
	for _, s := range splitSections(strings.TrimSuffix(proxy.existing, end) + end) {
		isOwn := slices.Contains(backends, s.backend)
		if slices.ContainsFunc(s.lines, func(line string) bool { return p.needsOperator(line, isOwn) }) {
			return "", false
		}
		if isOwn {
			found++
			if !p.editBackend(&s, end) {
				return "", false
			}
		}
		edited.WriteString(strings.Join(s.lines, ""))
	}
	if p.needsResolvers(proxy) {
		edited.WriteString(strings.ReplaceAll("\n"+resolversComment+resolversSection, "\n", end))
	}
	return edited.String(), found == len(backends)
}

// needsOperator reports whether a line refers to nodes in a way that `cluster init` does not write.
func (p *Plan) needsOperator(line string, isOwnBackend bool) bool {
	code, _, _ := strings.Cut(line, "#")
	words := strings.Fields(strings.ReplaceAll(code, "/", " "))
	m := serverLine.FindStringSubmatch(line)
	if m == nil || !isOwnBackend {
		isNamed := func(n Node) bool { return slices.Contains(words, n.web) }
		isReferredTo := func(r Removal) bool {
			return isNamed(r.Node) || slices.Contains(words, r.Name) && strings.Contains(code, "server")
		}
		isOldAddress := func(m move) bool { return isNamed(m.from) }
		isConditional := isOwnBackend && strings.HasPrefix(strings.TrimSpace(code), ".if")
		return isConditional || slices.ContainsFunc(p.Existing, isNamed) ||
			slices.ContainsFunc(p.Removed, isReferredTo) || slices.ContainsFunc(p.moved, isOldAddress)
	}
	name, address, options := m[2], m[4], strings.TrimSpace(m[5])
	if len(p.Added) > 0 && options != "" && options != dnsOptions { // a new line may need these options too
		return true
	}
	moved, _ := p.moveOf(name)
	isElsewhere := func(n Node) bool { return n.Name == name && address != n.web && address != moved.from.web }
	isRenamed := func(n Node) bool { return n.Name != name && address == n.web }
	return slices.ContainsFunc(p.Existing, isElsewhere) || slices.ContainsFunc(p.Existing, isRenamed) ||
		slices.ContainsFunc(p.moved, func(m move) bool { return isRenamed(m.from) }) ||
		slices.ContainsFunc(p.Removed, func(r Removal) bool { return isRenamed(r.Node) })
}

// editBackend changes the server lines of one backend. It reports false if a new line has no certain place or form.
func (p *Plan) editBackend(s *section, end string) bool {
	for _, n := range p.Arrivals() {
		if n.isWitness && s.backend != forwardingBackend {
			s.deleteServer(n.Name, end)
			continue
		}
		if !n.hasDNSName() {
			s.deleteLine(n.Name+":dns", end)
		}
		after := p.lastServerBefore(s, n)
		for _, line := range n.haproxyServers() {
			if i := s.indexOf(strings.Fields(line)[1]); i >= 0 {
				at := serverLine.FindStringSubmatchIndex(s.lines[i])
				s.lines[i] = s.lines[i][:at[8]] + n.web + s.lines[i][at[9]:]
				after = i
				continue
			}
			if after < 0 {
				return false
			}
			m := serverLine.FindStringSubmatch(s.lines[after])
			if options := strings.TrimSpace(m[5]); options != "" && options != dnsOptions {
				return false
			}
			after++
			s.lines = slices.Insert(s.lines, after, m[1]+line+end)
		}
	}
	for _, r := range p.Removed {
		s.deleteServer(r.Name, end)
	}
	return true
}

// Arrivals returns the nodes that are new at their address.
func (p *Plan) Arrivals() []Node {
	nodes := slices.Clone(p.Added)
	for _, m := range p.moved {
		nodes = append(nodes, m.to)
	}
	return nodes
}

// lastServerBefore returns the index of the server line that a new line of n follows, or -1. Witnesses come last.
func (p *Plan) lastServerBefore(s *section, n Node) int {
	_, witnesses := splitByRole(slices.Concat(p.Existing, p.Added))
	for i, line := range slices.Backward(s.lines) {
		if m := serverLine.FindStringSubmatch(line); m != nil && (n.isWitness || !slices.Contains(namesOf(witnesses), m[2])) {
			return i
		}
	}
	return -1
}

func (s *section) indexOf(server string) int {
	return slices.IndexFunc(s.lines, func(line string) bool {
		m := serverLine.FindStringSubmatch(line)
		return m != nil && m[2]+m[3] == server
	})
}

func (s *section) deleteServer(node, end string) {
	s.deleteLine(node, end)
	s.deleteLine(node+":dns", end)
}

// deleteLine deletes the line of a server, if there is one. A comment on that line stays.
func (s *section) deleteLine(server, end string) {
	i := s.indexOf(server)
	if i < 0 {
		return
	}
	if m := serverLine.FindStringSubmatch(s.lines[i]); m[6] != "" {
		s.lines[i] = m[1] + m[6] + end
		return
	}
	s.lines = slices.Delete(s.lines, i, i+1)
}

func (p *Plan) needsResolvers(proxy HAProxy) bool {
	return !proxy.hasResolvers && slices.ContainsFunc(p.Arrivals(), Node.hasDNSName)
}

// describeHAProxyEdits returns the instructions for a file that editHAProxy cannot change.
func (p *Plan) describeHAProxyEdits(proxy HAProxy) string {
	var steps strings.Builder
	for _, r := range p.Removed {
		fmt.Fprintf(&steps, "Delete the lines of %s (%s).\n", r.Name, r.web)
	}
	for _, n := range p.Arrivals() {
		where := "all three backends"
		if n.isWitness {
			where = `only the backend "nodes"`
		}
		fmt.Fprintf(&steps, "Put this into %s, in place of any older lines of %s:\n    %s\n",
			where, n.Name, strings.Join(n.haproxyServers(), "\n    "))
	}
	if p.needsResolvers(proxy) {
		steps.WriteString("Add this section at the end:\n")
		for line := range strings.Lines(resolversSection) {
			steps.WriteString("    " + line)
		}
	}
	return steps.String()
}
