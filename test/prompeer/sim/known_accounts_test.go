package sim

import (
	"net/http"
	"slices"
	"time"
)

// knownOfAccounts has the known faults that checkAccounts finds. All but the last have one root: each node remembers
// former accounts and rules on its own disk, and the replicated state does not have them.
var knownOfAccounts = []knownFault{
	{
		// Former rules apply only to batches from before the other destination was added.
		name:     "moved-to-existing",
		scenario: "a team moves between two existing tenants in an outage",
		explains: lostAfterMove(func(m move) bool { return m.before.find(m.taker.id) != nil }),
	},
	{
		// Series count as moved only between destinations with the same host.
		name:     "moved-to-other-host",
		scenario: "a team is added at another host name in an outage",
		explains: lostAfterMove(func(m move) bool {
			return m.anyVersion(func(_ version, owner, taker *entry) bool { return owner.host != taker.host })
		}),
	},
	{
		name:     "moved-and-empty-disk",
		scenario: "a team is added in an outage, and a node with an empty disk then leads",
		explains: lostAfterMove(func(m move) bool { return m.world.hadLeaderWithout(m.moved-1, m.last) }),
	},
	{
		// A reload would be refused. After a restart the former rules are gone, and no gap is listed.
		name:     "moved-and-restart",
		scenario: "a team is added in an outage, and a restart then changes the user",
		explains: lostAfterMove(func(m move) bool { return m.losesFormerRules(func(v version) bool { return v.way != byReload }) }),
	},
	{
		// A reload is not refused for a backlog of up to five seconds.
		name: "moved-in-transit",
		explains: lostAfterMove(func(m move) bool {
			isInTransit := m.logged.at >= m.world.versions[m.moved].began-5*time.Second
			return isInTransit && m.losesFormerRules(func(version) bool { return true })
		}),
	},
	{
		// The end of the former rules is a time of the leader's clock, and not a position in the log.
		name: "moved-by-wrong-clock",
		explains: func(v *view, f failure) bool {
			d := f.delivery
			return slices.ContainsFunc(v.versions[1:], func(change version) bool {
				isWrong := v.happened(eventNodeClock, change.began, change.ended) != v.happened(eventNodeClock, d.logged.at, d.logged.at)
				hasTaker := slices.ContainsFunc(change.entries, func(e entry) bool {
					_, existed := change.cursors[e.name]
					return !existed && e.isOfTeams && e.keeps(d.series)
				})
				return isWrong && hasTaker && (f.is(kindLeak) || d.moved > 0)
			})
		},
	},
	{
		// A rename is guessed from the URL, and only in the plain case.
		name:     "rename-not-recognized",
		scenario: "a team's destination is renamed by a restart in an outage",
		explains: func(v *view, f failure) bool { return f.is(kindStranded) && !v.isPlainRename(f.delivery) },
	},
	{
		// A node that never ran the former entry does not know its login, and takes the new one for a rename.
		name:     "replaced-and-empty-disk",
		scenario: "an entry is replaced by another account in an outage, and a node with an empty disk then leads",
		explains: func(v *view, f failure) bool {
			d := f.delivery
			return slices.ContainsFunc(v.successions(), func(s succession) bool {
				if f.is(kindLeak) {
					isOlder := d.logged.index <= v.versions[s.added].index
					return isOlder && v.hasSentTo(s.heir, d) && v.hadLeaderWithout(s.last, v.versionAt(d.arrival.at))
				}
				// What has gone to the other account is no longer in the backlog of the removed entry.
				return f.is(kindAccountLacks, kindUnendedForm) && s.removed == d.id && v.hadLeaderWithout(s.last, len(v.versions))
			})
		},
	},
	{
		// Only the leader that has seen the change knows which of the delivered samples went to another account.
		name: "probe-of-former-account",
		explains: func(v *view, f failure) bool {
			d := f.delivery
			changed := v.versions[v.firstVersionWith(d)]
			isNewLeader := func(s deliveryStart) bool { return s.at >= changed.began && s.at <= d.arrival.at }
			return f.is(kindLeak) && d.arrival.isAlone && d.logged.index <= changed.index && slices.ContainsFunc(v.deliveries, isNewLeader)
		},
	},
	{
		// Each lane remembers the bounds of histograms for itself. A marker in another lane than the last value is not converted.
		name: "marker-in-another-lane",
		explains: func(v *view, f failure) bool {
			converted := v.lastConverted(*f.delivery)
			return f.is(kindUnendedForm) && converted > 0 && v.lastLane[f.delivery.name] > converted
		},
	},
}

// move is the change that has moved the series of a waiting sample to another destination.
type move struct {
	*delivery
	world  *world
	before entries
	taker  *entry
}

func lostAfterMove(isCause func(move) bool) func(*view, failure) bool {
	return func(v *view, f failure) bool {
		d := f.delivery
		if !f.is(kindAccountLacks, kindUnendedForm, kindUnreported) || d.moved == 0 {
			return false
		}
		return isCause(move{d, v.world, v.versions[d.moved-1].entries, v.versions[d.moved].keeperBesides(d.id, d.series)})
	}
}

// anyVersion reports whether a condition holds in a version from the move on, while the sample may have been waiting.
func (m move) anyVersion(holds func(v version, owner, taker *entry) bool) bool {
	return slices.ContainsFunc(m.world.versions[m.moved:m.last+1], func(v version) bool {
		return holds(v, v.find(m.id), v.keeperBesides(m.id, m.series))
	})
}

// losesFormerRules reports whether a certain change has given the owner another account, or the taker another name.
func (m move) losesFormerRules(isCertain func(version) bool) bool {
	lastOwner, lastTaker := m.before.find(m.id), m.taker
	return m.anyVersion(func(v version, owner, taker *entry) bool {
		isChanged := !owner.hasAccountOf(lastOwner) || taker != nil && taker.name != lastTaker.name
		lastOwner = owner
		if taker != nil {
			lastTaker = taker
		}
		return isChanged && isCertain(v)
	})
}

// hadLeaderWithout reports whether a node has delivered whose disk was emptied after a version, up to the last one.
func (w *world) hadLeaderWithout(version, last int) bool {
	isWithout := func(s deliveryStart) bool { return s.knowsFrom > version && s.knowsFrom <= last }
	return version >= 0 && slices.ContainsFunc(w.deliveries, isWithout)
}

// versionAt returns the last version whose change had begun at a moment.
func (w *world) versionAt(at time.Duration) (n int) {
	for n+1 < len(w.versions) && w.versions[n+1].began <= at {
		n++
	}
	return n
}

// succession is an entry whose name is no longer configured, and another one that is later alone at its URL.
type succession struct {
	removed, heir int // ids
	last, added   int // the last version with the first entry, and one in which the second is alone there
}

func (w *world) successions() (list []succession) {
	for last, v := range w.versions[:len(w.versions)-1] {
		for _, e := range v.entries {
			if next := w.versions[last+1].find(e.id); next != nil && next.name == e.name {
				continue
			}
			isElsewhere := func(other entry) bool { return other.url() != e.url() }
			for added := last + 1; added < len(w.versions); added++ {
				alike := slices.DeleteFunc(slices.Clone(w.versions[added].entries), isElsewhere)
				if len(alike) == 1 && alike[0].id != e.id {
					list = append(list, succession{e.id, alike[0].id, last, added})
				}
			}
		}
	}
	return list
}

// hasSentTo reports whether an entry has ever had the place at which a leaked sample arrived.
func (w *world) hasSentTo(id int, d *delivery) bool {
	return slices.ContainsFunc(w.versions, func(v version) bool {
		e := v.find(id)
		return e != nil && e.placeFor(d.group) == d.address.place
	})
}

// firstVersionWith returns the first version that sends a leaked series to its place, or 0.
func (w *world) firstVersionWith(d *delivery) int {
	return max(0, slices.IndexFunc(w.versions, func(v version) bool {
		return slices.ContainsFunc(v.entries, func(e entry) bool { return e.placeFor(d.group) == d.address.place && e.keeps(d.series) })
	}))
}

// isPlainRename reports whether a destination has changed only its name while a sample waited, has no lanes and no
// newest_first, and its two names are the only ones that its storage has had.
func (o *outcome) isPlainRename(d *delivery) bool {
	former, last, names := o.versions[d.first].find(d.id), o.inForce().find(d.id), map[string]bool{}
	for _, v := range o.versions[d.first:] {
		if e := v.find(d.id); e.name == d.name {
			former = e
		}
	}
	for _, v := range o.versions {
		for _, e := range v.entries {
			if e.url() == former.url() {
				names[e.name] = true
			}
		}
	}
	hasLanes := len(o.destinations[d.name].Tenants) > 0
	return len(names) == 2 && last.url() == former.url() && last.hasAccountOf(former) && !last.isNewestFirst && !hasLanes
}

// inTeamsOutage returns a scenario in which the second storage fails, and some changes then come half a minute apart.
func inTeamsOutage(further entries, changes ...func(*world)) scenario {
	return func(w *world, s *setup) {
		w.addSingle("one", usual)
		s.teams = mimir
		s.further = further
		w.script = func() {
			defer w.failTeams(http.StatusServiceUnavailable)()
			for _, change := range changes {
				time.Sleep(30 * time.Second)
				change(w)
			}
			time.Sleep(30 * time.Second)
		}
	}
}

func addShop(w *world) { w.change(byReload, "a team is added", w.addTeam(shop, "")) }

func emptyDisk(w *world) {
	w.change(byEmptyDisk, "nothing", func(list entries) entries { return list })
}

var ofAccounts = map[string]scenario{
	"a team moves between two existing tenants in an outage": inTeamsOutage(withShop(newRest()), func(w *world) {
		w.change(byReload, "a team moves", moveTeam(search, restID+1))
	}),
	"a team is added at another host name in an outage": inTeamsOutage(entries{newRest()}, func(w *world) {
		w.change(byReload, "a team is added", w.addTeam(shop, aliasHost))
	}),
	"a team is added in an outage, and a node with an empty disk then leads": inTeamsOutage(entries{newRest()}, addShop, emptyDisk),
	"a team is added in an outage, and a restart then changes the user": inTeamsOutage(entries{newRest()}, addShop, func(w *world) {
		w.change(byRestart, "another user", w.changeUser(restID))
	}),
	"a team's destination is renamed by a restart in an outage": inTeamsOutage(withShop(newRest()), func(w *world) {
		w.change(byRestart, "a new name", w.rename(restID+1))
	}),
	"an entry is replaced by another account in an outage, and a node with an empty disk then leads": inTeamsOutage(
		entries{newRest()}, func(w *world) { w.change(byReload, "another account", w.replace(restID)) }, emptyDisk),
}
