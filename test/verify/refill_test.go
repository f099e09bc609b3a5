package verify

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// gapScrapes is the length of the gap that inGap makes.
const gapScrapes = 40

func inGap(n int, _ string) bool { return n >= 60 && n < 60+gapScrapes }

// expectWhole counts at the storage: each scrape once, and nothing that a rule drops.
func (r *rig) expectWhole() {
	r.t.Helper()
	stored := r.seriesPerScrape()
	if r.storage.isSplitting {
		stored += 2 * targets // each histogram has one bucket
	}
	r.waitCount(`{cluster="shop"}`, scrapes*stored)
	r.waitCount(`{__name__=~"secret_total|debug_total"}`, 0)
}

func TestGapIsFoundRefilledAndVerified(t *testing.T) {
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) {
		r := newRig(t, to)
		r.deliver(inGap)
		missing := gapScrapes * r.seriesPerScrape()
		found := r.expectVerdict(fmt.Sprint("findings: missing ", missing))
		expectOutput(t, r.run("refill", "--yes=false"), 1, fmt.Sprint("sends about ", missing, " samples to lts"), "add --yes")

		proposed := strings.Fields(found.RefillCommand)[1:]
		expectOutput(t, harness.Run(t, proposed...), 0, fmt.Sprint("Sent ", missing, " samples"), "The storage is complete.")
		r.expectWhole()
		r.expectVerdict("complete")
		expectOutput(t, r.run("refill"), 0, "nothing to send")
	})
}

func TestSecondRunSendsNothingTwice(t *testing.T) {
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t)) // it would show a repeated sample
	r.deliver(inGap)
	node := r.Nodes[0]
	node.Must("destination", "pause", "lts")
	refill := func(name string) *harness.Process {
		return harness.Start(t, name, harness.Binary(t), append([]string{"refill", "--yes", "--storage.path", node.Dir}, r.flags()...)...)
	}
	first := refill("first")
	first.WaitOutput(t, "The cluster has all samples")
	expect.NoError(t, first.Signal(syscall.SIGINT))
	first.WaitOutput(t, "run the same command again")

	second := refill("second")
	second.WaitOutput(t, "Waiting for an earlier refill")
	node.Must("destination", "resume", "lts")
	expect.Equal(t, "the exit status", expect.Value(second.WaitExit(expect.Patience)), 0)
	r.expectWhole()
	expect.Equal(t, "the delivered samples", r.Destination("lts").Samples.Delivered, uint64(scrapes*r.seriesPerScrape()))
}

// The end of the gap is so near to a live sample in the backlog that it might be in the backlog too.
func TestHoleBesideTheBacklogIsRefilled(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t))
	node := r.Nodes[0]
	const live = scrapes - 1
	send := func(n int) {
		list := slices.DeleteFunc(r.scrape("a", n), func(s prompb.TimeSeries) bool { return nameOf(s) == "secret_total" })
		write(t, node.WriteURL(), withLabels(list, "cluster", "shop", "__replica__", "a"))
	}
	for n := range live - gapScrapes {
		send(n)
	}
	r.WaitDrained("lts")
	r.waitCount(`{cluster="shop"}`, (live-gapScrapes)*r.seriesPerScrape())
	node.Must("destination", "pause", "lts")
	send(live)

	refill := harness.Start(t, "refill", harness.Binary(t),
		append([]string{"refill", "--yes", "--until", "10s", "--storage.path", node.Dir}, r.flags()...)...)
	refill.WaitOutput(t, "may still be on their way")
	node.Must("destination", "resume", "lts")
	expect.Equal(t, "the exit status", expect.Value(refill.WaitExit(2*time.Minute)), 0)
	r.expectWhole()
}

func TestShortWindowIsNamed(t *testing.T) {
	t.Parallel()
	p := startServer(t, "storage", "", harness.Map{"storage": harness.Map{"tsdb": harness.Map{"out_of_order_time_window": "5m"}}})
	r := newRig(t, storage{write: p.url + "/api/v1/write", query: p.url})
	r.deliver(inGap)
	accepted := r.Destination("lts").Samples.Accepted
	expectOutput(t, r.run("refill"), 1, "nothing was sent", "out_of_order_time_window")
	expect.Equal(t, "the accepted samples", r.Destination("lts").Samples.Accepted, accepted)
}

func TestSeriesThatTheRulesDroppedThenAreNotSent(t *testing.T) {
	t.Parallel()
	r := newRig(t, startVictoriaMetrics(t))
	r.deliver(func(n int, metric string) bool { return inGap(n, metric) || metric == "job:up:sum" })
	expectOutput(t, r.run("refill"), 1, "rules seem to have changed", "job:up:sum", "--rules-unchanged", "REASON",
		"not_stored_before: the storage has the group at that time")
	r.waitCount(`{cluster="shop"}`, scrapes*(r.seriesPerScrape()-1))

	// A new label renames every series. Sending the past under it would store it twice.
	r.a.reload(r.configOf("a", harness.Map{"target_label": "region", "replacement": "north"}))
	r.b.reload(r.configOf("b", harness.Map{"target_label": "region", "replacement": "north"}))
	expectOutput(t, r.run("refill"), 1, "nothing to compare", `it has {__name__="up"`)
	r.waitCount(`{region="north"}`, 0)
}

// destinationFor names the tenant at the destination, because Debian's Prometheus does not send the headers of its
// remote_write.
func destinationFor(to storage) harness.Map {
	destination := harness.DestinationAt("lts", to.write)
	destination["headers"] = harness.Map{"X-Scope-OrgID": tenant}
	return destination
}

// livePair returns two servers that scrape an exporter every second, and a function for their configurations.
func livePair(t *testing.T, writes func(name string) []harness.Map) (a, b *server, configOf func(string, []harness.Map) harness.Map) {
	target := harness.StartExporter(t, 20)
	configOf = func(name string, writes []harness.Map) harness.Map {
		for _, entry := range writes {
			entry["queue_config"] = harness.Map{"batch_send_deadline": "200ms", "max_backoff": "200ms"}
		}
		return harness.Map{
			"global":         harness.Map{"scrape_interval": "1s", "external_labels": harness.Map{"cluster": "shop", "__replica__": name}},
			"scrape_configs": []harness.Map{{"job_name": "clock", "static_configs": []harness.Map{{"targets": []string{target.Address}}}}},
			"remote_write":   writes,
		}
	}
	a = startServer(t, "a", os.Getenv("HIGHLANDER_VERIFY_PROMETHEUS"), configOf("a", writes("a")))
	b = startServer(t, "b", "", configOf("b", writes("b")))
	return a, b, configOf
}

// waitScrapes waits until a server or a storage has so many samples of up after this moment.
func waitScrapes(t *testing.T, at string, n int) {
	t.Helper()
	from := float64(time.Now().UnixMilli()) / 1000
	expect.EventuallyWithin(t, expect.Patience+time.Duration(n)*time.Second, "scrapes at "+at, func() error {
		times, err := storage{query: at}.storedTimes("up")
		newer := 0
		for _, t := range times {
			if t > from {
				newer++
			}
		}
		return expect.ErrorUnless(err == nil && newer >= n, "%d of %d, %v", newer, n, err)
	})
}

// newOutage restarts both servers while the node is away, so that they skip what they had not sent.
func newOutage(t *testing.T, to storage) *rig {
	r := &rig{t: t, storage: to, Cluster: harness.NewCluster(t, 1, destinationFor(to)).Start().WaitReady()}
	node := r.Nodes[0]
	r.a, r.b, _ = livePair(t, func(string) []harness.Map {
		return []harness.Map{{"url": node.WriteURL()}}
	})
	waitScrapes(t, to.query, 10)
	node.Stop()
	waitScrapes(t, r.a.url, 40)
	for _, s := range []*server{r.a, r.b} {
		s.process.Terminate(t)
		s.start()
		waitScrapes(t, s.url, 3)
	}
	node.Start().WaitReady()
	waitScrapes(t, to.query, 10)
	return r
}

func TestRestartsDuringAnOutageAreRefilled(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	forEachStorage(t, func(t *testing.T, to storage) {
		r := newOutage(t, to)
		expectOutput(t, r.run("verify", "--until", "10s"), 1, "missing")
		expectOutput(t, r.run("refill", "--until", "10s"), 0, "The storage is complete.")
		times := expect.Value(to.storedTimes(`clock_total{series="7"}`))
		for i := 1; i < len(times); i++ {
			if step := times[i] - times[i-1]; step > 3 || step == 0 { // a loaded server misses a scrape
				t.Errorf("%.3f s between two samples at %.0f", step, times[i])
			}
		}
	})
}
