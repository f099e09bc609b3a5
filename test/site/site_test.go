package site

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// site is highlander between a pair of servers and a storage.
type site struct {
	*harness.Cluster
	estate  *estate
	a, b    *server // a is the first current source
	storage *harness.Prometheus

	hasFaults           bool // a server has begun to suffer
	isMissingUpReported bool
	failures            map[string][]string // by comparison
}

func (s *site) fail(comparison, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.failures[comparison], text) {
		s.failures[comparison] = append(s.failures[comparison], text)
	}
}

func TestRealSite(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := startSite(t)

	healthy := s.during(func() { s.watch(5 * interval) })
	healthy.until = healthy.until.Add(-podInterval) // a fill may precede the first scrape that fails
	s.checkNoScrapeIsMissed()
	churn := s.during(s.churn)
	s.checkNothingHappened()

	s.hasFaults = true
	loss := s.during(s.loseTargets)
	restart := s.during(s.restartCurrent)
	s.watch(2*interval + 5*time.Second) // until the last fills are due
	s.WaitArrived("storage")

	s.compareHealthy(healthy)
	s.compareUp(churn)
	s.compareUp(loss)
	s.compareHoles(loss)
	s.compareHoles(restart)
	s.compareWhole(period{healthy.until, restart.until})
	s.checkVerify(period{healthy.from, restart.until}, churn.from)
	if !s.isMissingUpReported {
		s.fail("missing up is reported", "no problem of group %s says to keep up and scrape_*", withoutUp)
	}
	s.report(t)
}

// discovery is how long Prometheus takes to learn of a change of its targets.
const discovery = 5 * time.Second

// startSite starts everything with default settings, and makes a the current source of each group.
func startSite(t *testing.T) *site {
	s := &site{estate: startEstate(t), failures: map[string][]string{}}
	s.storage = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "storage"})
	s.Cluster = harness.NewCluster(t, 1, harness.DestinationAt("storage", s.storage.ReceiveURL()))
	s.Set("sources", "overrides", []harness.Map{{"groups": []string{withoutFills}, "fill": false}}).Start().WaitReady()
	s.a = newReplica(t, s.estate, "a", s.Nodes[0].Web)
	s.b = newReplica(t, s.estate, "b", s.Nodes[0].Web)
	for _, replica := range []*server{s.a, s.b} {
		replica.discover(slices.Concat(s.estate.lastingTargets(), podsAfter(0)))
	}
	s.a.start()
	for _, group := range groups {
		s.WaitCurrent(group, s.a.name)
	}
	s.b.start()
	return s
}

func (s *site) during(part func()) period {
	from := time.Now()
	part()
	return period{from, time.Now()}
}

// podsAfter returns the pods once so many are deleted. Every second one has a successor under its address a step later.
func podsAfter(deleted int) (list []target) {
	for n := range pods {
		switch {
		case n >= deleted:
			list = append(list, pod(n, "old"))
		case n%2 == 0 && n < deleted-1:
			list = append(list, pod(n, "new"))
		}
	}
	return list
}

// churn deletes the pods one after another. Meanwhile some targets fail one scrape of each server.
func (s *site) churn() {
	for n := range pods {
		s.estate.cut("", time.Hour, pod(n, "old"))
		s.a.discover(podsAfter(n + 1))
		s.b.discover(podsAfter(n + 1))
		s.estate.cut("", fastInterval, fast(n))
		if n < nodes {
			s.estate.cut("", interval, kubelet(n, "/metrics/probes"))
		}
		s.watch(4300 * time.Millisecond)
	}
	s.watch(fastInterval)
}

// loseTargets keeps each server from some targets for three scrapes, which is too short for a switchover.
func (s *site) loseTargets() {
	s.watch(time.Second)
	s.estate.cut(s.a.name, 3*interval, app, database, large, machine, gateway)
	for _, path := range kubeletPaths {
		s.estate.cut(s.b.name, 3*interval, kubelet(0, path))
	}
	s.watch(3*interval + 5*time.Second)
}

func (s *site) restartCurrent() {
	s.a.process.Terminate(s.T)
	s.a.start()
	s.watch(discovery + interval + 5*time.Second)
}

// report names each comparison that has failed.
func (s *site) report(t *testing.T) {
	for _, comparison := range slices.Sorted(maps.Keys(s.failures)) {
		texts := s.failures[comparison]
		t.Errorf("%s: %d times, such as %s", comparison, len(texts), slices.Min(texts))
	}
}
