package fills

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// startPair starts two servers with the same 20 targets, of which a is current.
func (r *rig) startPair(name string) (a, b *server) {
	j := job{name: name, targets: numbers(0, 20)}
	a, b = r.startServer("a", 0, j), r.startServer("b", 1, j)
	r.connect(a, b, name)
	return a, b
}

// current returns the servers with the current source first.
func (r *rig) current(group string, a, b *server) (current, standby *server) {
	if g, _ := r.Status().Group(group); g.Current == b.name {
		return b, a
	}
	return a, b
}

// The current server is back too soon for a switchover: after SIGTERM, then the other one as in a rolling restart, and
// after kill -9.
func TestServersRestartQuickly(t *testing.T) {
	atBothPaces(t, func(t *testing.T, p pace) {
		r := startRig(t, 3, p)
		a, b := r.startPair("restarts")
		began := time.Now()
		restart := func(s *server, end func()) {
			end()
			time.Sleep(2 * time.Second)
			s.start()
			r.waitSent(s, time.Now().Add(5*time.Second+p.interval), "restarts") // its discovery takes five seconds
		}
		restart(a, a.stop)
		restart(b, b.stop)
		current, _ := r.current("restarts", a, b)
		if current == b { // two holes with only one scrape between them would look like a longer interval
			t.Log("a took so long to restart that b has taken over")
			r.waitScrapes(b, 2, "restarts")
		}
		restart(current, current.process.Kill)
		g, _ := r.Status().Group("restarts")
		t.Logf("FIGURES %v fills, switchovers %+v", r.filled("restarts"), g.Switchovers[1:])
		r.finish(began, b, a).expectWhole("restarts")
	})
}

// First a restarts while the only node is down. A switchover closes the outage if the node knows the pace of the servers
// by then, and otherwise fills do. Then the current server dies, and the node restarts before the switchover.
func TestSingleNodeRestarts(t *testing.T) {
	atBothPaces(t, func(t *testing.T, p pace) {
		r := startRig(t, 1, p)
		a, b := r.startPair("outage")
		began, node := time.Now(), r.Nodes[0]
		r.WaitDrained("vm")
		node.Stop()
		time.Sleep(p.failover + p.interval/2)
		a.process.Kill()
		a.cannotSupply(began, time.Now())
		a.start()
		time.Sleep(5*time.Second + p.interval/2)
		b.isConnected.Store(false) // a is the first to send again
		node.Start().WaitReady()
		time.Sleep(p.failover / 4)
		b.isConnected.Store(true)
		r.waitScrapes(a, 1, "outage")
		r.waitScrapes(b, 0, "outage")

		current, standby := r.current("outage", a, b)
		t.Logf("FIGURES %s is current after the outage, %v fills", current.name, r.filled("outage"))
		current.process.Kill()
		time.Sleep(p.failover / 2)
		node.Stop()
		node.Start().WaitReady()
		r.WaitCurrent("outage", standby.name)
		r.finish(began, standby, current).expectWhole("outage")
	})
}

var healthyFor = flag.Duration("healthy-for", time.Minute, "how long TestHealthyPairHasNoFills runs")

// Eight shards each send their samples up to five seconds late, with scrapes of 1 s and of 15 s.
func TestHealthyPairHasNoFills(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	p := defaults
	p.shards = 8
	r := startRig(t, 3, p)
	jobs := []job{{name: "fast", targets: numbers(0, 20), interval: time.Second}, {name: "usual", targets: numbers(0, 20)}}
	a, b := r.startServer("a", 0, jobs...), r.startServer("b", 1, jobs...)
	r.connect(a, b, "fast", "usual")
	began := time.Now()
	time.Sleep(*healthyFor)
	filled := map[string]float64{}
	for _, j := range jobs {
		filled[j.name] = r.filled(j.name)
	}
	o := r.finish(began, b, a)
	for _, j := range jobs {
		if o.interval = p.interval.Milliseconds(); j.interval > 0 {
			o.interval = j.interval.Milliseconds()
		}
		text := fmt.Sprintf("job %s: %v fills beside %d samples of a", j.name, filled[j.name], o.servers["a"].count(0, o.until, `job="`+j.name+`"`))
		switch {
		case filled[j.name] == 0:
			t.Log("FIGURES", text)
		case o.hasFlaw("a", j.name):
			t.Log("THE MACHINE WAS TOO SLOW: a has missed scrapes;", text)
		default:
			t.Error(text)
		}
	}
}
