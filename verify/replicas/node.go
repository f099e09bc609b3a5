package replicas

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Node is the part of a node's configuration that affects what a storage receives.
type Node struct {
	Sources     sources
	Destination Destination
	Groups      []fsm.GroupID // that the cluster knows
}

type sources struct {
	Labels        []labelPair
	DefaultGroup  string   `yaml:"default_group"`
	Tenant        string   `yaml:"tenant"`
	TenantHeaders []string `yaml:"tenant_headers"`
}

type labelPair struct {
	Group   labelNames
	Replica string
}

// labelNames is one name, or a list of them.
type labelNames []string

// UnmarshalYAML accepts a single label name as well as a list.
func (n *labelNames) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind == yaml.ScalarNode {
		*n = labelNames{node.Value}
		return nil
	}
	return node.Decode((*[]string)(n))
}

// Destination is an entry of a node's remote_write.
type Destination struct {
	Name                 string
	fetch.Headers        `yaml:",inline"`
	TenantHeader         string      `yaml:"tenant_header"`
	Rules                fetch.Rules `yaml:"write_relabel_configs"`
	SendNativeHistograms *bool       `yaml:"send_native_histograms"`
	ProtobufMessage      string      `yaml:"protobuf_message"`
}

// DefaultNode returns a node with the default configuration. Its replica labels are also those that
// storages commonly use.
func DefaultNode(destination string) *Node {
	defaults := config.Default().Sources
	n := &Node{
		Sources:     sources{DefaultGroup: defaults.DefaultGroup, TenantHeaders: defaults.TenantHeaders},
		Destination: Destination{Name: destination},
	}
	for _, pair := range defaults.Labels {
		n.Sources.Labels = append(n.Sources.Labels, labelPair{labelNames{pair.Group}, pair.Replica})
	}
	return n
}

// ParseNode parses the YAML configuration that a running node shows, and keeps the named destination and the settings
// for grouping servers.
func ParseNode(shown, destination string) (*Node, error) {
	var parsed struct {
		Sources     sources
		RemoteWrite []Destination `yaml:"remote_write"`
	}
	if err := yaml.Unmarshal([]byte(shown), &parsed); err != nil {
		return nil, fmt.Errorf("the configuration of the node: %w", err)
	}
	for _, d := range parsed.RemoteWrite {
		if d.Name == destination {
			return &Node{Sources: parsed.Sources, Destination: d}, nil
		}
	}
	return nil, fmt.Errorf("the configuration of this node has no destination %q", destination)
}
