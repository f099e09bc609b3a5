package egress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	// transitMax is the age up to which a backlog is only what a healthy destination has in transit.
	transitMax = 5 * time.Second
	// afterAll is the index of a change that is not committed.
	afterAll = math.MaxUint64

	needsLevel10 = "needs feature level 10: upgrade all nodes, start those that are down, and remove cluster.max_feature_level"
)

// checkReload refuses new settings that would drop or strand waiting samples, or that the cluster cannot record yet.
func (e *Egress) checkReload(next map[string]*target) error {
	if e.options.LacksBacklog {
		return nil
	}
	ctx, r, running := context.Background(), e.readRegistry(), e.currentTargets()
	changes := e.readChanges(ctx, running)
	for name, d := range r {
		if t := running[name]; t != nil && d.Entry.IsZero() {
			d.Entry = t.entry
		}
		// A warning would come too late: the backlog is gone within seconds.
		if t, to := running[name], next[name]; t != nil && to != nil && to.HasImportPath() && !t.HasImportPath() {
			return fmt.Errorf("the new url of %s is not a remote-write path: VictoriaMetrics would confirm its samples "+
				"without storing them; use /api/v1/write, or restart the node if a gateway accepts remote write there", humanize.Name(name))
		}
	}
	c, aside := r.compare(next, func(*fsm.Destination) bool { return false })
	for i := range changes {
		if at := slices.IndexFunc(aside, func(a fsm.Configured) bool { return a.FormerName == changes[i].Destination }); at >= 0 {
			changes[i].Destination = aside[at].Name
		}
	}
	if err := cmp.Or(checkCount(c, r), e.checkHistory(c, r)); err != nil {
		return err
	}
	if level := e.options.State.FeatureLevel(); level < fsm.Level10 {
		if what := e.describeRecord(ctx, c, r); what != "" {
			return fmt.Errorf("%s %s", what, needsLevel10)
		}
	}
	for _, lost := range r.findLostMoves(c, changes, next) {
		if err := e.checkLostMove(ctx, lost); err != nil {
			return err
		}
	}
	return e.checkNewNames(c, r)
}

// checkCount refuses destinations that the state has no room for, because their samples would not be kept.
func checkCount(c *fsm.Configure, r registry) error {
	total := len(r)
	for _, to := range c.Destinations {
		if r[to.Name] == nil && to.FormerName == "" {
			total++
		}
	}
	if total > fsm.DestinationsMax {
		return fmt.Errorf("remote_write: %w: expected at most %d destinations, got %d; a removed destination counts until "+
			"`highlander destination forget`", fsm.ErrLimit, fsm.DestinationsMax, total)
	}
	return nil
}

// checkHistory refuses changes for which the state would forget an earlier one that a backlog still needs.
func (e *Egress) checkHistory(c *fsm.Configure, r registry) error {
	if more := len(r.changesOf(c)); more > 0 && len(e.options.State.Changes())+more > fsm.ChangesMax {
		return fmt.Errorf("remote_write: %w: %d changes of destinations since the oldest waiting sample: "+
			"deliver or skip the oldest backlog, or forget a removed destination", fsm.ErrLimit, fsm.ChangesMax)
	}
	return nil
}

// NewURL is a destination whose backlog a reload sends to another URL.
type NewURL struct {
	Destination    string
	URL            string // without credentials
	WaitingSamples uint64
	AwaitsLeader   bool // another node leads, and has not recorded this URL yet
}

// FindNewURLs returns the destinations to which Reload would give another URL.
func (e *Egress) FindNewURLs(list []Destination) (found []NewURL) {
	e.mu.Lock()
	running, isLeading := maps.Clone(e.targets), e.leading
	e.mu.Unlock()
	r, next := e.readRegistry(), map[string]*target{}
	for _, d := range list {
		next[d.Name] = &target{Destination: d, public: config.RedactURL(d.URL), entry: d.Entry()}
	}
	matches := r.match(next)
	for i := range list {
		name, url := list[i].Name, config.RedactURL(list[i].URL)
		if d, t := r[name], running[name]; matches[name] == name && (t == nil && url != d.URL || t != nil && url != t.public) {
			found = append(found, NewURL{name, client.HideKeys(url), d.Backlog.Samples, !isLeading && d.URL != url})
		}
	}
	return found
}

// describeRecord returns a part of c that is safe only if the state records it, or "".
func (e *Egress) describeRecord(ctx context.Context, c *fsm.Configure, r registry) string {
	changes := r.changesOf(c)
	for i := range c.Destinations {
		to := &c.Destinations[i]
		switch d := r[to.Name]; {
		case to.FormerName != "":
			return "renaming " + humanize.Name(to.FormerName)
		case d == nil:
		case moved.Read(append(e.additionsAfter(ctx, d, r), changes...)).Find(d.Name).Takers(0) != nil:
			return "moving series from " + humanize.Name(d.Name) + " to another destination"
		case d.Entry.Tenant != to.Tenant && e.options.State.Verification(d.Name).Last.Time != 0:
			return "changing the tenant of " + humanize.Name(d.Name) + ", which has been verified,"
		}
	}
	return ""
}

// additionsAfter returns the additions of destinations that the backlog of owner precedes. Level 9 has only their times.
func (e *Egress) additionsAfter(ctx context.Context, owner *fsm.Destination, r registry) (list []fsm.Change) {
	_, lowest := backlog.Lowest(owner)
	for _, added := range r {
		if index := e.findAddition(ctx, owner, added); index > lowest+1 {
			list = append(list, fsm.Change{Index: index, Destination: added.Name, After: added.Entry})
		}
	}
	return list
}

func (e *Egress) checkLostMove(ctx context.Context, lost movedBacklog) (refusal error) {
	err := e.visitMoved(ctx, lost, func(first *backlog.Batch, takers []string) bool {
		if age := e.options.Now().Sub(time.UnixMilli(first.Time)); age > transitMax {
			refusal = fmt.Errorf("%[1]s has a backlog of %[2]s with series that have moved to %[3]s, and another tenant, user or "+
				"URL must not get them: keep these settings until it has delivered that backlog, or let it keep the series again. "+
				"To drop them, reload with only the new rules, and run `highlander destination skip --moved %[4]s`",
				humanize.Name(lost.dest.Name), humanize.Duration(age), humanize.Names(takers), humanize.Arguments(lost.dest.Name))
		}
		return false
	})
	return cmp.Or(refusal, err)
}

// checkNewNames refuses a new name that misses being a rename only by its rules. Its newer samples would make the storage
// refuse the backlog of the former name.
func (e *Egress) checkNewNames(c *fsm.Configure, r registry) error {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		old := r[name]
		heir := slices.IndexFunc(c.Destinations, func(to fsm.Configured) bool {
			return r[to.Name] == nil && to.FormerName == "" && to.URL == old.URL && to.Login == old.Entry.Login
		})
		if heir < 0 || !slices.Contains(c.Unconfigured, name) {
			continue
		}
		if age, _ := e.ageOfBacklog(old); age > transitMax {
			return fmt.Errorf("%[1]s has a backlog of %[3]s that %[2]s would not get, because their write_relabel_configs differ: "+
				"rename it in one reload, and change the rules in another",
				humanize.Name(name), humanize.Name(c.Destinations[heir].Name), humanize.Duration(age))
		}
	}
	return nil
}
