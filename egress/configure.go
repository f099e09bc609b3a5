package egress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress/client"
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

// compare returns the command that makes the state equal to a configuration, with the new destinations first. It leaves
// out the targets for which isHeldBack returns true, as if they were not configured.
func (r registry) compare(targets map[string]*target, isHeldBack func(*fsm.Destination) bool) *fsm.Configure {
	c, formerNames := &fsm.Configure{}, r.findRenames(targets)
	var changed []fsm.Configured
	continued := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		t, d := targets[name], r[name]
		if d != nil && isHeldBack(d) {
			continue
		}
		to := fsm.Configured{Name: name, FormerName: formerNames[name], URL: t.public, Entry: t.entry}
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
	return c
}

// findRenames returns the removed destinations that continue under a new name, by that name. They must have the same URL,
// login and rules. For a flag's destination, it is enough that only one new name has its URL.
func (r registry) findRenames(targets map[string]*target) map[string]string {
	formerNames := map[string]string{}
	var removed []*fsm.Destination
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if targets[name] == nil {
			removed = append(removed, r[name])
		}
	}
	// The one that was removed last is the one that the operator has renamed.
	slices.SortStableFunc(removed, func(a, b *fsm.Destination) int {
		return cmp.Compare(uint64(b.Unconfigured-1), uint64(a.Unconfigured-1))
	})
	for _, old := range removed {
		heirs := slices.DeleteFunc(slices.Sorted(maps.Keys(targets)), func(name string) bool {
			return targets[name].public != old.URL || !r.isNew(name, old)
		})
		for _, name := range heirs {
			entry := targets[name].entry
			isSameLogin := entry.Login == old.Entry.Login
			if formerNames[name] == "" && (isSameLogin && entry.Rules == old.Entry.Rules || isOfFlag(old) && len(heirs) == 1) {
				formerNames[name] = old.Name
				break
			}
		}
	}
	return formerNames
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
	c := r.compare(targets, isHeldBack)
	unrecorded = map[string]bool{}
	for i := range c.Destinations {
		unrecorded[c.Destinations[i].Name] = true
	}
	e.limitCommand(c, r)
	if len(c.Destinations)+len(c.Unconfigured) == 0 {
		return unrecorded
	}
	if err == nil {
		err = e.commitEntries(ctx, c, targets)
	}
	for i := range c.Destinations {
		to := &c.Destinations[i]
		unrecorded[to.Name] = err != nil
		if ctx.Err() == nil {
			e.reportRegistration(to, r[to.Name], err)
		}
	}
	return unrecorded
}

// limitCommand removes the destinations from c that the state or the command has no room for.
func (e *Egress) limitCommand(c *fsm.Configure, r registry) {
	total, bytes := len(r), 0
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
func (e *Egress) commitEntries(ctx context.Context, c *fsm.Configure, targets map[string]*target) error {
	var stopping sync.WaitGroup
	for lane, d := range e.currentDeliveries() {
		isChanged := slices.Contains(c.Unconfigured, lane.Destination) || slices.ContainsFunc(c.Destinations, func(to fsm.Configured) bool {
			return lane.Destination == to.Name || lane.Destination == to.FormerName
		})
		// The rules of a taker also filter the moved series.
		if at, _, _ := lane.Position(e.options.State); isChanged || d.memory.moved.After(at) != nil {
			stopping.Go(func() { d.halt(stopWithin) })
		}
	}
	stopping.Wait()
	for _, lost := range e.readRegistry().findLostMoves(c, e.options.State.Changes(), targets) {
		if err := e.listMovedAsGaps(ctx, lost, fsm.CauseMoved); err != nil {
			return err
		}
	}
	c.Time = e.options.Now().UnixMilli()
	return e.commitOnce(ctx, c)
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
