package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

var (
	plainPrometheus  = store.Kind{Name: "Prometheus", Heads: 1}
	cortex           = store.Kind{Name: "Cortex", Heads: 2, KeepsGood: true, DropsHistograms: true, DecodedMax: 300_000}
	mimir            = store.Kind{Name: "Mimir with a window", Heads: 3, KeepsGood: true, Window: 2 * time.Hour}
	storageWithWords = store.Kind{Name: "a storage with words of its own", Heads: 1, OwnWords: true}
	victoriaMetrics  = store.Kind{Name: "VictoriaMetrics", Heads: 1, KeepsGood: true, IsVictoria: true, Window: 30 * 24 * time.Hour}

	storageKinds = []store.Kind{
		plainPrometheus, cortex, mimir, storageWithWords,
		{Name: "Prometheus with a window", Heads: 1, Window: 2 * time.Hour},
		victoriaMetrics,
		{Name: "a storage that responds 500 to a duplicate", Heads: 1, FailsDuplicates: true},
	}
)

// isOrdinarySeed says whether the world of a seed has no fault, or one.
func isOrdinarySeed(seed uint64) bool { return seed%2 == 0 }

// lateStandbyEvery is the distance between the seeds that may have a late standby as their one fault.
const lateStandbyEvery = 20

// drawWorld draws a world. Nothing runs yet.
func drawWorld(t testing.TB, seed uint64) *world {
	w := newEmptyWorld(t, seed)
	w.isOrdinary = isOrdinarySeed(seed)
	k := pick(w, storageKinds...)
	k.Latency = pick(w, time.Millisecond, 20*time.Millisecond, 100*time.Millisecond)
	// Without fills, a fault leaves holes and more. So an ordinary world has either a fault, or such groups.
	mayLackFills := !w.isOrdinary
	hasOneFault := false
	switch {
	case !w.isOrdinary:
		w.script = w.causeRandomFaults
		w.lasting = w.drawLastingFault(k)
	case w.mayHaveLongOutage(k):
		w.script = w.causeLongOutage
	case w.oneIn(4):
		mayLackFills = true
	case w.oneIn(4):
		w.lasting = w.drawLastingFault(k)
	case seed%lateStandbyEvery == 0:
		w.script = w.causeLateStandby
	default:
		w.script = w.causeOneFault
		hasOneFault = true
	}
	tenants := []string{"one", pick(w, "one", "two"), pick(w, "one", "two")}[:2+w.random.IntN(2)]
	if w.isOrdinary && (*onlyKubernetes || w.hash("kubernetes")%3 == 0) {
		w.drawKubernetes(tenants[0], hasOneFault)
		tenants = tenants[1:]
		if *onlyKubernetes {
			tenants = nil
		}
	}
	for _, tenant := range tenants {
		w.drawGroup(tenant, mayLackFills)
	}
	if w.isOrdinary && mayLackFills {
		w.drawRollout()
	}
	if w.isOrdinary {
		w.drawLongHistory(hasOneFault)
	}
	switch w.lasting {
	case lastsLateGroup:
		w.groups[0].late = 40 * time.Minute
	case lastsManyTenants:
		w.addCrowd()
	}
	s := w.drawSetup(k)
	if s.nodes > 1 {
		w.drawPaths()
	}
	w.drawTraits(&s)
	w.build(s)
	if w.lasting == lastsSlowStorage {
		w.storage.slowness.Store(int64(slowResponse))
	}
	return w
}

func (w *world) drawLastingFault(k store.Kind) string {
	lasting := pick(w,
		lastsNothing, lastsDeath, lastsDeath, lastsLack, lastsTenant, lastsTenant, lastsManyTenants, lastsGroup,
		lastsSlowStorage, lastsLateGroup, lastsSlowLookUp, lastsClock)
	switch {
	case lasting == lastsLateGroup && w.isOrdinary:
		return lastsLack // a late group comes with an outage, which is a second fault
	case k.FailsDuplicates && lasting != lastsDeath && lasting != lastsLack && lasting != lastsLateGroup:
		return lastsNothing // it never gets over a repeat
	case lasting == lastsSlowStorage && k.Window == 0:
		return lastsNothing // a series could never keep up
	}
	return lasting
}

func (w *world) drawSetup(k store.Kind) setup {
	s := setup{storage: k, nodes: pick(w, 1, 3), bytesPerSecond: pick(w, 0, 0, 30_000)}
	s.isNewestFirst = w.oneIn(2)
	s.deadline = pick(w, 5*time.Second, 2*time.Minute, 0, 0, 0, 0)
	if w.lasting == lastsSlowLookUp {
		s.lookUp = 10 * time.Second
	}
	if w.oneIn(3) && w.lasting != lastsLateGroup {
		s.ageLimit = 100 * time.Minute
	}
	switch {
	case k.IsVictoria || k.FailsDuplicates:
	case k.Window > 0:
		s.claimedWindow = pick(w, 0, k.Window, k.Window, k.Window, 10*time.Minute, 12*time.Hour)
	case w.oneIn(4):
		s.claimedWindow = 2 * time.Hour // the file claims a window that the storage does not have
	}
	return s
}

// addCrowd adds more small tenants than a destination has lanes.
func (w *world) addCrowd() {
	for i := range fsm.TenantsMax + 2 {
		g := w.addGroup(fmt.Sprint(crowdPrefix, i), &target{job: "app", instance: "t0", interval: time.Minute})
		w.addServer(g, "a", true)
	}
}

func (g *group) isOfCrowd() bool { return strings.HasPrefix(g.id.Tenant, crowdPrefix) }

func (w *world) drawGroup(tenant string, mayLackFills bool) {
	interval := pick[time.Duration](w, 5, 15, 15, 15, 30, 60) * time.Second
	if w.oneIn(12) {
		w.drawSites(tenant, interval)
		return
	}
	if w.oneIn(20) {
		w.drawQuickGroup(tenant)
		return
	}
	g := w.addGroup(tenant, w.drawTargets(interval)...)
	g.keeps = pick(w, keepsAll, keepsAll, keepsAll, keepsAll, keepsAll, keepsReports, keepsUp)
	if mayLackFills && w.oneIn(5) {
		g.isFill = false
	} else if mayLackFills && w.oneIn(8) {
		g.keeps = keepsNoReport
	}
	isAgent, byLabels := w.oneIn(4), w.oneIn(2)
	for _, name := range []string{"a", "b", "c"}[:pick(w, 1, 2, 2, 2, 2, 3)] {
		w.drawServer(g, name, isAgent, byLabels)
	}
	w.drawSenders(g)
	if len(g.servers) == 3 && w.oneIn(2) {
		g.servers[2].startsAt = w.between(time.Second, warmUp-10*time.Second)
	}
	if w.isOrdinary { // what follows would count as a fault
		return
	}
	if len(g.servers) > 1 && w.oneIn(8) {
		pick(w, g.servers...).skew = w.between(2*time.Second, 25*time.Second) * pick[time.Duration](w, -1, 1)
	}
	if len(g.servers) == 2 && len(g.targets) > 3 && w.oneIn(4) {
		tiny := w.drawServer(g, "tiny", true, byLabels)
		tiny.isTiny = true
		tiny.targets = []*target{{job: "own", instance: "own", interval: interval}}
		tiny.startsAt = time.Minute // so that it is not the first source
	}
}

// drawSites adds a group whose servers are no pair.
func (w *world) drawSites(tenant string, interval time.Duration) {
	isAgent := w.oneIn(2)
	g := w.addSites(tenant, interval, pick(w, 2, 3), isAgent)
	if w.oneIn(2) {
		for _, t := range g.targets {
			t.instance = "node-" + t.value
		}
	}
}

// addSites adds a group of single servers, each of which scrapes its own machine under the same name.
func (w *world) addSites(tenant string, interval time.Duration, count int, isAgent bool) *group {
	g := w.addGroup(tenant)
	g.isNoPair = true
	for _, name := range []string{"a", "b", "c"}[:count] {
		own := &target{job: "node", instance: "localhost:9100", label: "site", value: name, interval: interval}
		g.targets = append(g.targets, own)
		w.addServer(g, name, isAgent).targets = []*target{own}
	}
	return g
}

func (w *world) drawTargets(interval time.Duration) (targets []*target) {
	for i := range 2 + w.random.IntN(3) {
		t := &target{job: "app", instance: fmt.Sprint("t", i), interval: interval, hasOwnTimes: w.oneIn(5)}
		if w.oneIn(2) {
			t.versionEvery = w.between(3*interval, 3*interval+2*time.Minute)
		}
		targets = append(targets, t)
	}
	if w.oneIn(4) {
		targets = append(targets, &target{job: "slow", instance: "slow", interval: time.Minute})
	}
	if w.oneIn(4) {
		federation := newFederation(interval)
		if w.hash("upstream")%3 == 0 {
			federation.upstream.interval *= 2
		}
		targets = append(targets, federation)
	}
	if w.oneIn(5) {
		targets = append(targets, newKubelet(interval)...)
	}
	if w.oneIn(4) {
		targets = append(targets, w.drawPods(interval)...)
	}
	if w.oneIn(5) {
		targets = append(targets, &target{job: "gateway", instance: "gateway", interval: interval, isGateway: true})
	}
	if w.oneIn(5) {
		targets = append(targets, &target{job: "db", instance: "db", interval: interval, hasCountGauge: true})
	}
	// A large target costs as much as all others of its world, and most in a long run.
	if w.isOrdinary && w.oneIn(10) || w.oneIn(40) {
		targets = append(targets, &target{job: "large", instance: "large", interval: time.Minute, width: 1000})
	}
	return targets
}

func newFederation(interval time.Duration) *target {
	upstream := &target{job: "far", instance: "upstream", interval: 15 * time.Second, isFederated: true}
	return &target{job: "federate", instance: "federate", interval: max(interval, upstream.interval), upstream: upstream}
}

// newKubelet returns three targets that share job and instance.
func newKubelet(interval time.Duration) (targets []*target) {
	for _, path := range []string{"metrics", "cadvisor", "probes"} {
		targets = append(targets, &target{job: "kubelet", instance: "node", label: "metrics_path", value: path, interval: interval})
	}
	return targets
}

// drawPods returns pods that are deleted one after another. Their successors may get the same addresses.
func (w *world) drawPods(interval time.Duration) (pods []*target) {
	deleted, grace := warmUp+w.between(time.Second, 2*time.Minute), pick(w, 0, 30*time.Second)
	isReplaced, keepsAddress := w.oneIn(2), w.oneIn(2)
	for i := range 2 + w.random.IntN(3) {
		deleted += 9 * time.Second
		pod := newPod(fmt.Sprint("p", i), "old", interval)
		pod.deleted = deleted
		pod.grace = grace
		pods = append(pods, pod)
		if !isReplaced {
			continue
		}
		next := newPod(fmt.Sprint("q", i), "new", interval)
		next.born = deleted + grace + w.between(time.Second, 20*time.Second)
		if keepsAddress {
			next.instance = pod.instance
		}
		pods = append(pods, next)
	}
	return pods
}

func newPod(address, name string, interval time.Duration) *target {
	return &target{job: "pods", instance: address, label: "pod", value: name, interval: interval}
}

func (w *world) drawServer(g *group, name string, isAgent, byLabels bool) *server {
	s := w.addServer(g, name, isAgent)
	s.byLabels = byLabels
	s.protocol = pick(w, wire.V1, wire.V1, wire.V2)
	s.shards = pick(w, 1, 2, 4)
	s.via = w.random.IntN(3)
	s.deadline = pick[time.Duration](w, 2, 5, 5) * time.Second
	s.skew = w.between(-guard*2/5, guard*2/5)
	return s
}
