package sim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// This file has the operator, who changes the destinations.

const (
	eventChange      = "the configuration changes"
	eventRefused     = "a reload is refused"
	eventTeamsOutage = "the second storage fails"
)

// way says how a new file comes into force. A restart and a new leader replace only the part of a node that delivers,
// because they would otherwise be a further fault for the sources. Elections and power failures are faults of their own.
type way string

const (
	byReload    way = "a reload"
	byRestart   way = "a restart"
	byEmptyDisk way = "a new leader with an empty disk" // unlike a restart, the former one does not stop in order
)

// version is a configuration that has been in force.
type version struct {
	entries
	way          way
	began, ended time.Duration     // the change to it, until all its destinations were registered
	index        uint64            // of the command that has recorded it, or of the log when the change ended
	cursors      map[string]uint64 // the lowest cursor of each destination when the change began
}

func (w *world) inForce() entries { return w.versions[len(w.versions)-1].entries }

// edit changes a copy of the entries. It returns nil if it does not apply to them.
type edit func(entries) entries

// change puts an edited file into force on all nodes, unless the leader refuses it.
func (w *world) change(how way, text string, edit edit) {
	c := w.cluster
	c.changing <- struct{}{}
	defer func() { <-c.changing }()
	running, leader := w.inForce(), c.leader.Load()
	next := version{entries: edit(slices.Clone(running)), way: how, began: w.now(), index: math.MaxUint64, cursors: map[string]uint64{}}
	if next.entries == nil {
		return
	}
	for _, d := range c.state.Load().Destinations() {
		lowest, _ := d.LowestCursor()
		next.cursors[d.Name] = lowest.Cursor
	}
	if how == byReload {
		if err := leader.reload(next.entries); err != nil {
			w.note(event{at: w.now(), kind: eventRefused, text: fmt.Sprint(text, ": ", err)})
			return
		}
	}
	w.configuredAt.Store(0)
	w.versions = append(w.versions, next)
	for _, n := range c.nodes {
		p := n.process.Load()
		if p != leader && (how != byReload || p.reload(next.entries) != nil) {
			p.openDelivery()
		}
	}
	if how != byReload {
		leader.restartDelivery(how)
	}
	w.awaitRegistration(leader)
	w.note(event{at: next.began, until: w.now(), kind: eventChange, text: fmt.Sprintf("%s, by %s: %s", text, how, w.file(next.entries))})
}

func (p *process) reload(next entries) error {
	return p.delivery.Reload(p.cluster.world.destinationsOf(next))
}

func (p *process) restartDelivery(how way) {
	if how == byRestart {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = p.delivery.Quiesce(ctx) // a node stops even if a request is still in flight
	}
	p.stopDelivery()
	time.Sleep(electionTime)
	p.openDelivery()
	p.startDelivery()
}

// awaitRegistration ends the change to the last version.
func (w *world) awaitRegistration(leader *process) {
	v := &w.versions[len(w.versions)-1]
	isMissing := func(to egress.Destination) bool {
		d, _ := w.cluster.state.Load().Destination(to.Name)
		return d.URL != to.URL || d.Entry != to.Entry()
	}
	isLeftOver := func(d fsm.Destination) bool {
		return d.Unconfigured == 0 && !slices.ContainsFunc(v.entries, func(e entry) bool { return e.name == d.Name })
	}
	configured := w.destinationsOf(v.entries)
	expect.NoError(w.t, leader.delivery.AwaitChanges(context.Background()))
	for slices.ContainsFunc(configured, isMissing) || slices.ContainsFunc(w.cluster.state.Load().Destinations(), isLeftOver) {
		if time.Sleep(10 * time.Millisecond); w.now() > v.began+time.Minute {
			w.t.Error("a destination is not registered:", w.file(v.entries))
			break
		}
	}
	v.ended = w.now()
	v.index = cmp.Or(w.configuredAt.Load(), w.cluster.state.Load().Applied())
}

// forget gives up the backlog of a destination that was removed.
func (w *world) forget(name string) {
	d, isKnown := w.cluster.state.Load().Destination(name)
	isConfigured := slices.ContainsFunc(w.inForce(), func(e entry) bool { return e.name == name })
	if isKnown && !isConfigured {
		w.forgotten[name] = d
		w.cluster.command(&fsm.DestinationOp{Op: fsm.OpForget, Name: name, Time: unixMilli(w.now())})
	}
}

// failTeams makes the second storage respond to every request with a status.
func (w *world) failTeams(status int32) (end func()) {
	began := w.now()
	w.teams.failsWith.Store(status)
	return func() {
		w.teams.failsWith.Store(0)
		w.note(event{at: began, until: w.now(), kind: eventTeamsOutage, text: fmt.Sprint(status)})
	}
}

// Edits.

// restID is the id of the first entry of the second storage.
const restID = 1

// newName returns a name for a destination, user, tenant or path that the world has not had.
func (w *world) newName(prefix string) string {
	w.lastName++
	return fmt.Sprint(prefix, w.lastName)
}

// newID is for an entry that is added to those with which a world may begin.
func (w *world) newID() int {
	w.lastName++
	return restID + len(allTeams) + w.lastName
}

func editEntry(id int, do func(*entry)) edit {
	return func(list entries) entries {
		e := list.find(id)
		if e == nil {
			return nil
		}
		do(e)
		return list
	}
}

// rest returns the entry that gets the series without a team, or nil.
func (list entries) rest() *entry {
	if i := slices.IndexFunc(list, func(e entry) bool { return e.id != 0 && !e.isOfTeams }); i >= 0 {
		return &list[i]
	}
	return nil
}

// addTeam follows the guide: the team gets a tenant at a host, and rest drops its series.
func (w *world) addTeam(team teams, host string) edit {
	return func(list entries) entries {
		rest := list.rest()
		if rest == nil || slices.ContainsFunc(list, func(e entry) bool { return e.isOfTeams && e.teams&team != 0 }) {
			return nil
		}
		rest.teams |= team
		added := *rest
		added.id = w.newID()
		added.name = w.newName("team")
		added.tenant = added.name
		added.isOfTeams = true
		added.teams = team
		if host != "" {
			added.host = host
		}
		return append(list, added)
	}
}

// moveTeam gives a team to an existing entry, and takes it from all others.
func moveTeam(team teams, to int) edit {
	return func(list entries) entries {
		if list.find(to) == nil {
			return nil
		}
		for i := range list[1:] {
			e := &list[1+i]
			e.teams &^= team
			if (e.id == to) == e.isOfTeams {
				e.teams |= team
			}
		}
		return list
	}
}

func removeEntry(id int) edit {
	return func(list entries) entries { return slices.DeleteFunc(list, func(e entry) bool { return e.id == id }) }
}

func (w *world) rename(id int) edit {
	return editEntry(id, func(e *entry) { e.name = w.newName("renamed") })
}

// exchangeNames gives each of two entries the name of the other.
func exchangeNames(a, b int) edit {
	return func(list entries) entries {
		first, second := list.find(a), list.find(b)
		if first == nil || second == nil {
			return nil
		}
		first.name, second.name = second.name, first.name
		return list
	}
}

// rollBack returns to the file before the last change, unless that has removed an entry.
func (w *world) rollBack(list entries) entries {
	before := w.versions[max(len(w.versions)-2, 0)].entries
	if slices.ContainsFunc(before, func(e entry) bool { return list.find(e.id) == nil }) {
		return nil
	}
	return slices.Clone(before)
}

func (w *world) changeUser(id int) edit {
	return editEntry(id, func(e *entry) { e.user = w.newName("user") })
}

// replace puts another account in the place of an entry, with a new name and the same URL.
func (w *world) replace(id int) edit {
	return editEntry(id, func(e *entry) {
		e.id = w.newID()
		e.name = w.newName("other")
		e.user = e.name
	})
}
