package egress

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
)

// commandBytesMax bounds the destinations of one fsm.Configure. Those that do not fit follow in the next one.
const commandBytesMax = fsm.MaxEntryBytes / 4 * 3

// recordDestinations writes the configuration into the log. It returns the destinations that must not be delivered to,
// because their entry is not recorded yet. The caller holds startStop.
func (e *Egress) recordDestinations(ctx context.Context, targets map[string]*target) (unrecorded map[string]bool) {
	// A destination that is named by its position on the command line keeps its URL while samples wait for that URL.
	isHeldBack := func(d *fsm.Destination) bool {
		t := targets[d.Name]
		return t.Positional && d.URL != t.public && e.waitsForFormerURL(ctx, d, targets)
	}
	var err error
	r := e.readRegistry()
	if e.hasNotesToImport(r) {
		err = e.importNotes(ctx, r, targets)
		r = e.readRegistry()
	}
	u := r.compare(targets, isHeldBack)
	unrecorded = map[string]bool{}
	for _, to := range u.Destinations {
		unrecorded[to.Name] = true
	}
	e.limitCommand(u)
	if len(u.Destinations)+len(u.Unconfigured) == 0 {
		return unrecorded
	}
	if err == nil {
		err = e.commitUpdate(ctx, u, targets)
	}
	for _, to := range u.Destinations {
		lacksRules := to.Entry != targets[to.Name].entry
		unrecorded[to.Name] = err != nil || lacksRules
		if err == nil && lacksRules {
			notify(e.changed)
		}
		if ctx.Err() == nil {
			e.reportRegistration(&to, u.before[to.Name], err)
		}
	}
	return unrecorded
}

// limitCommand removes the destinations from u that the state or the command has no room for. First it replaces rules by
// their hashes, so that the change still takes effect at one index. Their texts follow in later commands.
func (e *Egress) limitCommand(u *update) {
	total, bytes, rulesBytes := u.count, 0, 0
	for i := range u.Destinations {
		to := &u.Destinations[i]
		if rulesBytes += len(to.Rules); rulesBytes > fsm.RulesBytesMax && !moved.IsHash(to.Rules) {
			to.Rules = moved.Hash(to.Rules)
		}
	}
	u.Destinations = slices.DeleteFunc(u.Destinations, func(to fsm.Configured) bool {
		entry, err := fsm.Encode(&fsm.Configure{Destinations: []fsm.Configured{to}})
		if err == nil && u.before[to.Name] == nil {
			if total++; total > fsm.DestinationsMax {
				err = fmt.Errorf("%w: %d destinations", fsm.ErrLimit, fsm.DestinationsMax)
			}
		}
		if err != nil {
			e.reportRegistration(&to, u.before[to.Name], err)
			return true
		}
		bytes += len(entry)
		return bytes > commandBytesMax
	})
}

// commitUpdate first lists the moved series that u gives up as gaps. A new leader can continue after any of its commands.
func (e *Egress) commitUpdate(ctx context.Context, u *update, targets map[string]*target) error {
	if err := e.checkHistory(u); err != nil {
		return err
	}
	e.haltAffected(u)
	lost, now := u.findLostMoves(e.options.State.Changes(), targets), e.options.Now().UnixMilli()
	for _, to := range u.freeNames {
		delete(e.memories, to.FormerName) // what was learned under that name is about another storage
		e.mu.Lock()
		maps.DeleteFunc(e.deliveries, func(lane backlog.Lane, _ *delivery) bool { return lane.Destination == to.FormerName })
		e.mu.Unlock()
		if err := e.commitOnce(ctx, &fsm.Configure{Destinations: []fsm.Configured{to}, Time: now}); err != nil {
			return err
		}
	}
	for _, m := range lost {
		if err := e.listMovedAsGaps(ctx, m, fsm.CauseMoved); err != nil {
			return err
		}
	}
	// The changes in the state have no URL. So a new one is recorded afterwards, together with giving up the moved series.
	commands := []*fsm.Configure{{Destinations: slices.Clone(u.Destinations), Unconfigured: u.Unconfigured, Time: now}}
	for i, to := range u.Destinations {
		if d := u.before[to.Name]; d != nil && d.URL != to.URL {
			commands[0].Destinations[i].URL = d.URL
			to.FormerName = ""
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

// haltAffected stops the deliveries that u changes, so that none of them passes a later batch with its former rules.
// Any change can also decide whether the series in another destination's backlog have moved.
func (e *Egress) haltAffected(u *update) {
	var stopping sync.WaitGroup
	for lane, d := range e.currentDeliveries() {
		name := lane.Destination
		isChanged := u.newName(name) != name || slices.Contains(u.Unconfigured, name) ||
			slices.ContainsFunc(u.Destinations, func(to fsm.Configured) bool { return to.Name == name })
		at, _, _ := lane.Position(e.options.State)
		if isChanged || slices.ContainsFunc(d.memory.changes, func(c fsm.Change) bool { return c.Destination == name && c.Index > at }) {
			stopping.Go(func() { d.halt(stopWithin) })
		}
	}
	stopping.Wait()
}

// commitOnce gives up after registerWithin.
func (e *Egress) commitOnce(ctx context.Context, c *fsm.Configure) error {
	once, cancel := context.WithTimeout(ctx, registerWithin)
	defer cancel()
	return e.raft.Commit(once, c)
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
