package replicas

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"go.yaml.in/yaml/v3"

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
	// GroupNames, if not empty, excludes the groups that it does not name, as NAME or as TENANT/NAME.
	GroupNames []string
	// Known has what the cluster knows of each group. It is empty without a node.
	Known map[fsm.GroupID]KnownGroup
	// Configured has the URLs in verify.prometheus, even if Servers come from flags.
	Configured []string
	// NeedsAllServers makes it an error if a server cannot be read, or if the storage has nothing of a group.
	NeedsAllServers bool
	// Ignored selects series that are treated as dropped by a rule. It matches a server's labels, including the
	// external labels.
	Ignored [][]*labels.Matcher
	Now     func() time.Time
}

// Selects reports whether Group and GroupNames include a group.
func (o *Options) Selects(id fsm.GroupID) bool {
	isNamed := slices.ContainsFunc(o.GroupNames, func(name string) bool { return isNameOf(name, id) })
	return (o.Group == nil || *o.Group == id) && (len(o.GroupNames) == 0 || isNamed)
}

func (o *Options) selectsAll() bool { return o.Group == nil && len(o.GroupNames) == 0 }

func isNameOf(name string, id fsm.GroupID) bool {
	return name == id.Name || name == id.Tenant+"/"+id.Name
}

// Open reads the configuration of each server, and sorts the servers into groups. It skips servers that cannot be
// read, and fails if that leaves none.
func Open(ctx context.Context, o Options) ([]*Group, Unread, error) {
	node := cmp.Or(o.Node, DefaultNode(""))
	op := &opener{options: &o, node: node, replica: slices.Clone(o.ReplicaLabels)}
	for _, pair := range node.Sources.Labels {
		op.replica = append(op.replica, pair.Replica)
	}
	pending := o.Servers
	if !o.selectsAll() {
		pending = op.addResponding(ctx)
		// Only a server itself can say which group it belongs to. But if the selected groups are already complete, the
		// remaining servers belong to other groups.
		if op.hasAllSelected(len(pending)) {
			return op.groups, Unread{}, nil
		}
	}
	var failures []error
	for i, err := range op.addAll(ctx, pending) {
		if err == nil {
			continue
		}
		if o.NeedsAllServers || ctx.Err() != nil || errors.Is(err, fetch.ErrSeveralServers) {
			return nil, Unread{}, err
		}
		op.down = append(op.down, newUnreadServer(pending[i].URL, err))
		failures = append(failures, err)
	}
	if absent := op.absentSelection(); absent != "" && len(failures) == 0 {
		return nil, Unread{}, fmt.Errorf("none of these servers writes to group %s: name that group's servers with --prometheus", absent)
	}
	if len(op.groups) == 0 {
		isRepeated := func(a, b error) bool { return a.Error() == b.Error() } // as for a mistake in the storage's settings
		return nil, Unread{}, errors.Join(slices.CompactFunc(failures, isRepeated)...)
	}
	unread := op.markPartlyRead()
	if o.NeedsAllServers && !unread.IsZero() {
		return nil, Unread{}, PartialError{unread}
	}
	return op.groups, unread, nil
}

type opener struct {
	options    *Options
	node       *Node
	replica    []string
	groups     []*Group
	unselected []*Server // of the groups that the options exclude
	// down has the servers that cannot be read, and repeated the URLs that lead to a server that is already read. Such
	// a URL may be a load balancer's, whose own server is down.
	down, repeated []UnreadServer
}

// absentSelection names a group that the options ask for and that no server belongs to, or returns "".
func (op *opener) absentSelection() string {
	if id := op.options.Group; id != nil && len(op.groups) == 0 {
		return humanize.Name(id.Name) + " of " + describeTenant(id.Tenant)
	}
	for _, name := range op.options.GroupNames {
		if op.options.Group == nil && !slices.ContainsFunc(op.groups, func(g *Group) bool { return isNameOf(name, g.ID()) }) {
			return humanize.Name(name)
		}
	}
	return ""
}

// addResponding adds the servers that can be read immediately, and returns the others. Open waits for those only if a
// selected group is still incomplete, so that a server of another group may be down.
func (op *opener) addResponding(ctx context.Context) (others []fetch.Endpoint) {
	const timeout = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	once := slices.Clone(op.options.Servers)
	for i := range once {
		once[i].Patience = 0
	}
	for i, err := range op.addAll(ctx, once) {
		if err != nil {
			others = append(others, op.options.Servers[i])
		}
	}
	return others
}

// addAll adds servers in the given order, and returns the error of each. It contacts them concurrently, so that the
// waits for those that are down do not add up.
func (op *opener) addAll(ctx context.Context, endpoints []fetch.Endpoint) []error {
	servers, errs := make([]*Server, len(endpoints)), make([]error, len(endpoints))
	var opening sync.WaitGroup
	for i, endpoint := range endpoints {
		opening.Go(func() { servers[i], errs[i] = op.open(ctx, endpoint) })
	}
	opening.Wait()
	for i, s := range servers {
		if s != nil {
			errs[i] = op.add(ctx, s)
		}
	}
	return errs
}

// open reads a server's configuration, and returns the server in a group of its own. If the options exclude
// that group, the group has only its route.
func (op *opener) open(ctx context.Context, endpoint fetch.Endpoint) (*Server, error) {
	o := op.options
	remote, err := fetch.OpenServer(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	entry, err := chooseEntry(remote, o)
	if err != nil {
		return nil, err
	}
	s := &Server{Server: remote, entry: entry, destination: &op.node.Destination}
	_, s.source = s.identify(&op.node.Sources)
	r, err := op.node.routeOf(s, o.Tenant)
	if err != nil {
		return nil, err
	}
	if !o.Selects(r.ID()) {
		s.group = &Group{route: r}
		return s, nil
	}
	if err := remote.ReadRules(ctx); err != nil {
		return nil, err
	}
	if err := remote.CheckRead(ctx); err != nil {
		return nil, err
	}
	storage, err := fetch.NewStorage(ctx, o.Storage, r.QueryTenant)
	if err != nil {
		return nil, err
	}
	s.group = &Group{route: r, Servers: []*Server{s}, Storage: storage, options: o, replica: op.replica}
	return s, nil
}

// add moves an opened server into the group of its replicas, unless that group already has it under another URL.
func (op *opener) add(ctx context.Context, s *Server) error {
	if !op.options.Selects(s.group.ID()) {
		// Its URL may be meant for a server of a selected group. A failure concerns only the other group.
		_, _ = op.recordIfRepeated(ctx, s, op.unselected)
		op.unselected = append(op.unselected, s)
		return nil
	}
	g := op.find(s.group.ID())
	if g == nil {
		op.groups = append(op.groups, s.group)
		return nil
	}
	if isRepeated, err := op.recordIfRepeated(ctx, s, g.Servers); isRepeated || err != nil {
		return err
	}
	s.group = g
	g.Servers = append(g.Servers, s)
	return nil
}

// recordIfRepeated reports whether s is one of the servers that are already read, and if so records its URL.
func (op *opener) recordIfRepeated(ctx context.Context, s *Server, read []*Server) (bool, error) {
	for _, other := range read {
		isSame, err := s.isSameAs(ctx, other)
		if err != nil {
			return false, err
		}
		if isSame {
			reason := hostOf(s.URL) + " led to the same server as " + hostOf(other.URL)
			op.repeated = append(op.repeated, UnreadServer{URL: config.ShowURL(s.URL), Reason: reason})
			return true, nil
		}
	}
	return false, nil
}

// find returns the group with this ID, or nil if none of its servers was read.
func (op *opener) find(id fsm.GroupID) *Group {
	if i := slices.IndexFunc(op.groups, func(g *Group) bool { return g.ID() == id }); i >= 0 {
		return op.groups[i]
	}
	return nil
}

// chooseEntry returns the entry of a server's remote_write that leads to the storage. --remote-write selects it by its
// name, its number or a part of its URL. Without that flag, a server's only entry is used. Among several, it looks for
// the entry that names a highlander group, source or path if a node is given, and for the entry with the storage's host
// otherwise. Entries that are paths of one another count as one. If the choice is unclear, the error lists all entries.
func chooseEntry(s *fetch.Server, o *Options) (*fetch.RemoteWrite, error) {
	entries := s.Config.RemoteWrite
	if len(entries) == 0 {
		return nil, fmt.Errorf("%s has no remote_write, so it sends nothing to compare: omit this server", s.Name())
	}
	isChosen := func(i int) bool { return entries[i].Name == o.RemoteWrite || strconv.Itoa(i+1) == o.RemoteWrite }
	areSameEntry := func(indexes []int) bool {
		return len(indexes) > 0 && !slices.ContainsFunc(indexes[1:], func(i int) bool { return !arePaths(entries[indexes[0]], entries[i]) })
	}
	switch {
	case o.RemoteWrite == "" && areSameEntry(indexesOf(len(entries), func(int) bool { return true })):
		return &entries[0], nil
	case o.RemoteWrite == "" && o.Node != nil:
		isChosen = func(i int) bool {
			return nameIn(&entries[i], "group")+nameIn(&entries[i], "source")+nameIn(&entries[i], "path") != ""
		}
	case o.RemoteWrite == "":
		isChosen = func(i int) bool { return hostOf(entries[i].URL) == hostOf(o.Storage.URL) }
	}
	chosen := indexesOf(len(entries), isChosen)
	if len(chosen) == 0 && o.RemoteWrite != "" {
		chosen = indexesOf(len(entries), func(i int) bool { return strings.Contains(entries[i].URL, o.RemoteWrite) })
	}
	if areSameEntry(chosen) {
		return &entries[chosen[0]], nil
	}
	var list strings.Builder
	for i, entry := range entries {
		fmt.Fprintf(&list, "\n  %d  %s", i+1, strings.TrimSpace(humanize.Name(entry.Name)+" "+humanize.Name(config.ShowURL(entry.URL))))
	}
	return nil, fmt.Errorf("which remote_write of %s leads to the storage? Set --remote-write to its name, its number or a "+
		"part of its URL:%s", s.Name(), list.String())
}

// arePaths reports whether two entries send the same samples to two nodes, that is, whether they differ only in name,
// host and the highlander_path parameter.
func arePaths(a, b fetch.RemoteWrite) bool {
	const parameter = "highlander_path"
	for _, entry := range []*fetch.RemoteWrite{&a, &b} {
		address, err := url.Parse(entry.URL)
		if err != nil || !address.Query().Has(parameter) {
			return false
		}
		query := address.Query()
		query.Del(parameter)
		entry.Name = ""
		entry.URL = address.Path + "?" + query.Encode()
	}
	shownA, errA := yaml.Marshal(a) // compiled expressions cannot be compared
	shownB, errB := yaml.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(shownA, shownB)
}

func indexesOf(count int, is func(i int) bool) (indexes []int) {
	for i := range count {
		if is(i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// hostOf returns the host and port of a URL, or address itself if it cannot be parsed.
func hostOf(address string) string {
	if parsed, err := (fetch.Endpoint{URL: address}).Parse(); err == nil {
		return parsed.Host
	}
	return address
}

// nameIn returns the value that an entry sets in its URL or headers for what, which is "group", "source" or "path".
func nameIn(entry *fetch.RemoteWrite, what string) string {
	inURL := ""
	if parsed, err := url.Parse(entry.URL); err == nil {
		inURL = parsed.Query().Get("highlander_" + what)
	}
	return cmp.Or(inURL, entry.Header("X-Highlander-"+what))
}
