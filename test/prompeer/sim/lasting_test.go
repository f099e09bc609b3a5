package sim

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// The faults that stay until the servers stop.
const (
	lastsNothing     = ""
	lastsDeath       = "the current server of each group is dead"
	lastsLack        = "the current server of each group cannot reach a target"
	lastsTenant      = "a tenant always gets"
	lastsManyTenants = "more tenants than lanes always get"
	lastsGroup       = "a group always gets"
	lastsSlowStorage = "the storage is slower than the scrape interval"
	lastsLateGroup   = "a group is always late"
	lastsSlowLookUp  = "a DNS look-up takes 10 s"
	lastsClock       = "the clock of each current server is 2 h ahead"
)

const slowResponse = 7 * time.Second

// crowdPrefix begins the names of the small tenants that fail together.
const crowdPrefix = "crowd"

func (w *world) startLastingFault() {
	switch w.lasting {
	case lastsLateGroup: // it sends nothing at first, so the random faults have missed it
		time.Sleep(max(0, w.groups[0].late+warmUp-w.now()))
		lasts := w.between(time.Second, 50*time.Minute)
		w.note(event{at: w.now(), until: w.now() + lasts, kind: eventOutage})
		w.cutLink(lasts)
	case lastsDeath, lastsClock, lastsLack:
		time.Sleep(time.Minute)
		for _, g := range w.victims() {
			if s := w.currentOf(g); s != nil {
				w.harmForGood(s)
			}
		}
	case lastsTenant:
		tenant := pick(w, w.victims()...).id.Tenant
		how := pick(w, "500", "a timeout", "a reset", "401", "429")
		w.failForGood(w.lasting, how, func(g *group) bool { return g.id.Tenant == tenant })
	case lastsManyTenants:
		w.failForGood(w.lasting, pick(w, "500", "401", "429"), (*group).isOfCrowd)
	case lastsGroup:
		victim := pick(w, w.victims()...)
		w.failForGood(w.lasting, pick(w, "500", "500", "a timeout", "a reset"), func(g *group) bool { return g == victim })
	case lastsSlowStorage, lastsSlowLookUp: // they are there from the beginning
		w.note(event{until: w.now() + settling, kind: w.lasting})
	}
}

func (w *world) harmForGood(s *server) {
	w.note(event{at: w.now(), until: w.now() + settling, kind: w.lasting, text: s.name, group: s.group})
	switch w.lasting {
	case lastsDeath:
		s.stop(false)
	case lastsClock:
		s.shift.Store(int64(2 * time.Hour))
	case lastsLack:
		s.changeTrouble(s.targets[0], func(t *trouble) { t.unreachable++ })
	}
}

// failForGood makes the storage fail for some groups. If they are whole tenants, it fails whatever a request has.
func (w *world) failForGood(kind, how string, isVictim func(*group) bool) {
	var victims []*group
	var names []string
	for _, g := range w.groups {
		if g.isStuck = isVictim(g); g.isStuck {
			victims = append(victims, g)
			names = append(names, g.id.Tenant+"/"+g.id.Name)
		}
	}
	fail := func(response http.ResponseWriter, r *http.Request, hasGroup func(string) bool) bool {
		isHit := slices.ContainsFunc(victims, func(g *group) bool {
			return r.Header.Get("X-Scope-OrgID") == g.id.Tenant && (kind != lastsGroup || hasGroup(g.id.Name))
		})
		if !isHit {
			return false
		}
		if status, isStatus := map[string]int{"500": 500, "401": 401, "429": 429}[how]; isStatus {
			response.WriteHeader(status)
			return true
		}
		if how == "a timeout" {
			<-r.Context().Done()
		}
		panic(http.ErrAbortHandler)
	}
	w.storage.lasting.Store(&fail)
	w.note(event{at: w.now(), until: w.now() + settling, kind: kind, text: fmt.Sprint(how, ": ", names)})
}

// endLastingFault heals the storage. From then on it must get every sample that has waited.
func (w *world) endLastingFault() {
	w.storage.lasting.Store(nil)
	w.storage.slowness.Store(0)
}
