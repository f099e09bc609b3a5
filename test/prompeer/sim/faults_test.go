package sim

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Kinds of events that the checks ask for.
const (
	eventBufferLost = "all nodes are killed"
	eventLeader     = "the leader changes"
	eventLogFails   = "proposals fail"
	eventClocks     = "clocks are off by hours"
	eventNodeClock  = "the clock of the nodes is off by hours"
	eventCutOff     = "a server cannot send"
	eventHeadDown   = "a head of the storage is down"
	eventOutage     = "the storage is unreachable"
)

// fault is a kind of fault that heals. draw chooses its victims, and returns what it does to them.
type fault struct {
	name    string
	repeats bool // it may make highlander send samples again
	draw    func(w *world, s *server) (e event, do func())
}

// counted returns a fault that holds a counter above zero for a while.
func counted(n *atomic.Int32, lasts time.Duration) func() {
	return func() {
		n.Add(1)
		time.Sleep(lasts)
		n.Add(-1)
	}
}

// troubled returns a fault in a server's scrapes of some targets.
func troubled(w *world, s *server, lasts time.Duration, field func(*trouble) *int) (event, func()) {
	targets, names := []*target{pick(w, s.targets...)}, "all targets"
	if w.oneIn(3) {
		targets = s.targets
	} else {
		names = targets[0].instance
	}
	change := func(by int) {
		for _, t := range targets {
			s.changeTrouble(t, func(t *trouble) { *field(t) += by })
		}
	}
	return event{until: lasts, text: s.name + ", " + names, group: s.group}, func() {
		change(1)
		time.Sleep(lasts)
		change(-1)
	}
}

func (s *server) restart(flushes bool, away time.Duration) {
	s.lifecycle <- struct{}{}
	defer func() { <-s.lifecycle }()
	s.stop(flushes)
	time.Sleep(away)
	s.start()
}

// changeCluster makes one change of the cluster at a time. The story gets the true times.
func (w *world) changeCluster(kind string, do func()) {
	w.cluster.changing <- struct{}{}
	defer func() { <-w.cluster.changing }()
	began := w.now()
	do()
	w.note(event{at: began, until: w.now(), kind: kind})
}

var faults = []fault{
	{name: "a server restarts", draw: func(w *world, s *server) (event, func()) {
		away, flushes := pick(w, time.Second, w.between(time.Second, 30*time.Second), 3*time.Minute), w.oneIn(2)
		return event{until: away, text: fmt.Sprint(s.name, ", cleanly ", flushes), group: s.group}, func() { s.restart(flushes, away) }
	}},
	{name: "a server cannot reach targets", draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Second, 3*time.Minute), func(t *trouble) *int { return &t.unreachable })
	}},
	{name: "a server loses targets in its discovery", draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Second, 3*time.Minute), func(t *trouble) *int { return &t.undiscovered })
	}},
	{name: "scrapes are in turn quick, slow and timed out", draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Minute, 4*time.Minute), func(t *trouble) *int { return &t.slow })
	}},
	{name: "one scrape times out", draw: func(w *world, s *server) (event, func()) {
		t := pick(w, s.targets...)
		return event{text: s.name + ", " + t.instance, group: s.group}, func() { s.changeTrouble(t, func(t *trouble) { t.timeouts = 1 }) }
	}},
	{name: eventCutOff, draw: func(w *world, s *server) (event, func()) {
		lasts := w.between(time.Second, 90*time.Second)
		return event{until: lasts, text: s.name, group: s.group}, counted(&s.cut, lasts)
	}},
	{name: "a request gets no response", draw: func(_ *world, s *server) (event, func()) {
		return event{until: remoteTimeout, text: s.name, group: s.group}, func() { s.unanswered.Store(1) }
	}},
	{name: "a shard is 3 s behind", draw: func(_ *world, s *server) (event, func()) {
		return event{until: 2 * time.Minute, text: s.name, group: s.group}, func() {
			s.slowShard.Store(int64(3 * time.Second))
			time.Sleep(2 * time.Minute)
			s.slowShard.Store(0)
		}
	}},
	{name: "all targets are down", draw: func(w *world, s *server) (event, func()) {
		lasts, restarts := pick(w, s.targets[0].interval, w.between(time.Second, 2*time.Minute)), w.oneIn(3)
		return event{until: lasts, text: fmt.Sprint("with a reset ", restarts), group: s.group}, func() {
			for _, t := range s.group.targets {
				t.change(func() { t.down++ })
			}
			time.Sleep(lasts)
			for _, t := range s.group.targets {
				t.change(func() {
					if t.down--; restarts {
						t.resets = append(t.resets, w.now())
					}
				})
			}
		}
	}},
	{name: "a target resets its counters", draw: func(w *world, s *server) (event, func()) {
		t := pick(w, s.targets...)
		return event{text: t.instance, group: s.group}, func() { t.change(func() { t.resets = append(t.resets, w.now()) }) }
	}},
	{name: "an operator promotes", draw: func(w *world, s *server) (event, func()) {
		if s.isTiny {
			s = s.group.servers[0]
		}
		return event{text: s.name, group: s.group}, func() {
			if w.cluster.hasLeader() {
				w.cluster.command(&fsm.SourceOp{Op: fsm.OpPromote, Group: s.group.id, Source: s.name})
			}
		}
	}},
	{name: eventClocks, repeats: true, draw: drawWrongClocks},
	{name: "an election", repeats: true, draw: func(w *world, _ *server) (event, func()) {
		crashes := w.oneIn(2) && len(w.cluster.nodes) > 1
		return event{}, func() { w.changeCluster(eventLeader, func() { w.cluster.changeLeader(crashes) }) }
	}},
	{name: "a power failure", repeats: true, draw: func(w *world, s *server) (event, func()) {
		away, isRestarted := pick(w, 5*time.Second, 70*time.Second, 70*time.Second, 20*time.Minute), w.oneIn(2)
		late, slower := w.between(0, 25*time.Second), pick(w, nil, s.group)
		return event{text: fmt.Sprintf("%s restarts meanwhile: %t", s, isRestarted)}, func() {
			w.changeCluster(eventBufferLost, func() {
				if isRestarted {
					w.faults.Go(func() { time.Sleep(away - 4*time.Second); s.restart(false, time.Second) })
				}
				for _, other := range w.servers() { // their network takes longer
					if other.group == slower && !other.isTiny {
						w.faults.Go(counted(&other.cut, away+late))
					}
				}
				w.cluster.restart(away)
			})
		}
	}},
	{name: eventLogFails, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		return event{until: 20 * time.Second}, func() {
			w.cluster.failures.Store(5)
			time.Sleep(20 * time.Second)
			w.cluster.failures.Store(0)
		}
	}},
	{name: eventOutage, draw: func(w *world, _ *server) (event, func()) {
		lasts := pick(w, w.between(time.Second, 2*time.Minute), w.between(time.Minute, 10*time.Minute), w.between(30*time.Minute, 45*time.Minute))
		return event{until: lasts}, func() { w.cutLink(lasts) }
	}},
	{name: "the link is silent", repeats: true, draw: func(w *world, _ *server) (event, func()) {
		lasts := w.between(time.Second, 2*time.Minute)
		return event{until: lasts}, counted(&w.link.silent, lasts)
	}},
	{name: "the link resets", repeats: true, draw: func(w *world, _ *server) (event, func()) {
		every := w.between(200*time.Millisecond, 3*time.Second)
		return event{until: 20 * every}, func() {
			for range 20 {
				time.Sleep(every)
				w.link.reset()
			}
		}
	}},
	{name: "responses are lost", repeats: true, draw: func(w *world, _ *server) (event, func()) {
		return event{}, func() { w.storage.lostResponses.Store(3) }
	}},
	{name: eventHeadDown, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		lasts := w.between(time.Second, 3*time.Minute)
		return event{until: lasts}, counted(&w.storage.downHeads, lasts)
	}},
}

func (w *world) cutLink(lasts time.Duration) {
	w.link.down.Add(1)
	for w.storage.failsDuplicates && w.storage.busy.Load() > 0 { // it must not lose a response
		time.Sleep(time.Millisecond)
	}
	w.link.reset()
	time.Sleep(lasts)
	w.link.down.Add(-1)
}

// drawWrongClocks steps the clock of a server, of the nodes, or of both, and corrects it later. A node's clock may be
// wrong from its start.
func drawWrongClocks(w *world, s *server) (event, func()) {
	by, lasts := pick(w, 2*time.Hour, 2*time.Hour, -3*time.Hour), pick(w, 10*time.Second, w.between(10*time.Second, 6*time.Minute))
	who := pick(w, "server", "nodes", "nodes at their start", "nodes and server")
	hasServer, hasNodes := who == "server" || who == "nodes and server", who != "server"
	set := func(by time.Duration) {
		if hasServer {
			s.shift.Store(int64(by))
		}
		for _, n := range w.cluster.nodes {
			if hasNodes {
				n.shift.Store(int64(by / time.Second))
			}
		}
	}
	e := event{until: lasts, text: fmt.Sprintf("%s %v", who, by)}
	if hasServer {
		e.text, e.group, e.server = fmt.Sprintf("%s %s %v", who, s.name, by), s.group, s
	}
	isOffline := w.oneIn(3) // a clock goes wrong more easily while NTP is out of reach
	if isOffline {
		e.text += ", while the storage is unreachable"
	}
	return e, func() {
		if isOffline {
			w.faults.Go(func() { w.cutLink(lasts + 20*time.Second) })
		}
		if set(by); hasNodes {
			w.note(event{at: w.now(), until: w.now() + lasts, kind: eventNodeClock})
		}
		if who == "nodes at their start" {
			w.faults.Go(func() { w.changeCluster(eventBufferLost, func() { w.cluster.restart(5 * time.Second) }) })
		}
		time.Sleep(lasts)
		set(0)
	}
}

// causeRandomFaults lets a few kinds of faults strike again and again, and returns when all have healed. Few kinds meet
// each other more often than many would.
func (w *world) causeRandomFaults() {
	kinds := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return f.repeats && w.storage.failsDuplicates // such a storage never gets over a repeat, whoever sends it
	})
	w.random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	kinds = kinds[:2+w.random.IntN(4)]
	longOnes := 0
	for range 8 + w.random.IntN(16) {
		f, s := kinds[w.random.IntN(len(kinds))], pick(w, w.servers()...)
		e, do := f.draw(w, s)
		if f.name == "a power failure" || e.until > 20*time.Minute {
			if longOnes++; longOnes > 2 {
				continue
			}
		}
		e.kind, e.at, e.until = f.name, w.now(), w.now()+e.until
		w.note(e)
		w.faults.Go(do)
		time.Sleep(w.between(time.Second, time.Minute))
	}
	w.faults.Wait()
}

// The faults that stay for good.
const (
	lastsNothing     = ""
	lastsDeath       = "the current server of each group is dead"
	lastsTenant      = "a tenant always gets"
	lastsGroup       = "a group always gets"
	lastsSlowStorage = "the storage is slower than the scrape interval"
	lastsLateGroup   = "a group is always late"
	lastsSlowLookUp  = "a DNS look-up takes 10 s"
	lastsClock       = "the clock of each current server is 2 h ahead"
)

// drawLastingFault chooses the fault that stays. Some are there from the beginning.
func (w *world) drawLastingFault() string {
	lasting := pick(w, lastsNothing, lastsDeath, lastsDeath, lastsTenant, lastsTenant, lastsGroup, lastsSlowStorage, lastsLateGroup, lastsSlowLookUp, lastsClock)
	switch {
	case w.storage.failsDuplicates && lasting != lastsDeath && lasting != lastsLateGroup:
		return lastsNothing
	case lasting == lastsSlowStorage && w.storage.window == 0:
		return lastsNothing // a series could never keep up
	case lasting == lastsSlowStorage:
		w.storage.latency = 7 * time.Second
	case lasting == lastsLateGroup:
		w.groups[0].late = 40 * time.Minute
	case lasting == lastsSlowLookUp:
		w.link.lookUp = 10 * time.Second
	}
	return lasting
}

func (w *world) startLastingFault() {
	e := event{at: w.now(), until: w.now() + settling, kind: w.lasting}
	switch w.lasting {
	case lastsNothing:
		return
	case lastsLateGroup: // it sends nothing at first, so the random faults have missed it
		time.Sleep(max(0, w.groups[0].late+warmUp-w.now()))
		lasts := w.between(time.Second, 50*time.Minute)
		w.note(event{at: w.now(), until: w.now() + lasts, kind: eventOutage})
		w.cutLink(lasts)
	case lastsDeath, lastsClock:
		time.Sleep(time.Minute)
		e.at = w.now()
		for _, s := range w.servers() {
			if current, _, _ := w.cluster.state.Load().Current(s.group.id); s.name == current && w.lasting == lastsDeath {
				s.stop(false)
			} else if s.name == current {
				s.shift.Store(int64(2 * time.Hour))
			}
		}
	case lastsTenant, lastsGroup:
		e.text = w.failForGood(pick(w, w.groups...))
	}
	w.note(e)
}

// failForGood makes the storage fail for a group, or for its tenant.
func (w *world) failForGood(victim *group) (text string) {
	how := "500"
	if w.lasting == lastsTenant {
		how = pick(w, "500", "a timeout", "a reset", "401", "429")
	} else if w.oneIn(2) {
		how = pick(w, "a timeout", "a reset")
	}
	for _, g := range w.groups {
		g.isStuck = g == victim || w.lasting == lastsTenant && g.id.Tenant == victim.id.Tenant
	}
	fail := func(response http.ResponseWriter, r *http.Request, hasGroup func(string) bool) bool {
		if r.Header.Get("X-Scope-OrgID") != victim.id.Tenant || w.lasting == lastsGroup && !hasGroup(victim.id.Name) {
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
	return fmt.Sprintf("%s: group %s of tenant %s", how, victim.id.Name, victim.id.Tenant)
}
