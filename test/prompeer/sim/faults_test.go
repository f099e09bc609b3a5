package sim

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Kinds of events that the checks ask for.
const (
	eventBufferLost    = "all nodes are killed"
	eventLeader        = "the leader changes"
	eventLogFails      = "proposals fail"
	eventClocks        = "clocks are off by hours"
	eventNodeClock     = "the clock of the nodes is off by hours"
	eventCutOff        = "a server cannot send"
	eventHeadDown      = "a head of the storage is down"
	eventOutage        = "the storage is unreachable"
	eventLinkSilent    = "the link is silent"
	eventLinkResets    = "the link resets"
	eventResponsesLost = "responses are lost"
	eventRestart       = "a server restarts"
	eventUnreachable   = "a server cannot reach targets"
	eventSlowScrapes   = "scrapes are in turn quick, slow and timed out"
	eventSkipsRules    = "a server skips its rules"
	eventOneDown       = "a target is down"
	eventUnanswered    = "a request gets no response"
	eventSlowShard     = "a shard is 3 s behind"
	eventReset         = "a target resets its counters"
	eventAllDown       = "all targets are down"
	eventPromotion     = "an operator promotes"
	eventPower         = "a power failure"
	eventElection      = "an election"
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
	targets := []*target{pick(w, s.targets...)}
	if w.oneIn(3) {
		targets = s.targets
	}
	return troubleFor(s, targets, lasts, field)
}

func troubleFor(s *server, targets []*target, lasts time.Duration, field func(*trouble) *int) (event, func()) {
	change := func(by int) {
		for _, t := range targets {
			s.changeTrouble(t, func(t *trouble) { *field(t) += by })
		}
	}
	return event{until: lasts, text: fmt.Sprint(s.name, " ", targets), group: s.group}, func() {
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
	{name: eventRestart, draw: func(w *world, s *server) (event, func()) {
		away, flushes := pick(w, time.Second, w.between(time.Second, 30*time.Second), 3*time.Minute), w.oneIn(2)
		return event{until: away, text: fmt.Sprint(s.name, ", cleanly ", flushes), group: s.group, server: s}, func() { s.restart(flushes, away) }
	}},
	{name: eventUnreachable, draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Second, 3*time.Minute), func(t *trouble) *int { return &t.unreachable })
	}},
	{name: "a server loses targets in its discovery", draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Second, 3*time.Minute), func(t *trouble) *int { return &t.undiscovered })
	}},
	{name: eventSlowScrapes, draw: func(w *world, s *server) (event, func()) {
		return troubled(w, s, w.between(time.Minute, 4*time.Minute), func(t *trouble) *int { return &t.slow })
	}},
	{name: "one scrape times out", draw: func(w *world, s *server) (event, func()) {
		t := pick(w, s.targets...)
		return event{text: s.name + ", " + t.String(), group: s.group}, func() { s.changeTrouble(t, func(t *trouble) { t.timeouts = 1 }) }
	}},
	{name: eventSkipsRules, draw: func(w *world, s *server) (event, func()) {
		lasts := w.between(ruleInterval, 3*ruleInterval)
		return event{until: lasts, text: s.name, group: s.group}, counted(&s.skipsRules, lasts)
	}},
	{name: eventCutOff, draw: func(w *world, s *server) (event, func()) {
		lasts := w.between(time.Second, 90*time.Second)
		return event{until: lasts, text: s.name, group: s.group}, counted(&s.cut, lasts)
	}},
	{name: eventUnanswered, draw: func(_ *world, s *server) (event, func()) {
		return event{until: remoteTimeout, text: s.name, group: s.group}, func() { s.unanswered.Store(1) }
	}},
	{name: eventStalls, draw: func(w *world, s *server) (event, func()) {
		const times = 20
		every := w.between(2*time.Second, 6*time.Second)
		return event{until: times * every, text: s.name, group: s.group}, func() { s.stall(times, every) }
	}},
	{name: eventSlowShard, draw: func(_ *world, s *server) (event, func()) {
		return event{until: 2 * time.Minute, text: s.name, group: s.group}, func() {
			s.slowShard.Store(int64(3 * time.Second))
			time.Sleep(2 * time.Minute)
			s.slowShard.Store(0)
		}
	}},
	{name: eventAllDown, draw: func(w *world, s *server) (event, func()) {
		lasts, restarts := pick(w, s.targets[0].interval, w.between(time.Second, 2*time.Minute)), w.oneIn(3)
		return event{until: lasts, text: fmt.Sprint("with a reset ", restarts), group: s.group}, func() { w.keepDown(s.group.targets, lasts, restarts) }
	}},
	{name: eventOneDown, draw: func(w *world, s *server) (event, func()) {
		t := pick(w, s.targets...)
		lasts := pick(w, t.interval, w.between(time.Second, 2*time.Minute))
		return event{until: lasts, text: t.String(), group: s.group}, func() { w.keepDown([]*target{t}, lasts, false) }
	}},
	{name: eventReset, draw: func(w *world, s *server) (event, func()) {
		t := pick(w, s.targets...)
		return event{text: t.String(), group: s.group}, func() { t.resetAt(w.now()) }
	}},
	{name: eventPromotion, draw: func(w *world, s *server) (event, func()) {
		if s.isTiny {
			s = s.group.servers[0]
		}
		return event{text: s.name, group: s.group}, func() { w.cluster.promote(s) }
	}},
	{name: eventClocks, repeats: true, draw: drawWrongClocks},
	{name: eventNodeAway, repeats: true, draw: drawNodeAway},
	{name: eventElection, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		crashes := w.oneIn(2) && len(w.cluster.nodes) > 1
		return event{}, func() { w.changeCluster(eventLeader, func() { w.cluster.changeLeader(crashes) }) }
	}},
	{name: eventPower, repeats: true, draw: func(w *world, s *server) (event, func()) {
		away, isRestarted := pick(w, 5*time.Second, 70*time.Second, 70*time.Second, 20*time.Minute), w.oneIn(2)
		late, slower := w.between(0, 25*time.Second), pick(w, nil, s.group)
		if w.isOrdinary { // each would be a second fault
			isRestarted = false
			slower = nil
		}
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
		return event{until: proposalsFailFor}, w.cluster.failProposals
	}},
	{name: eventOutage, draw: func(w *world, _ *server) (event, func()) {
		lasts := pick(w, w.between(time.Second, 2*time.Minute), w.between(time.Minute, 10*time.Minute), w.between(30*time.Minute, 45*time.Minute))
		return event{until: lasts}, func() { w.cutLink(lasts) }
	}},
	{name: eventLinkSilent, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		lasts := w.between(time.Second, 2*time.Minute)
		return event{until: lasts}, counted(&w.link.silent, lasts)
	}},
	{name: eventLinkResets, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		every := w.between(200*time.Millisecond, 3*time.Second)
		return event{until: 20 * every}, func() {
			for range 20 {
				time.Sleep(every)
				w.link.reset()
			}
		}
	}},
	{name: eventResponsesLost, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		return event{}, func() { w.storage.lostResponses.Store(3) }
	}},
	{name: eventHeadDown, repeats: true, draw: func(w *world, _ *server) (event, func()) {
		lasts := w.between(time.Second, 3*time.Minute)
		return event{until: lasts}, counted(&w.storage.Down[0], lasts)
	}},
}

// keepDown keeps every server from scraping some targets for a while. They may come back with a reset.
func (w *world) keepDown(targets []*target, lasts time.Duration, restarts bool) {
	for _, t := range targets {
		t.change(func() { t.down++ })
	}
	time.Sleep(lasts)
	for _, t := range targets {
		t.change(func() {
			if t.down--; restarts {
				t.resets = append(t.resets, w.now())
			}
		})
	}
}

func (t *target) resetAt(at time.Duration) { t.change(func() { t.resets = append(t.resets, at) }) }

func (c *cluster) promote(s *server) {
	if c.hasLeader() {
		c.command(&fsm.SourceOp{Op: fsm.OpPromote, Group: s.group.id, Source: s.name})
	}
}

const proposalsFailFor = 20 * time.Second

func (c *cluster) failProposals() {
	c.failures.Store(5)
	time.Sleep(proposalsFailFor)
	c.failures.Store(0)
}

func (w *world) cutLink(lasts time.Duration) {
	w.link.down.Add(1)
	for w.storage.FailsDuplicates && w.storage.busy.Load() > 0 { // it must not lose a response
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
	if w.isOrdinary {
		who = pick(w, "server", "nodes")
	}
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
	isOffline := !w.isOrdinary && w.oneIn(3) // a clock goes wrong more easily while NTP is out of reach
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

// possibleFaults returns the kinds of faults that the storage can get over. One that responds 500 to a duplicate never
// gets over a repeat, whoever sends it.
func (w *world) possibleFaults() []fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.repeats && w.storage.FailsDuplicates })
}

// strike starts a fault that lasts for e.until, and notes it in the story.
func (w *world) strike(kind string, e event, do func()) {
	e.kind = kind
	e.at = w.now()
	e.until += e.at
	w.note(e)
	w.faults.Go(do)
}

// causeOneFault strikes once. Half of the time it strikes a current source, which has most to lose.
func (w *world) causeOneFault() {
	time.Sleep(w.between(time.Second, 3*time.Minute))
	kinds, s := w.possibleFaults(), pick(w, serversOf(w.victims())...)
	if w.oneIn(2) {
		s = cmp.Or(w.currentOf(s.group), s)
	}
	f := kinds[w.random.IntN(len(kinds))]
	e, do := f.draw(w, s)
	w.strike(f.name, e, do)
}

// causeRandomFaults lets a few kinds of faults strike again and again. Few kinds meet each other more often than many
// would.
func (w *world) causeRandomFaults() {
	kinds := w.possibleFaults()
	w.random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	kinds = kinds[:2+w.random.IntN(4)]
	longOnes := 0
	for range 8 + w.random.IntN(16) {
		f, s := kinds[w.random.IntN(len(kinds))], pick(w, serversOf(w.victims())...)
		e, do := f.draw(w, s)
		if f.name == eventPower || e.until > 20*time.Minute {
			if longOnes++; longOnes > 2 {
				continue
			}
		}
		w.strike(f.name, e, do)
		time.Sleep(w.between(time.Second, time.Minute))
	}
}

// currentOf returns the server that is current now, or nil.
func (w *world) currentOf(g *group) *server {
	name, _, _ := w.cluster.state.Load().Current(g.id)
	return g.findServer(fsm.ServerOf(name))
}

func (g *group) findServer(name string) *server {
	if i := slices.IndexFunc(g.servers, func(s *server) bool { return s.name == name }); i >= 0 {
		return g.servers[i]
	}
	return nil
}

// concernsOnlyDelivery says whether an event happens behind the log, where no source can notice it.
func (e event) concernsOnlyDelivery() bool {
	return slices.Contains([]string{
		eventOutage, eventHeadDown, eventLinkSilent, eventLinkResets, eventResponsesLost,
		lastsTenant, lastsManyTenants, lastsGroup, lastsSlowStorage, lastsSlowLookUp,
		eventChange, eventRefused, eventTeamsOutage,
	}, e.kind)
}
