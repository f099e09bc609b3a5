package clusterinit

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

// removedSuffix is added to the folder of a removed node. Read skips such a folder, and its keys are kept.
const removedSuffix = ".removed"

// Removal is a node that leaves the plan, and the renaming of its folder.
type Removal struct {
	Node
	From, To string
}

// move is a node that gets a new address. It keeps its certificate, because nodes do not check each other's hosts.
type move struct{ from, to Node }

// ChangesNodes reports whether the plan adds, moves or removes a node.
func (p *Plan) ChangesNodes() bool { return len(p.Added)+len(p.moved)+len(p.Removed) > 0 }

// RemoveNodes removes existing nodes. It accepts a node that is removed already, so that the command can be repeated.
func (p *Plan) RemoveNodes(flag string, names []string) error {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		folder := filepath.Join(p.Dir, name)
		i := slices.IndexFunc(p.Existing, func(n Node) bool { return n.Name == name })
		if i < 0 && exists(folder+removedSuffix) {
			continue
		}
		if i < 0 {
			return fmt.Errorf("--%s: expected the name of a node with a folder in %s, got %q", flag, humanize.ShellWord(p.Dir), name)
		}
		removal := Removal{Node: p.Existing[i], From: folder, To: folder + removedSuffix}
		for n := 2; exists(removal.To); n++ {
			removal.To = folder + removedSuffix + "-" + strconv.Itoa(n)
		}
		p.Removed = append(p.Removed, removal)
		p.Existing = slices.Delete(p.Existing, i, i+1)
	}
	if full, _ := splitByRole(p.Existing); len(p.Removed) > 0 && len(full) == 0 {
		return fmt.Errorf("--%s: expected at least one full node to remain", flag)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// MoveNodes gives existing nodes the addresses in arguments, which have the form NAME=HOST.
func (p *Plan) MoveNodes(flag string, arguments []string) error {
	for _, argument := range arguments {
		n, err := parseNode(argument)
		if err == nil {
			err = p.moveNode(n)
		}
		if err != nil {
			return fmt.Errorf("--%s: %w", flag, err)
		}
	}
	return nil
}

func (p *Plan) moveNode(n Node) error {
	i := slices.IndexFunc(p.Existing, func(o Node) bool { return o.Name == n.Name })
	if i < 0 {
		return fmt.Errorf("expected the name of a node with a folder in %s, got %q", humanize.ShellWord(p.Dir), n.Name)
	}
	old := p.Existing[i]
	switch {
	case n.address == old.address:
		return nil
	case n.isLocal() != old.isLocal():
		return errors.New("a node cannot move between a loopback address and another machine")
	case slices.ContainsFunc(p.moved, func(m move) bool { return m.to.Name == n.Name }):
		return fmt.Errorf("expected one new address for %s", n.Name)
	}
	for _, other := range p.Existing {
		if conflict := describeConflict(n, other); conflict != "" && other.Name != n.Name {
			return errors.New(conflict)
		}
	}
	n.isWitness = old.isWitness
	n.web = followHost(old.web, old, n)
	if n.isLocal() || n.web == n.address {
		p.Existing[i] = Node{Name: n.Name, address: n.address} // its old ports are free
		n.web = p.findWebAddress(n)
	}
	p.Existing[i] = n
	p.moved = append(p.moved, move{old, n})
	return nil
}

// followHost returns address with the new host of a moved node, if it has the old one.
func followHost(address string, from, to Node) string {
	if host, port, _ := net.SplitHostPort(address); host == from.Host() {
		return net.JoinHostPort(to.Host(), port)
	}
	return address
}

// moveServers returns the URLs of Prometheus servers, with the new host for those on the machine of a moved node.
func (p *Plan) moveServers(servers config.VerifyServers) config.VerifyServers {
	moved := slices.Clone(servers)
	for i, server := range servers {
		address, err := url.Parse(server.URL)
		if err != nil {
			continue
		}
		if k := slices.IndexFunc(p.moved, func(m move) bool { return m.from.Host() == address.Hostname() }); k >= 0 {
			address.Host = strings.TrimSuffix(net.JoinHostPort(p.moved[k].to.Host(), address.Port()), ":")
			moved[i].URL = address.String()
		}
	}
	return moved
}

// updateJoin returns a cluster.join list with the moves and removals of the plan, and with all of required.
// Addresses without a folder stay, because they may belong to nodes that were set up by hand.
func (p *Plan) updateJoin(listed []string, required []Node) (join []string) {
	add := func(address string) {
		if !slices.Contains(join, address) {
			join = append(join, address)
		}
	}
	for _, address := range listed {
		if i := slices.IndexFunc(p.moved, func(m move) bool { return m.from.address == address }); i >= 0 {
			add(p.moved[i].to.address)
		} else if !slices.ContainsFunc(p.Removed, func(r Removal) bool { return r.address == address }) {
			add(address)
		}
	}
	for _, n := range required {
		add(n.address)
	}
	return join
}

// SetWitnesses makes witnesses of the added nodes with these names. It accepts the name of an existing witness, so
// that the original command can be repeated. Errors name flag as the origin of the names.
func (p *Plan) SetWitnesses(flag string, names []string) error {
	for _, name := range names {
		hasName := func(n Node) bool { return n.Name == name }
		added, existing := slices.IndexFunc(p.Added, hasName), slices.IndexFunc(p.Existing, hasName)
		switch {
		case added >= 0:
			p.Added[added].isWitness = true
		case existing < 0:
			return fmt.Errorf("--%s: expected the name of a node (%s), got %q",
				flag, humanize.List(namesOf(slices.Concat(p.Existing, p.Added))), name)
		case !p.Existing[existing].isWitness:
			return fmt.Errorf("--%s: %s is a full node; to replace it with a witness, use --remove first", flag, name)
		}
	}
	full, witnesses := splitByRole(slices.Concat(p.Existing, p.Added))
	if _, added := splitByRole(p.Added); len(added) > 0 && len(full) <= len(witnesses) {
		return fmt.Errorf("--%s: expected more full nodes than witnesses, got %d and %d", flag, len(full), len(witnesses))
	}
	return nil
}

func splitByRole(nodes []Node) (full, witnesses []Node) {
	for _, n := range nodes {
		if n.isWitness {
			witnesses = append(witnesses, n)
		} else {
			full = append(full, n)
		}
	}
	return full, witnesses
}

func namesOf(nodes []Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// setRole writes the role of n into its configuration. A file that was copied from a node with the other role loses
// its disk limits, which were chosen for a very different disk. A witness gets no credentials for the destinations.
func (p *Plan) setRole(root *yaml.Node, n Node) error {
	if p.model.isWitness != n.isWitness {
		deleteKeys(findOrAddKey(root, "storage"), "max_bytes", "min_free_bytes")
		deleteKeys(findOrAddKey(root, "node"), "witness")
	}
	if !n.isWitness {
		return nil
	}
	deleteKeys(root, "verify")
	deleteComments(root)
	for _, destination := range findOrAddKey(root, "remote_write").Content {
		deleteCredentials(destination)
	}
	return findOrAddKey(root, "node.witness").Encode(true)
}

// deleteCredentials removes the secrets from a destination, including its URL and the mappings that it merges with <<.
func deleteCredentials(destination *yaml.Node) {
	if destination.Kind == yaml.MappingNode {
		deleteKeys(destination, config.CredentialKeys()...)
	}
	for i, child := range destination.Content {
		switch {
		case destination.Kind == yaml.SequenceNode, i%2 == 1 && destination.Content[i-1].Value == "<<":
			deleteCredentials(child)
		case i%2 == 1 && destination.Content[i-1].Value == "url" && child.Kind == yaml.ScalarNode:
			if strings.Contains(child.Value, "${") { // it cannot be parsed, and a witness needs neither it nor its variables
				child.Value = fmt.Sprintf("http://unused.invalid/%d/%d", child.Line, child.Column)
			}
			child.Value = config.ShowURL(child.Value)
		}
	}
}

// deleteComments removes all comments below a node, because they may have former credentials.
func deleteComments(n *yaml.Node) {
	for _, child := range n.Content {
		child.HeadComment, child.LineComment, child.FootComment = "", "", ""
		deleteComments(child)
	}
}

func deleteKeys(mapping *yaml.Node, names ...string) {
	for i := len(mapping.Content) - 2; i >= 0; i -= 2 {
		if slices.Contains(names, mapping.Content[i].Value) {
			mapping.Content = slices.Delete(mapping.Content, i, i+2)
		}
	}
}
