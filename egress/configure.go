package egress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
)

// commandBytesMax bounds the destinations of one fsm.Configure. Those that do not fit follow in the next one.
const commandBytesMax = fsm.MaxEntryBytes / 4 * 3

// registry has the destinations of the state, by name.
type registry map[string]*fsm.Destination

func (e *Egress) readRegistry() registry {
	r := registry{}
	for _, d := range e.options.State.Destinations() {
		r[d.Name] = &d
	}
	return r
}

// asideSuffix ends the name of a destination that has had to give its own to another one.
const asideSuffix = "-former"

// compare returns the command that makes the state equal to a configuration, with the new destinations first. It leaves
// out the targets for which isHeldBack returns true, as if they were not configured.
//
// A command may be applied twice, so it cannot exchange names. Destinations whose names go to others are therefore first
// renamed by the commands in aside. compare does that in r.
func (r registry) compare(targets map[string]*target, isHeldBack func(*fsm.Destination) bool) (c *fsm.Configure, aside []fsm.Configured) {
	matches, continues := r.match(targets), map[string]*fsm.Destination{}
	for name, recorded := range matches {
		continues[name] = r[recorded]
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		if d := r[name]; d != nil && d != continues[name] && !d.Entry.IsZero() {
			for r[d.Name] != nil || targets[d.Name] != nil {
				d.Name += asideSuffix
			}
			delete(r, name)
			r[d.Name], d.Unconfigured = d, 0
			aside = append(aside, fsm.Configured{Name: d.Name, FormerName: name, URL: d.URL, Entry: d.Entry})
		}
	}
	c = &fsm.Configure{}
	var changed []fsm.Configured
	continued := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		t, d := targets[name], r[name]
		if d != nil && isHeldBack(d) {
			continue
		}
		to := fsm.Configured{Name: name, URL: t.public, Entry: t.entry}
		if former := continues[name]; former != nil && former != d {
			to.FormerName = former.Name
		}
		continued[name] = true
		continued[to.FormerName] = true
		switch {
		case d == nil && to.FormerName == "":
			c.Destinations = append(c.Destinations, to)
		case d == nil || to.FormerName != "" || d.Entry != to.Entry || d.URL != to.URL || d.Unconfigured != 0:
			changed = append(changed, to)
		}
	}
	c.Destinations = append(c.Destinations, changed...)
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if !continued[name] && r[name].Unconfigured == 0 {
			c.Unconfigured = append(c.Unconfigured, name)
		}
	}
	return c, aside
}

// match returns the recorded destination that each target continues, by their names. The best matches are made first.
func (r registry) match(targets map[string]*target) map[string]string {
	// Of the removed ones, the last is the one that the operator has renamed.
	recorded := slices.SortedFunc(maps.Values(r), func(a, b *fsm.Destination) int {
		return cmp.Or(cmp.Compare(uint64(b.Unconfigured-1), uint64(a.Unconfigured-1)), cmp.Compare(a.Name, b.Name))
	})
	names, matches, isTaken := slices.Sorted(maps.Keys(targets)), map[string]string{}, map[string]bool{}
	for rank := range noMatch {
		for _, d := range recorded {
			for _, name := range names {
				if !isTaken[d.Name] && matches[name] == "" && r.rank(targets[name], d, targets) == rank {
					matches[name], isTaken[d.Name] = d.Name, true
				}
			}
		}
	}
	return matches
}

const noMatch = 7

// rank says how well a target matches a recorded destination; 0 is best. Two of account, rules and name beat one.
func (r registry) rank(t *target, d *fsm.Destination, targets map[string]*target) int {
	namesake := r[t.Name]
	hasName, hasRules, hasAccount := namesake == d, t.entry.Rules == d.Entry.Rules, t.public == d.URL && t.entry.Login == d.Entry.Login
	isOnlyHeir := func() bool {
		for name, other := range targets {
			if (other.public == d.URL && r.isNew(name, d)) != (other == t) {
				return false
			}
		}
		return true
	}
	switch {
	case hasName && (hasAccount && hasRules || t.Positional):
		return 0
	case !hasName && namesake != nil && namesake.Entry.IsZero() && !r.isNew(t.Name, d):
		return noMatch
	case hasAccount && hasRules && (d.Unconfigured == 0 || r.isNew(t.Name, d)):
		return 1
	case hasName && hasAccount:
		return 2
	case hasName && hasRules:
		return 3
	case hasAccount && (namesake != nil || targets[d.Name] != nil || strings.HasSuffix(d.Name, asideSuffix)):
		return 4 // only if a name would otherwise take a backlog to another account
	case isOfFlag(d) && targets[d.Name] == nil && isOnlyHeir():
		return 5
	case hasName:
		return 6
	}
	return noMatch
}

// isNew reports whether a name can take over from old. At feature level 9 it may have been registered beside old, which
// does no harm as long as it has sent nothing.
func (r registry) isNew(name string, old *fsm.Destination) bool {
	d := r[name]
	return d == nil || d.Entry.IsZero() && d.Backlog.Samples == d.Accepted && old.Cursor < d.Cursor && len(d.Tenants) == 0
}

func isOfFlag(d *fsm.Destination) bool {
	return d.Entry.IsFlag || d.Entry.IsZero() && config.IsNameOfFlag(d.Name)
}

// recordDestinations writes the configuration into the log. It returns the destinations that must not be delivered to,
// because their entry is not recorded yet. The caller holds startStop.
func (e *Egress) recordDestinations(ctx context.Context, targets map[string]*target) (unrecorded map[string]bool) {
	// A destination that is named by its position on the command line keeps its URL while samples wait for that URL.
	isHeldBack := func(d *fsm.Destination) bool {
		t := targets[d.Name]
		return t.Positional && d.URL != t.public && e.waitsForFormerURL(ctx, d, targets)
	}
	if e.options.State.FeatureLevel() < fsm.Level10 {
		e.registerURLs(ctx, targets, isHeldBack)
		return nil
	}
	var err error
	r := e.readRegistry()
	if e.hasNotesToImport(r) {
		err = e.importNotes(ctx, targets)
		r = e.readRegistry()
	}
	c, aside := r.compare(targets, isHeldBack)
	unrecorded = map[string]bool{}
	for i := range c.Destinations {
		unrecorded[c.Destinations[i].Name] = true
	}
	e.limitCommand(c, r)
	if len(c.Destinations)+len(c.Unconfigured) == 0 {
		return unrecorded
	}
	if err == nil {
		err = e.commitEntries(ctx, c, aside, r, targets)
	}
	for i := range c.Destinations {
		to := &c.Destinations[i]
		unrecorded[to.Name] = err != nil || to.Entry != targets[to.Name].entry
		if ctx.Err() == nil {
			e.reportRegistration(to, r[to.Name], err)
		}
	}
	return unrecorded
}

// limitCommand removes the destinations from c that the state or the command has no room for. First it replaces rules by
// their hashes, so that the change still takes effect at one index. Their texts follow in later commands.
func (e *Egress) limitCommand(c *fsm.Configure, r registry) {
	total, bytes, rulesBytes := len(r), 0, 0
	for i := range c.Destinations {
		to := &c.Destinations[i]
		if rulesBytes += len(to.Rules); rulesBytes > fsm.RulesBytesMax && !moved.IsHash(to.Rules) {
			to.Rules = moved.Hash(to.Rules)
		}
	}
	c.Destinations = slices.DeleteFunc(c.Destinations, func(to fsm.Configured) bool {
		entry, err := fsm.Encode(&fsm.Configure{Destinations: []fsm.Configured{to}})
		if err == nil && r[to.Name] == nil && to.FormerName == "" {
			if total++; total > fsm.DestinationsMax {
				err = fmt.Errorf("%w: %d destinations", fsm.ErrLimit, fsm.DestinationsMax)
			}
		}
		if err != nil {
			e.reportRegistration(&to, r[to.Name], err)
			return true
		}
		bytes += len(entry)
		return bytes > commandBytesMax
	})
}

// commitEntries commits c. It first stops the deliveries that c changes, so that none of them passes a later batch with
// its former rules.
func (e *Egress) commitEntries(ctx context.Context, c *fsm.Configure, aside []fsm.Configured, r registry, targets map[string]*target) error {
	var stopping sync.WaitGroup
	for lane, d := range e.currentDeliveries() {
		isChanged := slices.Contains(c.Unconfigured, lane.Destination) || slices.ContainsFunc(c.Destinations, func(to fsm.Configured) bool {
			return lane.Destination == to.Name || lane.Destination == to.FormerName
		})
		// The rules of a taker also filter the moved series.
		at, _, _ := lane.Position(e.options.State)
		if isChanged || slices.ContainsFunc(d.memory.changes, func(c fsm.Change) bool { return c.Destination == lane.Destination && c.Index > at }) {
			stopping.Go(func() { d.halt(stopWithin) })
		}
	}
	stopping.Wait()
	if err := e.checkHistory(c, r); err != nil {
		return err
	}
	now := e.options.Now().UnixMilli()
	for _, to := range aside {
		delete(e.memories, to.FormerName) // what was learned under that name is about another storage
		e.mu.Lock()
		maps.DeleteFunc(e.deliveries, func(lane backlog.Lane, _ *delivery) bool { return lane.Destination == to.FormerName })
		e.mu.Unlock()
		if err := e.commitOnce(ctx, &fsm.Configure{Destinations: []fsm.Configured{to}, Time: now}); err != nil {
			return err
		}
	}
	for _, lost := range r.findLostMoves(c, e.options.State.Changes(), targets) {
		if err := e.listMovedAsGaps(ctx, lost, fsm.CauseMoved); err != nil {
			return err
		}
	}
	// The changes in the state have no URL. So a new one is recorded afterwards, together with giving up the moved series.
	commands := []*fsm.Configure{{Destinations: slices.Clone(c.Destinations), Unconfigured: c.Unconfigured, Time: now}}
	for i, to := range c.Destinations {
		if d := r[cmp.Or(to.FormerName, to.Name)]; d != nil && d.URL != to.URL {
			commands[0].Destinations[i].URL, to.FormerName = d.URL, ""
			commands = append(commands, &fsm.Configure{Destinations: []fsm.Configured{to}, GiveUp: to.Name, Time: now})
		}
	}
	for _, command := range commands {
		if err := e.commitOnce(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

// commitOnce gives up after registerWithin.
func (e *Egress) commitOnce[C *fsm.Configure | *fsm.DestinationOp](ctx context.Context, c C) error {
	once, cancel := context.WithTimeout(ctx, registerWithin)
	defer cancel()
	return e.raft.Commit(once, c)
}

// registerURLs writes new destinations and new URLs into the log, which is all that feature level 9 records.
func (e *Egress) registerURLs(ctx context.Context, targets map[string]*target, isHeldBack func(*fsm.Destination) bool) {
	r := e.readRegistry()
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		url := targets[name].public
		if d := r[name]; d != nil && (d.URL == url || isHeldBack(d)) {
			continue
		}
		err := e.commitOnce(ctx, &fsm.DestinationOp{Op: fsm.OpRegister, Name: name, URL: url, Time: e.options.Now().UnixMilli()})
		if ctx.Err() != nil {
			return
		}
		e.reportRegistration(&fsm.Configured{Name: name, URL: url}, r[name], err)
	}
}

// reportRegistration logs the outcome of recording a destination, and keeps an error for the status. before may be nil.
func (e *Egress) reportRegistration(to *fsm.Configured, before *fsm.Destination, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	logger := e.options.Logger.With("destination", to.Name)
	if err != nil {
		if e.problems[to.Name] == "" {
			logger.Error("cannot register a destination in the raft log; the leader tries again", "err", err)
		}
		e.problems[to.Name] = err.Error()
		return
	}
	delete(e.problems, to.Name)
	switch {
	case to.FormerName != "":
		logger.Info("destination renamed; it keeps its backlog", "former_name", to.FormerName)
	case before == nil:
		logger.Info("destination registered", "url", client.HideKeys(to.URL))
	case before.URL != to.URL:
		logger.Info("destination has a new url", "url", client.HideKeys(to.URL))
	}
}

// waitsForFormerURL says whether a destination's backlog is meant for the URL in the log, and not for its target's.
// Batches that were accepted after this node got the new URL are meant for that one. But if the former URL has only
// moved to another position, it is still owed all that earlier leaders have accepted.
func (e *Egress) waitsForFormerURL(ctx context.Context, dest *fsm.Destination, targets map[string]*target) bool {
	if dest.Backlog.Entries == 0 {
		return false
	}
	changedAt := targets[dest.Name].since
	for _, t := range targets {
		if t.public == dest.URL && e.ledSince.After(changedAt) {
			changedAt = e.ledSince
		}
	}
	first, _ := e.oldestBatch(ctx, dest)
	return first == nil || first.Time <= changedAt.UnixMilli()
}
