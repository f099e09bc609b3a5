package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// Checker compares servers with a storage.
type Checker struct {
	groups     []*group
	isPrepared bool
}

// group has the servers that are replicas of each other, or are taken for that.
type group struct {
	options *Options
	route
	servers []*server
	storage *fetch.Storage
	replica []string      // the names of the replica labels
	reading chan struct{} // has an element for each running read

	// These are set before the first comparison.
	added         addedLabels
	isInStorage   bool           // the storage has shown one of its series
	storedIn      compare.Period // when it has; a few minutes, as recent as possible
	keepsReplicas bool           // it stores each server, and deduplicates in queries
	dedupInterval int64
	oldest        int64    // no server has an older sample
	differing     []string // the result of differingLabels
	search        *search
	jobs          *jobIndex

	storedInstead string // an example of a substitute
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
		r, err := node.routeOf(s, o.Tenant)
		if err != nil {
			return nil, err
		}
		if o.Group != nil && *o.Group != (fsm.GroupID{Tenant: r.tenant, Name: r.name}) {
			continue
		}
		i := slices.IndexFunc(c.groups, func(g *group) bool { return g.tenant == r.tenant && g.name == r.name })
		if i < 0 {
			g := &group{route: r, options: &o, replica: replica, reading: make(chan struct{}, max(o.Reads, 1))}
			if g.storage, err = fetch.NewStorage(ctx, o.Storage, r.query); err != nil {
				return nil, err
			}
			i, c.groups = len(c.groups), append(c.groups, g)
		}
		s.group = c.groups[i]
		s.group.servers = append(s.group.servers, s)
	}
	if len(c.groups) == 0 {
		return nil, fmt.Errorf("none of these servers writes to group %s of %s: name that group's servers with --prometheus",
			text.Name(o.Group.Name), describeTenant(o.Group.Tenant))
	}
	return c, nil
}

// CheckTenants returns an error if a refill might write to another tenant than the one that it reads.
func (c *Checker) CheckTenants() error {
	for _, g := range c.groups {
		if g.refusal != "" {
			return errors.New("nothing was sent: " + g.refusal)
		}
	}
	return nil
}

// prepare learns, once, how the storage shows each group.
func (c *Checker) prepare(ctx context.Context, p compare.Period) error {
	if c.isPrepared {
		return nil
	}
	var all []*group
	for _, g := range c.groups {
		if err := g.findInStorage(ctx, p); err != nil {
			return err
		}
		if err := g.findOldest(ctx); err != nil {
			return err
		}
		g.dedupInterval = g.storage.DedupInterval(ctx)
		g.differing = g.differingLabels()
		sites, err := g.splitSites(ctx, p)
		if err != nil {
			return err
		}
		all = append(all, sites...)
	}
	for _, g := range all {
		g.search, g.jobs = newSearch(g), newJobIndex(g)
	}
	c.groups, c.isPrepared = all, true
	return nil
}

// findOldest finds the servers' retention, to within a factor of two.
func (g *group) findOldest(ctx context.Context) error {
	for _, step := range stepsAway(g.options.Now().UnixMilli()-hour, 0) {
		g.oldest = step.From
		jobs, err := g.labelValues(ctx, model.JobLabel, compare.Period{To: g.oldest})
		if err != nil || len(jobs) == 0 {
			return err
		}
	}
	return nil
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
				if a.commonLabels().Get(name) != b.commonLabels().Get(name) {
					names[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}
