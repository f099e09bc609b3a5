package sim

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/test/prompeer/store"
)

// This file draws histograms, proxies, further destinations and their changes. It uses a random stream of its own, so
// that a seed's groups and faults do not depend on them.

var teamsKinds = []store.Kind{
	victoriaMetrics, victoriaMetrics, plainPrometheus, cortex, mimir,
	{Name: "Prometheus 3", Heads: 1, ReadsV2: true},
	{Name: "Prometheus 3 with a window", Heads: 1, ReadsV2: true, Window: 2 * time.Hour},
}

func (w *world) drawTraits(s *setup) {
	d := &dice{rand.New(rand.NewPCG(w.seed, 1))}
	s.storage.Proxy = drawProxy(d, s.storage)
	hasBothForms := !d.oneIn(3) && w.drawHistograms(d)
	if w.lasting == lastsManyTenants || w.isOrdinary && w.mayHaveLongOutage(s.storage) { // these cost too much already
		return
	}
	if d.oneIn(2) && (!w.isOrdinary || d.oneIn(3)) { // few ordinary worlds lose a leader
		w.addBusyPair()
	}
	if !d.oneIn(3) {
		w.drawDestinations(d, s, hasBothForms)
	}
}

func drawProxy(d *dice, k store.Kind) store.Proxy {
	if k.IsVictoria {
		return pick(d, store.NoProxy, store.HidesHeader)
	}
	return pick(d, store.NoProxy, store.NoProxy, store.NoProxy, store.AddsHeader)
}

// drawHistograms gives a histogram to one target or two, mostly in both forms.
func (w *world) drawHistograms(d *dice) (hasBothForms bool) {
	var targets []*target
	for _, g := range w.groups {
		for _, t := range g.targets {
			if !g.isOfCrowd() && !g.isPartitioned && t.interval > time.Second && t.upstream == nil && t.containers == nil && !t.servesSLIs {
				targets = append(targets, t)
			}
		}
	}
	for range min(len(targets), pick(d, 1, 2)) {
		pick(d, targets...).histogram = pick(d, classicForm, customForm, customForm, bothForms, bothForms, bothForms)
	}
	for _, g := range w.groups {
		if g.unlike.keepsCurrent {
			shareHistograms(g.targets)
		}
	}
	return slices.ContainsFunc(targets, func(t *target) bool { return t.histogram == bothForms })
}

// shareHistograms gives an endpoint the same metrics under its old and its new labels.
func shareHistograms(targets []*target) {
	for _, t := range targets {
		for _, twin := range targets {
			if twin.instance == t.instance {
				twin.histogram |= t.histogram
			}
		}
	}
}

func (w *world) drawDestinations(d *dice, s *setup, hasBothForms bool) {
	k := pick(d, teamsKinds...)
	if hasBothForms && d.oneIn(2) { // only there does a second copy show
		k = victoriaMetrics
	}
	k.Proxy = drawProxy(d, k)
	k.Latency = pick(d, time.Millisecond, 100*time.Millisecond, 100*time.Millisecond, 300*time.Millisecond)
	rest := newRest()
	rest.user = pick(d, "", "user")
	rest.tenant = pick(d, "", "rest", "rest")
	rest.label = pick(d, "", "", "", "prod")
	rest.options = options{
		isV2: d.oneIn(3), withoutNative: d.oneIn(8), convertsBuckets: d.oneIn(6),
		samplesPerSend: pick(d, 0, 100, 100, 300), deadline: pick(d, 0, 0, 5*time.Second, time.Minute),
	}
	if rest.isV2 && k.ReadsV2 { // the key would then also drop the custom buckets of sources with 2.0
		rest.withoutNative = false
	}
	if k.Window > 0 {
		rest.isNewestFirst = d.oneIn(4)
		if !k.IsVictoria {
			rest.claimedWindow = pick(d, 0, k.Window)
		}
	}
	s.teams = k
	s.further = entries{rest}
	if d.oneIn(3) {
		s.further = withShop(rest)
	}
	ways := []way{byReload, byReload, byReload, byReload, byRestart, byEmptyDisk}
	if s.storage.FailsDuplicates { // lts would never get over the repeats of a restart
		ways = ways[:1]
	}
	w.operator = func() { w.changeAtRandom(d, ways) }
}

func newRest() entry { return entry{id: restID, name: "rest", host: teamsHost, path: "/api/v1/push"} }

// withShop returns the entries of the guide, with one team.
func withShop(rest entry) entries {
	rest.teams = shop
	own := rest
	own.id = restID + 1
	own.name = "shop"
	own.tenant = "shop"
	own.isOfTeams = true
	return entries{rest, own}
}

// changeAtRandom makes a few changes, mostly during an outage of the second storage. It takes less than settling.
func (w *world) changeAtRandom(d *dice, ways []way) {
	time.Sleep(d.between(0, time.Minute))
	if !d.oneIn(4) {
		defer w.failTeams(pick[int32](d, http.StatusServiceUnavailable, http.StatusServiceUnavailable, http.StatusTooManyRequests))()
		time.Sleep(d.between(0, 2*time.Minute))
	}
	mistakes := &dice{rand.New(rand.NewPCG(w.seed, 2))}
	for range pick(d, 0, 1, 2, 3, 3, 4, 5) {
		time.Sleep(d.between(0, 30*time.Second))
		w.changeOnce(d, pick(d, ways...))
		w.mayMakeMistake(mistakes, ways)
	}
	time.Sleep(d.between(0, time.Minute))
}

// mayMakeMistake exchanges two names, rolls the last change back, or gives a team to the wrong tenant for a moment.
func (w *world) mayMakeMistake(d *dice, ways []way) {
	further, kind := w.inForce()[1:], d.below(5)
	switch {
	case kind == 0 && len(further) > 1:
		w.change(pick(d, ways...), "two names are exchanged", exchangeNames(further[0].id, pick(d, further[1:]...).id))
	case kind == 1 && len(further) > 1:
		w.change(pick(d, ways...), "a wrong file moves a team", moveTeam(pick(d, allTeams...), pick(d, further...).id))
		fallthrough
	case kind == 2:
		time.Sleep(d.between(0, 5*time.Second))
		w.change(pick(d, ways...), "the last change is rolled back", w.rollBack)
	}
}

func (w *world) changeOnce(d *dice, how way) {
	further := w.inForce()[1:]
	if len(further) == 0 {
		return
	}
	// Half of the changes are to the oldest entry, which is the one that teams have left.
	e, team := pick(d, further[0], pick(d, further...)), pick(d, allTeams...)
	change := func(text string, edit edit) { w.change(how, e.name+" "+text, edit) }
	addTeam := func() { w.change(how, "a team is added", w.addTeam(team, pick(d, "", "", "", "", aliasHost))) }
	if len(further) == 1 && d.oneIn(2) {
		addTeam()
		return
	}
	switch d.below(16) {
	case 0:
		if len(further) == 2 || e.isOfTeams {
			change("gets a team", moveTeam(team, e.id))
		}
	case 1:
		if len(further) < 3 {
			addTeam()
		}
	case 2, 3:
		change("is renamed", w.rename(e.id))
	case 4, 5, 6:
		change("is replaced by another account", w.replace(e.id))
	case 7, 8, 9:
		change("gets another user", w.changeUser(e.id))
	case 10:
		change("gets another tenant", editEntry(e.id, func(e *entry) { e.tenant = w.newName("tenant") }))
	case 11:
		change("gets another path", editEntry(e.id, func(e *entry) { e.path = w.newName("/path") }))
	case 12:
		change("gets another host", editEntry(e.id, func(e *entry) { e.host = aliasHost }))
	case 13:
		change("changes its rule for a metric", editEntry(e.id, func(e *entry) { e.dropsGauge = !e.dropsGauge }))
	case 14:
		change("gets another label", editEntry(e.id, func(e *entry) { e.label = w.newName("env") }))
	default:
		w.removeAtRandom(d, how, slices.Clone(further))
	}
}

// removeAtRandom removes the newest entry. It may follow the guide, and let rest keep the team's series first.
func (w *world) removeAtRandom(d *dice, how way, further entries) {
	e, rest := further[len(further)-1], further.rest()
	if e.isOfTeams && rest != nil && !d.oneIn(3) {
		w.change(how, rest.name+" keeps the series of "+e.name, editEntry(rest.id, func(rest *entry) { rest.teams &^= e.teams }))
		time.Sleep(d.between(0, 10*time.Second))
	}
	w.change(how, e.name+" is removed", removeEntry(e.id))
	if d.oneIn(2) {
		w.forget(e.name)
	}
}
