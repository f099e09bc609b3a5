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
	// GroupSizes has the number of sources that the cluster knows in each group. It is empty without a node.
	GroupSizes map[fsm.GroupID]int
	// Configured has the URLs in verify.prometheus, even if Servers come from flags.
	Configured []string
	// NeedsAllServers makes a server that is down an error.
	NeedsAllServers bool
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
		failure, isOfServer := errors.AsType[*fetch.Failure](err)
		if isOfServer && failure.IsDown && !o.NeedsAllServers && ctx.Err() == nil {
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

// Unread lists what a run should have read, but has not. It is part of the JSON reports.
type Unread struct {
	Servers []UnreadServer `json:"servers"`
	// Groups lists the groups for which no server was read. It is set only if a server is down.
	Groups []fsm.GroupID `json:"groups,omitempty"`
}

// UnreadServer is a server that is down, or that --prometheus has omitted.
type UnreadServer struct {
	URL    string `json:"url"`
	Reason string `json:"reason"` // such as "b:9090 was unreachable"; it contains no secret
}

// IsZero reports whether the run has read every server that it needs. Otherwise the run is partial.
func (u Unread) IsZero() bool { return len(u.Servers) == 0 }

// Summary returns a short text for the status. u must not be zero.
func (u Unread) Summary() string {
	if others := len(u.Servers) - 1; others > 0 {
		return fmt.Sprintf("%s, and %s could not be read", u.Servers[0].Reason, humanize.Count(others, "other server"))
	}
	return u.Servers[0].Reason
}

// markPartlyRead sets IsPartlyRead in the groups that may lack a server, and returns what was not read. Servers that
// were omitted, or are down while one group is wanted, count only if they may belong to a group that is compared.
func (op *opener) markPartlyRead(down []UnreadServer) Unread {
	o := op.options
	omitted := o.omittedServers()
	isAnyPartlyRead := false
	for _, g := range op.groups {
		g.IsPartlyRead = len(down)+len(omitted) > 0 && !op.hasAllServers(g)
		isAnyPartlyRead = isAnyPartlyRead || g.IsPartlyRead
	}
	var unread Unread
	if isAnyPartlyRead {
		unread.Servers = slices.Concat(down, omitted)
	}
	if o.Group != nil || len(down) == 0 {
		return unread
	}
	if !isAnyPartlyRead {
		unread.Servers = down
	}
	for id, size := range o.GroupSizes {
		if size > 0 && !slices.ContainsFunc(op.groups, func(g *Group) bool { return g.ID() == id }) {
			unread.Groups = append(unread.Groups, id)
		}
	}
	slices.SortFunc(unread.Groups, fsm.GroupID.Compare)
	return unread
}

// omittedServers returns the configured servers that the flags do not name. A server can have several URLs, as through
// a port forward, so none counts as omitted if the flags name at least as many servers as the configuration.
func (o *Options) omittedServers() (omitted []UnreadServer) {
	if len(o.Servers) >= len(o.Configured) {
		return nil
	}
	for _, address := range o.Configured {
		if !slices.ContainsFunc(o.Servers, func(e fetch.Endpoint) bool { return e.URL == address }) {
			reason := hostOf(address) + " is in verify.prometheus, but was not named with --prometheus"
			omitted = append(omitted, UnreadServer{URL: config.ShowURL(address), Reason: reason})
		}
	}
	return omitted
}

// hasAllServers reports whether the servers that were not read must belong to other groups. For that, g needs a server
// for each source that the cluster knows in it, including the silent ones.
//
// After `source forget`, the survivor of a pair looks like a complete group. So a single server is enough only if the
// cluster knows a source for every server that is named or configured.
func (op *opener) hasAllServers(g *Group) bool {
	o := op.options
	if size := o.GroupSizes[g.ID()]; size == 0 || len(g.Servers) < size {
		return false
	}
	sources := 0
	for _, size := range o.GroupSizes {
		sources += size
	}
	return len(g.Servers) > 1 || sources >= max(len(o.Servers), len(o.Configured))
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
