package sim

import (
	"net/http"
	"time"
)

// knownOfAccounts has the known faults that checkAccounts finds.
var knownOfAccounts = []knownFault{
	{
		// Each lane remembers the bounds of histograms for itself. A marker in another lane than the last value is not converted.
		name: "marker-in-another-lane",
		explains: func(v *view, f failure) bool {
			converted := v.lastConverted(*f.delivery)
			return f.is(kindUnendedForm) && converted > 0 && v.lastLane[f.delivery.name] > converted
		},
	},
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
	"a team moves in an outage, and the change is rolled back": inTeamsOutage(withShop(newRest()),
		func(w *world) { w.change(byReload, "a team moves", moveTeam(search, restID+1)) },
		func(w *world) { w.change(byEmptyDisk, "a rollback", w.rollBack) }),
	"two entries exchange their names in an outage": inTeamsOutage(withShop(newRest()), func(w *world) {
		w.change(byReload, "names are exchanged", exchangeNames(restID, restID+1))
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
