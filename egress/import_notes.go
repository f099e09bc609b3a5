package egress

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
)

// Note is what releases 1.12.0 and 1.13.0 have saved about a destination on this node. The first leader that finds
// no entry for that destination in the state imports it.
type Note struct {
	fsm.Entry
	TenantChanged int64 // in Unix milliseconds; 0 if it never has
	// Before has the rules that it had when each other destination was added, if they have changed since.
	Before map[string]string
}

// NotedRules returns write_relabel_configs in JSON as the rules of a Note, or "" if they cannot be read.
func NotedRules(saved []byte) string {
	if rules := moved.Decode(string(saved)); rules != nil {
		return moved.Encode(rules.Configs)
	}
	return ""
}

// addedWithin is how much later than the time of a registration a batch that precedes it in the log may be.
const addedWithin = 2 * time.Second

// hasNotesToImport reports whether a destination has a note, and no entry in the state.
func (e *Egress) hasNotesToImport(r registry) bool {
	for name := range e.options.Notes {
		if d := r[name]; d != nil && d.Entry.IsZero() {
			return true
		}
	}
	return false
}

// importNotes moves the notes into the state.
func (e *Egress) importNotes(ctx context.Context, r registry, targets map[string]*target) error {
	for _, change := range e.notedChanges(ctx, r, targets) {
		if err := e.commitOnce(ctx, &fsm.Configure{Past: []fsm.Change{change}}); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r)) {
		note := e.options.Notes[name]
		if note.IsZero() || !r[name].Entry.IsZero() {
			continue
		}
		to := fsm.Configured{Name: name, URL: r[name].URL, Entry: note.Entry, TenantChanged: note.TenantChanged}
		if err := e.commitOnce(ctx, &fsm.Configure{Destinations: []fsm.Configured{to}}); err != nil {
			return err
		}
	}
	return nil
}

// notedChanges returns the former rules of the notes, and the additions of destinations while their owners had a backlog,
// in the order of the log.
func (e *Egress) notedChanges(ctx context.Context, r registry, targets map[string]*target) (list []fsm.Change) {
	for _, name := range slices.Sorted(maps.Keys(r)) {
		note, t := e.options.Notes[name], targets[name]
		if t == nil || !r[name].Entry.IsZero() || note.Rules == "" || len(note.Before) == 0 && note.Rules == t.entry.Rules {
			continue
		}
		for _, taker := range slices.Sorted(maps.Keys(targets)) {
			if taker == name || r[taker] == nil {
				continue
			}
			index := e.findAddition(ctx, r[name], r[taker])
			if index == 0 {
				continue
			}
			list = append(list, fsm.Change{Index: index, Destination: taker, After: targets[taker].entry})
			if rules, hasChanged := note.Before[taker]; hasChanged {
				before := note.Entry
				before.Rules = rules
				list = append(list, fsm.Change{Index: index + 1, Destination: name, Before: before, After: note.Entry})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b fsm.Change) int { return cmp.Compare(a.Index, b.Index) })
	return list
}

// findAddition returns the index from which added certainly gets all batches. It returns 0 if the backlog of owner has
// none from before.
func (e *Egress) findAddition(ctx context.Context, owner, added *fsm.Destination) (index uint64) {
	if added.Added <= owner.Added {
		return 0
	}
	_, lowest := backlog.Lowest(owner)
	for b, err := range e.log.Read(ctx, backlog.Lane{}, lowest, e.options.State.Applied()) {
		if err != nil {
			return index
		}
		if !b.IsInBacklogs() {
			continue
		}
		if b.Time >= added.Added+addedWithin.Milliseconds() {
			break
		}
		index = b.Index + 1
	}
	return index
}
