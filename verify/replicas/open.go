package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Options name the servers, the storage, and what lies between them.
type Options struct {
	Servers []fetch.Endpoint
	Storage fetch.Endpoint
	// RemoteWrite selects each server's remote_write entry by its name, its position or a part of its URL.
	RemoteWrite   string
	Tenant        string // for queries; empty: the one that the samples are written with
	ReplicaLabels []string
	Node          *Node // nil if none is named
	// Group, if not nil, excludes the servers of all other groups.
	Group *fsm.GroupID
	// GroupSizes has the number of sources that the cluster knows in each group. It is empty without a node.
	GroupSizes map[fsm.GroupID]int
	// Configured has the URLs in verify.prometheus, even if Servers come from flags.
	Configured []string
	// Ignored selects series that are treated as dropped by a rule. It matches a server's labels, including the
	// external labels.
	Ignored [][]*labels.Matcher
	Now     func() time.Time
}

// Open reads the configuration of each server, and sorts the servers into groups. It skips servers that are down, and
// fails if that leaves none.
func Open(ctx context.Context, o Options) ([]*Group, Unread, error) {
	node := cmp.Or(o.Node, DefaultNode(""))
	op := &opener{options: &o, node: node, replica: slices.Clone(o.ReplicaLabels)}
	for _, pair := range node.Sources.Labels {
		op.replica = append(op.replica, pair.Replica)
	}
	pending := o.Servers
	if o.Group != nil {
		pending = op.addResponding(ctx)
	}
	var down []UnreadServer
	var failures []error
	for _, endpoint := range pending {
		// Only a server itself can say which group it belongs to. But if the group is already complete, the remaining
		// servers belong to other groups.
		if o.Group != nil && len(op.groups) > 0 && op.hasAllServers(op.groups[0]) {
			break
		}
		err := op.add(ctx, endpoint)
		if failure, isOfServer := errors.AsType[*fetch.Failure](err); isOfServer && failure.IsDown && ctx.Err() == nil {
			down = append(down, UnreadServer{URL: config.ShowURL(endpoint.URL), Reason: failure.Summary})
			failures = append(failures, err)
		} else if err != nil {
			return nil, Unread{}, err
		}
	}
	if len(op.groups) > 0 {
		return op.groups, op.markPartlyRead(down), nil
	}
	if len(failures) > 0 {
		return nil, Unread{}, errors.Join(failures...)
	}
	return nil, Unread{}, fmt.Errorf("none of these servers writes to group %s of %s: name that group's servers with --prometheus",
		humanize.Name(o.Group.Name), describeTenant(o.Group.Tenant))
}

type opener struct {
	options *Options
	node    *Node
	replica []string
	groups  []*Group
}

// addResponding adds the servers that can be read immediately, and returns the others. Open waits for those only if the
// wanted group is still incomplete, so that a server of another group may be down.
func (op *opener) addResponding(ctx context.Context) (others []fetch.Endpoint) {
	const timeout = 10 * time.Second
	for _, endpoint := range op.options.Servers {
		once := endpoint
		once.Patience = 0
		ctx, cancel := context.WithTimeout(ctx, timeout)
		if err := op.add(ctx, once); err != nil {
			others = append(others, endpoint)
		}
		cancel()
	}
	return others
}

// add adds a server to its group, unless Options.Group excludes that group.
func (op *opener) add(ctx context.Context, endpoint fetch.Endpoint) error {
	o := op.options
	remote, err := fetch.OpenServer(ctx, endpoint)
	if err != nil {
		return err
	}
	entry, err := chooseEntry(remote, o)
	if err != nil {
		return err
	}
	s := &Server{Server: remote, entry: entry, destination: &op.node.Destination}
	r, err := op.node.routeOf(s, o.Tenant)
	if err != nil {
		return err
	}
	if o.Group != nil && *o.Group != r.ID() {
		return nil
	}
	if err := remote.ReadRules(ctx); err != nil {
		return err
	}
	i := slices.IndexFunc(op.groups, func(g *Group) bool { return g.ID() == r.ID() })
	if i < 0 {
		storage, err := fetch.NewStorage(ctx, o.Storage, r.QueryTenant)
		if err != nil {
			return err
		}
		i = len(op.groups)
		op.groups = append(op.groups, &Group{route: r, Storage: storage, options: o, replica: op.replica})
	}
	s.group = op.groups[i]
	s.group.Servers = append(s.group.Servers, s)
	return nil
}
