package verify

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
	"github.com/highlander-io/highlander/config"
)

// Checker compares servers with a storage.
type Checker struct{ groups []*group }

// group has the servers that are replicas of each other, or are taken for that.
type group struct {
	options      *Options
	tenant, name string
	servers      []*server
	storage      *fetch.Storage
	queryTenant  string
	replica      []string // the names of the replica labels
	added        addedLabels
	isInStorage  bool          // the storage has shown one of its series
	reading      chan struct{} // has an element for each running read
}

// Open reads the configuration of each server, and sorts the servers into groups.
func Open(ctx context.Context, o Options) (*Checker, error) {
	node := cmp.Or(o.Node, DefaultNode(""))
	replica := slices.Clone(o.ReplicaLabels)
	for _, pair := range node.Sources.Labels {
		replica = append(replica, pair.Replica)
	}
	c := &Checker{}
	for _, endpoint := range o.Servers {
		remote, err := fetch.OpenServer(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		entry, err := chooseEntry(remote, &o)
		if err != nil {
			return nil, err
		}
		s := &server{Server: remote, entry: entry, destination: &node.Destination}
		tenant, name := node.Sources.tenantOf(entry), s.groupName(&node.Sources)
		i := slices.IndexFunc(c.groups, func(g *group) bool { return g.tenant == tenant && g.name == name })
		if i < 0 {
			g := &group{options: &o, tenant: tenant, name: name, replica: replica, reading: make(chan struct{}, max(o.Reads, 1))}
			own := &fetch.RemoteWrite{Headers: node.Destination.Headers}
			g.queryTenant = cmp.Or(o.Tenant, own.Header("X-Scope-OrgID"), tenant)
			if g.storage, err = fetch.NewStorage(o.Storage, g.queryTenant); err != nil {
				return nil, err
			}
			i, c.groups = len(c.groups), append(c.groups, g)
		}
		s.group = c.groups[i]
		s.group.servers = append(s.group.servers, s)
	}
	return c, nil
}

// chooseEntry returns the entry of a server's remote_write that leads to the storage.
func chooseEntry(s *fetch.Server, o *Options) (*fetch.RemoteWrite, error) {
	entries := s.Config.RemoteWrite
	if len(entries) == 0 {
		return nil, fmt.Errorf("%s has no remote_write, so nothing says what a storage should have of it: leave this server out", s.Name())
	}
	isChosen := func(i int) bool { return entries[i].Name == o.RemoteWrite || strconv.Itoa(i+1) == o.RemoteWrite }
	switch {
	case o.RemoteWrite == "" && len(entries) == 1:
		return &entries[0], nil
	case o.RemoteWrite == "" && o.Node != nil:
		isChosen = func(i int) bool { return nameIn(&entries[i], "group")+nameIn(&entries[i], "source") != "" }
	case o.RemoteWrite == "":
		isChosen = func(i int) bool { return hostOf(entries[i].URL) == hostOf(o.Storage.URL) }
	}
	chosen := indexesOf(len(entries), isChosen)
	if len(chosen) == 0 && o.RemoteWrite != "" {
		chosen = indexesOf(len(entries), func(i int) bool { return strings.Contains(entries[i].URL, o.RemoteWrite) })
	}
	if len(chosen) == 1 {
		return &entries[chosen[0]], nil
	}
	var list strings.Builder
	for i, entry := range entries {
		fmt.Fprintf(&list, "\n  %d  %s", i+1, strings.TrimSpace(text.Name(entry.Name)+" "+text.Name(config.RedactURL(entry.URL))))
	}
	return nil, fmt.Errorf("which remote_write of %s leads to the storage? Give --remote-write its name, its number or a "+
		"part of its URL:%s", s.Name(), list.String())
}

func indexesOf(count int, is func(i int) bool) (indexes []int) {
	for i := range count {
		if is(i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func hostOf(address string) string {
	if parsed, err := (fetch.Endpoint{URL: address}).Parse(); err == nil {
		return parsed.Host
	}
	return address
}

// nameIn returns the group or the source that an entry names in its URL or its headers.
func nameIn(entry *fetch.RemoteWrite, what string) string {
	inURL := ""
	if parsed, err := url.Parse(entry.URL); err == nil {
		inURL = parsed.Query().Get("highlander_" + what)
	}
	return cmp.Or(inURL, entry.Header("X-Highlander-"+what))
}

// differingLabels returns the external labels that tell the servers' series apart in the storage.
func (g *group) differingLabels() []string {
	names := map[string]bool{}
	for _, a := range g.servers {
		for name := range a.Config.Global.ExternalLabels {
			for _, b := range g.servers {
				if a.probe().Labels.Get(name) != b.probe().Labels.Get(name) {
					names[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}
