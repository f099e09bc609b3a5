package egress

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// registry has the destinations of the state, by name.
type registry map[string]*fsm.Destination

func (e *Egress) readRegistry() registry {
	r := registry{}
	for _, d := range e.options.State.Destinations() {
		r[d.Name] = &d
	}
	return r
}

// likeness is what an entry of the configuration has in common with a recorded destination. Lower values win.
type likeness int

const (
	sameAccountAndRules likeness = iota
	sameNameAndAccount
	sameNameAndRules
	sameAccount
	sameURLAsFlag
	sameName
	unlike
)

// match returns the recorded destination that each target continues, by the target's name.
func (r registry) match(targets map[string]*target) registry {
	matches, left := registry{}, maps.Clone(r)
	var names []string
	for name, t := range targets {
		// Of a flag, and of a destination that an old release has registered, only the name is certain.
		d := r[name]
		if d != nil && (t.Positional || d.Entry.IsZero() || t.hasAccountOf(d) && t.entry.Rules == d.Entry.Rules) {
			matches[name] = d
			delete(left, name)
		} else {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	// The configured ones come first. Of the removed ones, the last is the one that the operator has renamed.
	recorded := slices.SortedFunc(maps.Values(left), func(a, b *fsm.Destination) int {
		return cmp.Or(cmp.Compare(uint64(b.Unconfigured-1), uint64(a.Unconfigured-1)), cmp.Compare(a.Name, b.Name))
	})
	for want := range unlike {
		recorded = slices.DeleteFunc(recorded, func(d *fsm.Destination) bool {
			at := slices.IndexFunc(names, func(name string) bool { return r.likeness(targets[name], d, targets) == want })
			if at >= 0 {
				matches[names[at]] = d
				names = slices.Delete(names, at, at+1)
			}
			return at >= 0
		})
	}
	return matches
}

func (t *target) hasAccountOf(d *fsm.Destination) bool {
	return t.public == d.URL && t.entry.Login == d.Entry.Login
}

func (r registry) likeness(t *target, d *fsm.Destination, targets map[string]*target) likeness {
	hasName, hasAccount, hasRules := t.Name == d.Name, t.hasAccountOf(d), t.entry.Rules == d.Entry.Rules
	isNewName, isRemovedName := r[t.Name] == nil, targets[d.Name] == nil
	switch {
	case hasAccount && hasRules && (d.Unconfigured == 0 || isNewName):
		return sameAccountAndRules
	case hasName && hasAccount:
		return sameNameAndAccount
	case hasName && hasRules:
		return sameNameAndRules
	// A new name with other rules may replace a removed one: team B takes the place of team A, and must not drop its
	// backlog. In any other case, one of the two names would take a backlog to another account.
	case hasAccount && (!isNewName || !isRemovedName || strings.HasSuffix(d.Name, formerSuffix)):
		return sameAccount
	case isOfFlag(d) && isRemovedName && slices.Equal(r.newNamesAt(d.URL, targets), []string{t.Name}):
		return sameURLAsFlag
	case hasName:
		return sameName
	}
	return unlike
}

func (r registry) newNamesAt(url string, targets map[string]*target) (names []string) {
	for name, t := range targets {
		if t.public == url && r[name] == nil {
			names = append(names, name)
		}
	}
	return names
}

func isOfFlag(d *fsm.Destination) bool {
	return d.Entry.IsFlag || d.Entry.IsZero() && config.IsNameOfFlag(d.Name)
}

// formerSuffix ends the name of a destination that has had to give its own to another one.
const formerSuffix = "-former"

// update is the difference between the state and a configuration.
type update struct {
	fsm.Configure // the new destinations come first
	// A command may be applied twice, so it cannot exchange names. Each destination whose name goes to another one is
	// therefore renamed by a command of its own first.
	freeNames []fsm.Configured
	before    registry // see match
	count     int      // of the destinations in the state
}

// compare returns the update to a configuration, and uses up r. It leaves out the targets for which isHeldBack returns
// true, as if they were not configured. isHeldBack may be nil.
func (r registry) compare(targets map[string]*target, isHeldBack func(*fsm.Destination) bool) *update {
	u, names := &update{before: r.match(targets), count: len(r)}, slices.Sorted(maps.Keys(targets))
	for _, name := range names {
		if d := r[name]; d != nil && d != u.before[name] {
			for r[d.Name] != nil || targets[d.Name] != nil {
				d.Name += formerSuffix
			}
			d.Unconfigured = 0 // as after any rename
			delete(r, name)
			r[d.Name] = d
			u.freeNames = append(u.freeNames, fsm.Configured{Name: d.Name, FormerName: name, URL: d.URL, Entry: d.Entry})
		}
	}
	var changed []fsm.Configured
	for _, name := range names {
		to, d := fsm.Configured{Name: name, URL: targets[name].public, Entry: targets[name].entry}, u.before[name]
		switch {
		case d == nil:
			u.Destinations = append(u.Destinations, to)
			continue
		case d.Name != name:
			to.FormerName = d.Name
			changed = append(changed, to)
		case isHeldBack != nil && isHeldBack(d):
			continue
		case d.Entry != to.Entry || d.URL != to.URL || d.Unconfigured != 0:
			changed = append(changed, to)
		}
		delete(r, d.Name)
	}
	u.Destinations = append(u.Destinations, changed...)
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if r[name].Unconfigured == 0 {
			u.Unconfigured = append(u.Unconfigured, name)
		}
	}
	return u
}

// changes returns the changes that the update makes, after all batches.
func (u *update) changes() (list []fsm.Change) {
	for _, to := range u.Destinations {
		if change, isChange := to.ChangeOf(u.before[to.Name], afterAll); isChange {
			change.Destination = to.Name
			list = append(list, change)
		}
	}
	return list
}

// newName returns the name that a destination of the state has after the update.
func (u *update) newName(name string) string {
	for _, renames := range [][]fsm.Configured{u.freeNames, u.Destinations} {
		if at := slices.IndexFunc(renames, func(to fsm.Configured) bool { return to.FormerName == name }); at >= 0 && name != "" {
			name = renames[at].Name
		}
	}
	return name
}
