package clusterinit

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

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
	if len(p.Existing) > 0 && p.model.isWitness != n.isWitness {
		deleteKeys(findOrAddKey(root, "storage"), "max_bytes", "min_free_bytes")
		deleteKeys(findOrAddKey(root, "node"), "witness")
	}
	if !n.isWitness {
		return nil
	}
	if len(p.Existing) > 0 && len(p.destinations) > 0 {
		for _, destination := range findOrAddKey(root, "remote_write").Content {
			deleteKeys(destination, config.CredentialKeys()...)
		}
	}
	return findOrAddKey(root, "node.witness").Encode(true)
}

func deleteKeys(mapping *yaml.Node, names ...string) {
	for i := len(mapping.Content) - 2; i >= 0; i -= 2 {
		if slices.Contains(names, mapping.Content[i].Value) {
			mapping.Content = slices.Delete(mapping.Content, i, i+2)
		}
	}
}
