// Package clusterinit works out the configuration files of `cluster init`. It reads the folders of existing nodes, but
// writes no files.
package clusterinit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// NodeFile is the name of the configuration file in the folder of a node.
const NodeFile = "highlander.yml"

const (
	defaultClusterPort = "6746"
	defaultWebPort     = 6745
	// packagedData is the data directory that the systemd unit uses.
	packagedData = "/var/lib/highlander"
)

// Plan describes the nodes that already have a folder in Dir, and the nodes that `cluster init` adds.
type Plan struct {
	Dir             string
	Existing, Added []Node
	Removed         []Removal
	moved           []move   // Existing has their new addresses
	joined          []string // the addresses in cluster.join of the existing nodes
	model           Node     // the existing node whose file is the template
	template        []byte   // new nodes copy all but its node-specific keys
	destinations    []config.RemoteWrite
	notCopied       []string // the paths in the template whose files are not in the new folders
	isGenerated     bool     // the nodes' files come from a base file
	hasWebFile      bool     // the template has web.config_file

	Base     string            // the path of the operator's file, if that is the template
	Replaced []string          // its keys to which the nodes get other values
	IsSecure bool              // the nodes have the TLS and logins of --secure
	WebFiles map[string][]byte // the files for TLS and logins that each folder gets, by name

	servers map[string]config.VerifyServers // verify.prometheus of the existing nodes, by name
}

// Node is an existing or new node of a Plan.
type Node struct {
	Name    string
	address string // of the cluster port, as the other nodes dial it
	web     string // address of the web port, as clients dial it

	isWitness bool
}

// Host returns the DNS name or IP address at which the other nodes reach the node.
func (n Node) Host() string {
	host, _, _ := net.SplitHostPort(n.address)
	return host
}

// WebHost returns the DNS name or IP address at which clients reach the node.
func (n Node) WebHost() string {
	host, _, _ := net.SplitHostPort(n.web)
	return host
}

// Nodes returns the existing and the added nodes, sorted by name.
func (p *Plan) Nodes() []Node {
	byName := func(a, b Node) int { return strings.Compare(a.Name, b.Name) }
	return slices.SortedFunc(slices.Values(slices.Concat(p.Existing, p.Added)), byName)
}

// isLocal reports whether the node has a loopback address, which means that all nodes run on this machine.
func (n Node) isLocal() bool {
	ip, err := netip.ParseAddr(n.Host())
	return n.Host() == "localhost" || err == nil && ip.IsLoopback()
}

// HasNodeFolder reports whether dir has the folder of a node with this name. Such a folder has a configuration file
// and the node's certificate.
func HasNodeFolder(dir, name string) bool {
	return exists(filepath.Join(dir, name, NodeFile)) && exists(filepath.Join(dir, name, name+".crt"))
}

// Read reads the folders that earlier runs of `cluster init` have written to dir. The plan lists these nodes as
// existing, and has all their cluster.join addresses in joined. The file of the first full node, or else of a witness,
// becomes the template for new nodes, and supplies the destinations.
func Read(dir string) (*Plan, error) {
	plan := &Plan{Dir: dir, servers: map[string]config.VerifyServers{}}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		name := entry.Name()
		if !HasNodeFolder(dir, name) {
			continue
		}
		content, cfg, err := readNodeFile(filepath.Join(dir, name, NodeFile))
		if err != nil {
			return nil, err
		}
		address := cmp.Or(cfg.Cluster.AdvertiseAddress, cfg.Cluster.BindAddress)
		n := Node{name, address, cfg.Web.ListenAddress, cfg.Node.Witness}
		if host, port, _ := net.SplitHostPort(n.web); host == "" || net.ParseIP(host).IsUnspecified() {
			n.web = net.JoinHostPort(n.Host(), port)
		}
		if len(plan.Existing) == 0 || plan.model.isWitness && !n.isWitness {
			plan.model, plan.template = n, content
			plan.destinations = cfg.RemoteWrite
			plan.isGenerated = bytes.HasPrefix(content, []byte(strings.TrimSpace(generatedHeader)))
			plan.hasWebFile, plan.IsSecure = cfg.Web.ConfigFile != "", hasSecureKeys(cfg.Web)
		}
		plan.Existing = append(plan.Existing, n)
		plan.joined = append(plan.joined, cfg.Cluster.Join...)
		plan.servers[name] = cfg.Verify.Prometheus
	}
	return plan, nil
}

func readNodeFile(path string) ([]byte, config.Config, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, config.Config{}, err
	}
	cfg, _, err := config.Parse(content)
	if err != nil {
		return nil, cfg, fmt.Errorf("%s: %w", path, err)
	}
	return content, cfg, nil
}

// hostName matches DNS names. It excludes characters that are special to a shell or scp.
var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

// parseNode reads NAME=HOST or NAME=HOST:PORT.
func parseNode(argument string) (Node, error) {
	name, address, _ := strings.Cut(argument, "=")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = strings.Trim(address, "[]"), defaultClusterPort
	}
	n := Node{Name: name, address: net.JoinHostPort(host, port)}
	isIP := net.ParseIP(host) != nil
	isName := hostName.MatchString(host) && strings.Trim(host, "0123456789.") != ""
	if name == "" || !isIP && !isName {
		return n, fmt.Errorf("expected NAME=HOST or NAME=HOST:PORT, such as n1=10.0.0.1, got %q", argument)
	}
	if slices.Contains([]string{"ca", "ca.crt", "ca.key"}, name) {
		return n, fmt.Errorf("%s: this name is reserved for the CA", argument)
	}
	if name == HAProxyFile || name == PrometheusDir {
		return n, fmt.Errorf("%s: this name is reserved for the HAProxy configuration and the files of Prometheus", argument)
	}
	cfg := config.Default()
	cfg.Node.ID, cfg.Cluster.AdvertiseAddress = name, n.address
	if err := cfg.Validate(); err != nil {
		return n, fmt.Errorf("%s: %w", humanize.Printable(argument), err)
	}
	return n, nil
}

// AddNodes adds the nodes named by the arguments. It skips a node that already exists with the same address, so that
// the original command can be repeated with an additional node.
func (p *Plan) AddNodes(arguments []string) error {
	for _, argument := range arguments {
		n, err := parseNode(argument)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(p.Existing, func(o Node) bool { return o.Name == n.Name && o.address == n.address }) {
			continue
		}
		if slices.ContainsFunc(p.Removed, func(r Removal) bool { return r.Name == n.Name }) {
			return fmt.Errorf("%s: a node cannot be removed and added by one command", argument)
		}
		for _, other := range slices.Concat(p.Existing, p.Added) {
			if conflict := describeConflict(n, other); conflict != "" {
				return fmt.Errorf("%s: %s", argument, conflict)
			}
		}
		p.Added = append(p.Added, n)
	}
	if n := len(p.addresses()); n > config.NodesMax {
		return fmt.Errorf("expected at most %d nodes, got %d", config.NodesMax, n)
	}
	for i := range p.Added {
		p.Added[i].web = p.findWebAddress(p.Added[i])
	}
	return nil
}

// describeConflict returns why the new node n cannot be in one cluster with other, or an empty string if it can.
func describeConflict(n, other Node) string {
	switch {
	case n.Name == other.Name:
		return fmt.Sprintf("there is a node %s at %s already; --move gives an existing node a new address", other.Name, other.address)
	case n.isLocal() != other.isLocal():
		return fmt.Sprintf("%s is at %s: expected loopback addresses for all nodes or for none", other.Name, other.address)
	case n.address == other.address, n.Host() == other.Host() && !n.isLocal():
		return fmt.Sprintf("%s is already on that host: expected a machine for each node; to try a cluster on one "+
			"machine, use 127.0.0.1, 127.0.0.2, … or 127.0.0.1:7001, 127.0.0.1:7002, …", other.Name)
	}
	return ""
}

// findWebAddress returns the web address for n: its host, with the first port that no node uses there. The search
// counts down from the default web port or, for a local node, from the port just below its cluster port.
func (p *Plan) findWebAddress(n Node) string {
	port := defaultWebPort
	if _, own, _ := net.SplitHostPort(n.address); n.isLocal() {
		port, _ = strconv.Atoi(own) // parseNode has checked it
		port--
	}
	for ; ; port-- { // this ends, because each node has only two ports
		address := net.JoinHostPort(n.Host(), strconv.Itoa(port))
		hasIt := func(other Node) bool { return other.address == address || other.web == address }
		if !slices.ContainsFunc(slices.Concat(p.Existing, p.Added), hasIt) {
			return address
		}
	}
}

// SetDestinations sets the destination URLs of a new cluster. For an existing cluster, urls must be empty or match the
// URLs that its nodes already have. Errors name flag as the origin of the URLs.
func (p *Plan) SetDestinations(flag string, urls []string) error {
	cfg := config.Default()
	if len(urls) > config.DestinationsMax {
		return fmt.Errorf("--%s: expected at most %d destinations, got %d", flag, config.DestinationsMax, len(urls))
	}
	for i, url := range urls {
		cfg.AddRemoteWrite(url, "--"+flag)
		cfg.RemoteWrite[i].Name = "lts"
		if i > 0 {
			cfg.RemoteWrite[i].Name = fmt.Sprint("lts-", i+1)
		}
	}
	if len(p.Existing) == 0 {
		p.destinations = cfg.RemoteWrite
		return cfg.Validate()
	}
	isSame := func(a, b config.RemoteWrite) bool { return a.URL == b.URL }
	if len(urls) > 0 && !slices.EqualFunc(cfg.RemoteWrite, p.destinations, isSame) {
		return fmt.Errorf("--%s: node %s has other destinations; omit the flag to give new nodes the same ones",
			flag, p.model.Name)
	}
	return nil
}

// addresses returns cluster.join for the new nodes, without duplicates: the addresses that the existing nodes already
// list there, and then the cluster address of every existing and added node.
func (p *Plan) addresses() []string {
	return p.updateJoin(p.joined, slices.Concat(p.Existing, p.Added))
}

const verifyComment = `
# With this section on every node, the cluster verifies the storage daily, and refills the gaps that it has caused.
#verify:
#  prometheus: [http://a.example:9090, http://b.example:9090]
#  query_url: http://lts.example
#  destination: lts
#  every: 24h
#  refill_gaps: true
`

// FolderOf returns the configuration of a node and the files that it refers to, by name, without the certificates of
// the cluster port. The configuration is a copy of the template, if there is one, with the node's own name, addresses
// and paths. A node on a loopback address keeps its data in its folder; any other node uses the paths of the package.
func (p *Plan) FolderOf(n Node) (map[string][]byte, error) {
	_, port, _ := net.SplitHostPort(n.address)
	_, webPort, _ := net.SplitHostPort(n.web)
	data, web, bind := packagedData, ":"+webPort, net.JoinHostPort("0.0.0.0", port)
	if n.isLocal() {
		folder, err := filepath.Abs(filepath.Join(p.Dir, n.Name))
		if err != nil {
			return nil, err
		}
		data, web, bind = filepath.Join(folder, "data"), n.web, n.address
	}
	root := &yaml.Node{
		Kind:        yaml.MappingNode,
		HeadComment: `"highlander config default" prints all keys. Give every node the same destinations and sources.`,
	}
	var template yaml.Node
	if err := yaml.Unmarshal(bytes.TrimPrefix(p.template, []byte(generatedHeader)), &template); err != nil {
		return nil, fmt.Errorf("configuration of %s: %w", p.model.Name, err)
	}
	if len(template.Content) > 0 {
		root = template.Content[0]
	}
	for _, setting := range [][2]string{
		{"node.id", n.Name}, {"storage.path", data}, {"web.listen_address", web},
		{"cluster.bind_address", bind}, {"cluster.advertise_address", n.address},
		{"cluster.tls.ca_file", "ca.crt"}, {"cluster.tls.cert_file", n.Name + ".crt"}, {"cluster.tls.key_file", n.Name + ".key"},
	} {
		value := findOrAddKey(root, setting[0])
		if p.Base != "" && value.Value != "" && value.Value != setting[1] && !slices.Contains(p.Replaced, setting[0]) {
			p.Replaced = append(p.Replaced, setting[0])
		}
		value.SetString(setting[1])
	}
	var err error
	if join := p.addresses(); len(join) > 1 {
		err = findOrAddKey(root, "cluster.join").Encode(join)
	} else { // a single node starts its cluster only without cluster.join
		deleteKeys(findOrAddKey(root, "cluster"), "join")
	}
	if p.template == nil {
		list := []map[string]string{}
		for _, r := range p.destinations {
			list = append(list, map[string]string{"name": r.Name, "url": r.URL})
		}
		err = errors.Join(err, findOrAddKey(root, "remote_write").Encode(list))
	}
	err = errors.Join(err, p.setRole(root, n))
	files, errFiles := p.collectFiles(root)
	if p.addsWebKeys() {
		err = errors.Join(err, setWebKeys(root))
	}
	content, errEncode := encode(root)
	if err := errors.Join(err, errFiles, errEncode); err != nil {
		return nil, err
	}
	if p.template == nil {
		content = append(content, verifyComment...)
	} else if p.isGenerated {
		content = append([]byte(generatedHeader), content...)
	}
	cfg, _, err := config.Parse(content)
	if err == nil && (p.template == nil || p.Base != "") { // a node's file may name files that are only on the nodes
		err = cfg.Validate()
	}
	if err != nil {
		return nil, fmt.Errorf("configuration of %s: %w", n.Name, err)
	}
	maps.Copy(files, p.WebFiles)
	files[NodeFile] = content
	return files, nil
}

func encode(root *yaml.Node) ([]byte, error) {
	var file bytes.Buffer
	encoder := yaml.NewEncoder(&file)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(root), encoder.Close())
	return file.Bytes(), err
}

// findOrAddKey returns the value of a key such as cluster.tls.ca_file. It adds the keys that are missing.
func findOrAddKey(n *yaml.Node, key string) *yaml.Node {
	for name := range strings.SplitSeq(key, ".") {
		if n.Kind != yaml.MappingNode {
			*n = yaml.Node{Kind: yaml.MappingNode}
		}
		i := 0
		for i < len(n.Content) && n.Content[i].Value != name {
			i += 2
		}
		if i == len(n.Content) {
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, &yaml.Node{})
		}
		n = n.Content[i+1]
	}
	return n
}
