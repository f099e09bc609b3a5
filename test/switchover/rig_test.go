package switchover

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

const (
	interval = time.Second
	guard    = 500 * time.Millisecond
	// gapMax is the largest gap at a switchover: one scrape, the guard, and one scrape more, as the two servers scrape at different
	// moments. A larger gap is allowed only if the new server did not scrape.
	gapMax   = interval + guard + interval
	failover = "5s"
	never    = "30m" // the failover timeout while the test expects no switchover
	group    = "prod"

	counterSeries = 50 // number of series that the target has
	counterPrefix = `__name__="clock_total",`
)

// scraperNumber returns the number of the server that has scraped this value of a counter.
func scraperNumber(value float64) int { return int(int64(value) % 16) }

// formatSeconds prints a duration in seconds, so that figures are easy to compare.
func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.3f s", d.Seconds()) }

// rig has a scrape target, some nodes and real Prometheus servers. The nodes write to two destinations: the fake storage, and a Prometheus
// server that receives remote write.
type rig struct {
	*harness.Rig
	target   *harness.Exporter
	receiver *harness.Prometheus
	byURL    bool // servers name themselves by URL, otherwise by labels
	hasFills bool
	timeout  string // see setFailover
	servers  []*server
	parts    []part
}

// part is a part of a test: one or more switchovers of the kind that its name says.
type part struct {
	name        string
	switchovers int
	from        int // number of samples at the fake storage when the part began
	begun       time.Time
	took        time.Duration // from the beginning of the part until the server was current
}

// withAndWithoutFills runs a test without fills, where each change of server at the storage must be a switchover, and
// with them, as by default. Only a release does the latter.
func withAndWithoutFills(t *testing.T, test func(t *testing.T, hasFills bool)) {
	t.Parallel()
	t.Run("fill: false", func(t *testing.T) { test(t, false) })
	t.Run("default", func(t *testing.T) {
		harness.OnlyForRelease(t)
		test(t, true)
	})
}

// startRig starts the target, the nodes and the storages, but no Prometheus server that scrapes.
func startRig(t *testing.T, nodes int, byURL, hasFills bool) *rig {
	r := &rig{Rig: harness.NewRig(t, nodes), byURL: byURL, hasFills: hasFills, target: harness.StartExporter(t, counterSeries)}
	r.receiver = harness.StartPrometheus(t, harness.PrometheusOptions{Name: "receiver"})
	tsdb := harness.DestinationAt("tsdb", r.receiver.ReceiveURL())
	tsdb["remote_timeout"] = r.Storage.Timeout // long, since samples arrive twice if highlander gives a request up
	r.SetDestinations(r.Storage.Destination(), tsdb)
	if !hasFills {
		r.Set("sources", "fill", false)
	}
	r.Set("sources", "failover_timeout", never).Set("sources", "preempt_after", "3s").Start()
	return r
}

// server is a Prometheus server that scrapes the target and writes to a node through a tunnel.
type server struct {
	*harness.Prometheus
	number   int     // the server's number in the values that it scrapes: 1 for a, 2 for b
	tunnel   *tunnel // the way to its node
	isFrozen bool
}

// startServer starts a Prometheus server. Its tunnel is closed, so it scrapes but cannot write. A weight of 0 means none.
func (r *rig) startServer(name string, node *harness.Node, weight int) *server {
	s := &server{number: int(name[0]-'a') + 1, tunnel: newTunnel(r.T, node.Web)}
	options := harness.PrometheusOptions{Name: name, Labels: map[string]string{"cluster": group}, Targets: []string{r.target.Address}, Scraper: s.number}
	params := url.Values{}
	if r.byURL {
		params = url.Values{"highlander_group": {group}, "highlander_source": {name}}
	} else {
		options.Labels["__replica__"] = name
	}
	if weight > 0 {
		params.Set("highlander_weight", fmt.Sprint(weight))
	}
	options.WriteURL = s.tunnel.URL + "/api/v1/write?" + params.Encode()
	s.Prometheus = harness.StartPrometheus(r.T, options)
	r.servers = append(r.servers, s)
	return s
}

// nodeOrLast returns node i, or the last node if there are fewer.
func (r *rig) nodeOrLast(i int) *harness.Node { return r.Nodes[min(i, len(r.Nodes)-1)] }

// startPair starts two servers, makes the first one current, and connects the second one as its standby. It starts both at once, since a
// server needs five seconds until its first scrape.
func (r *rig) startPair() (current, standby *server) {
	current, standby = r.startServer("a", r.nodeOrLast(0), 0), r.startServer("b", r.nodeOrLast(1), 0)
	current.tunnel.open()
	r.WaitCurrent(group, "a")
	r.connectStandby(standby)
	return current, standby
}

// connectStandby opens a server's tunnel, and waits until the server is a standby with buffered samples that are newer than this call.
func (r *rig) connectStandby(s *server) {
	r.setFailover(never)
	now := time.Now().UnixMilli()
	s.tunnel.open()
	r.WaitGroup(group, "to have the standby "+s.Name, func(g harness.Group) bool {
		own := g.Source(s.Name)
		return own.State == "standby" && own.NewestSampleAt.UnixMilli() > now && g.Standby.Buffered > 0
	})
	r.target.WaitScrapes(s.number, 2)
}

// restartServer starts a server that has ended. Its tunnel stays closed until connectStandby.
func (r *rig) restartServer(s *server) {
	s.tunnel.close()
	s.Start()
}

// beginPart begins a new part of the test, with this number of switchovers.
func (r *rig) beginPart(name string, switchovers int) {
	r.parts = append(r.parts, part{name: name, switchovers: switchovers, from: r.Log.ReceivedCount(), begun: time.Now()})
}

// waitFailover waits for a switchover to this server because of silence or weight. Only during this wait the failover timeout is short.
// Otherwise a slow machine could cause a switchover that the test does not expect.
func (r *rig) waitFailover(s *server) {
	r.setFailover(failover)
	r.WaitCurrent(group, s.Name)
	r.setFailover(never)
	r.waitDelivered(s)
}

// setFailover sets sources.failover_timeout on all running nodes.
func (r *rig) setFailover(timeout string) {
	if timeout == cmp.Or(r.timeout, never) {
		return
	}
	r.timeout = timeout
	r.Set("sources", "failover_timeout", timeout)
	for _, n := range r.Running() {
		n.Reload()
	}
}

// commandSwitchover runs a `highlander source` command that makes a server current, and waits for its samples.
func (r *rig) commandSwitchover(s *server, command ...string) {
	r.CommandUntilDone(append([]string{"source"}, command...)...)
	r.waitDelivered(s)
}

// waitDelivered waits until a server is current and the fake storage has samples that the server scraped after that.
func (r *rig) waitDelivered(s *server) {
	r.WaitCurrent(group, s.Name)
	p := &r.parts[len(r.parts)-1]
	p.took = time.Since(p.begun)
	// A source that misses a scrape waits a whole timeout for a standby that has just died. Nobody could take over from it now.
	isStandby := func(other *server) bool {
		return other != s && other.Process.Running() && other.tunnel.isOpen.Load() && !other.isFrozen
	}
	if !slices.ContainsFunc(r.servers, isStandby) {
		r.setFailover(failover)
	}
	now := r.target.Clock(s.number)
	expect.Eventually(r.T, "present samples of "+s.Name+" at the storage", func() error {
		arrived := map[string]bool{}
		for _, sample := range r.Log.History().Received[p.from:] {
			if strings.HasPrefix(sample.Series, counterPrefix) && sample.Value > now && scraperNumber(sample.Value) == s.number {
				arrived[sample.Series] = true
			}
		}
		return expect.ErrorUnless(len(arrived) >= counterSeries, "%d series have arrived", len(arrived))
	})
}
