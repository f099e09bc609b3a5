package replicas

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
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
	ConvertNHCBToClassic bool        `yaml:"convert_nhcb_to_classic"`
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

// tenantIn returns the tenant from the first header in names that is set. For a VictoriaMetrics cluster, it joins
// AccountID and ProjectID to ACCOUNT:PROJECT.
func tenantIn(headers *fetch.Headers, names []string) fetch.Tenant {
	for _, name := range names {
		tenant, project := headers.Header(name), headers.Header("ProjectID")
		if tenant == "" {
			continue
		}
		if strings.EqualFold(name, "AccountID") && project != "" && project != "0" {
			tenant += ":" + project
		}
		return fetch.Tenant{Name: tenant, Header: name}
	}
	return fetch.Tenant{}
}

// tenantOf returns the tenant that the node derives from a server's remote_write entry.
func (n *Node) tenantOf(entry *fetch.RemoteWrite) fetch.Tenant {
	if n.Sources.Tenant == config.TenantIgnore {
		return fetch.Tenant{}
	}
	return tenantIn(&entry.Headers, n.Sources.TenantHeaders)
}

// ownTenant returns the tenant that the destination's own headers set for all samples, whatever tenant they arrived
// with, as when highlander is tried out on a separate tenant. It is zero if there is none.
func (n *Node) ownTenant() fetch.Tenant {
	names := []string{n.Destination.TenantHeader, "X-Scope-OrgID", thanosHeader, "AccountID"}
	return tenantIn(&n.Destination.Headers, append(names, n.Sources.TenantHeaders...))
}

// route says where the samples of a server go.
type route struct {
	Tenant, Name string // of the group in the cluster
	QueryTenant  fetch.Tenant
	// Refusal explains why a refill might write to a different tenant than it reads from. It is empty if
	// that cannot happen.
	Refusal string
}

// ID returns the group as the cluster knows it.
func (r route) ID() fsm.GroupID { return fsm.GroupID{Tenant: r.Tenant, Name: r.Name} }

// routeOf returns the route of a server: its group and tenant in the cluster, and the tenant to query. The queried
// tenant is flag (the value of --tenant), or else the one that the destination sets, or else the one that the server
// sends.
//
// A refill writes under the group's tenant in the cluster, so that tenant must lead to the queried one. If no known
// tenant does, or if the choice among them is unclear, routeOf sets Refusal. A verify can still run in that case, but a
// refill must not.
func (n *Node) routeOf(s *Server, flag string) (route, error) {
	sent, own := n.tenantOf(s.entry), n.ownTenant()
	r := route{Tenant: sent.Name}
	r.Name, _ = s.identify(&n.Sources)
	r.QueryTenant = fetch.Tenant{Name: cmp.Or(flag, own.Name, sent.Name), Header: cmp.Or(own.Header, n.Destination.TenantHeader, sent.Header)}
	if strings.Contains(r.QueryTenant.Name, fetch.Hidden) {
		return r, fmt.Errorf("the tenant in the header %s is hidden: name it with --tenant", r.QueryTenant.Header)
	}
	if strings.Contains(own.Name, fetch.Hidden) {
		own.Name = flag
	}
	// A gateway between the servers and the nodes may add the tenant, so prefer the tenants under which the cluster
	// knows the group.
	var known []string
	for _, id := range n.Groups {
		if id.Name == r.Name {
			known = append(known, id.Tenant)
		}
	}
	if len(known) == 0 {
		known = []string{sent.Name}
	}
	reaching := slices.DeleteFunc(slices.Clone(known), func(tenant string) bool { return cmp.Or(own.Name, tenant) != r.QueryTenant.Name })
	isNamedByServer := sent.Name != "" && sent.Name != fetch.Hidden
	switch {
	case slices.Contains(reaching, sent.Name):
	case len(reaching) == 1 && !(isNamedByServer && slices.Contains(known, sent.Name)):
		r.Tenant = reaching[0]
	case len(reaching) > 1:
		r.Refusal = fmt.Sprintf("the tenants %s each have a group %s, and %s names none of them: add the tenant's header to its "+
			"remote_write", humanize.Names(reaching), humanize.Name(r.Name), s.Name())
	default:
		r.Refusal = fmt.Sprintf("this run reads %s, but %s writes the samples of group %s to %s. Correct --tenant; or, if a proxy "+
			"behind the node sets the tenant, omit that flag and put the header into the file of --query.http-config",
			describeTenant(r.QueryTenant.Name), n.Destination.Name, humanize.Name(r.Name), describeTenant(cmp.Or(own.Name, known[0])))
	}
	return r, nil
}

func describeTenant(name string) string {
	if name == "" {
		return "the default tenant"
	}
	return "the tenant " + humanize.Name(name)
}
