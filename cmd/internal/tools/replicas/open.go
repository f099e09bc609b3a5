package replicas

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
	"github.com/highlander-io/highlander/fsm"
)

// Options name the servers, the storage, and what lies between them.
type Options struct {
	Servers []fetch.Endpoint
	Storage fetch.Endpoint
	// RemoteWrite chooses each server's entry, by its name, its position or a part of its URL.
	RemoteWrite   string
	Tenant        string // for queries; empty: the one that the samples are written with
	ReplicaLabels []string
	Node          *Node // nil if none is named
	// Group leaves out the servers of all other groups, unless it is nil.
	Group *fsm.GroupID
	Now   func() time.Time
}

// Open reads the configuration of each server, and sorts the servers into groups.
func Open(ctx context.Context, o Options) ([]*Group, error) {
	node := cmp.Or(o.Node, DefaultNode(""))
	replica := slices.Clone(o.ReplicaLabels)
	for _, pair := range node.Sources.Labels {
		replica = append(replica, pair.Replica)
	}
	var groups []*Group
	for _, endpoint := range o.Servers {
		remote, err := fetch.OpenServer(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		entry, err := chooseEntry(remote, &o)
		if err != nil {
			return nil, err
		}
		s := &Server{Server: remote, entry: entry, destination: &node.Destination}
		r, err := node.routeOf(s, o.Tenant)
		if err != nil {
			return nil, err
		}
		if o.Group != nil && *o.Group != (fsm.GroupID{Tenant: r.Tenant, Name: r.Name}) {
			continue
		}
		i := slices.IndexFunc(groups, func(g *Group) bool { return g.Tenant == r.Tenant && g.Name == r.Name })
		if i < 0 {
			g := &Group{route: r, options: &o, replica: replica}
			if g.Storage, err = fetch.NewStorage(ctx, o.Storage, r.QueryTenant); err != nil {
				return nil, err
			}
			i, groups = len(groups), append(groups, g)
		}
		s.group = groups[i]
		s.group.Servers = append(s.group.Servers, s)
	}
	if len(groups) == 0 {
		return nil, fmt.Errorf("none of these servers writes to group %s of %s: name that group's servers with --prometheus",
			text.Name(o.Group.Name), describeTenant(o.Group.Tenant))
	}
	return groups, nil
}
