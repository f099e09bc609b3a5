package switchover

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

// The current server is killed, and later the next one is stopped. Each time the standby takes over without a gap. At the second switchover
// the cutoffs of the first one are still in force.
func TestStandbyTakesOverWithoutGap(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		nodes    int
		hasFills bool
	}{{1, false}, {3, false}, {3, true}} {
		t.Run(fmt.Sprint(tt.nodes, " nodes, fill: ", tt.hasFills), func(t *testing.T) {
			r := startRig(t, tt.nodes, tt.nodes == 3, tt.hasFills)
			a, b := r.startPair()

			r.beginPart("kill -9", 1)
			a.Process.Kill()
			r.restartServer(a)
			r.waitFailover(b)
			r.connectStandby(a)

			r.beginPart("graceful stop, a→b→a", 1)
			b.Stop()
			r.waitFailover(a)
			r.stopAndCheck(a)
		})
	}
}

// The leader is killed together with the current server, as if they ran on one machine. Later the leader is killed just before a
// switchover. Each time the standby takes over without a gap, since another node has its buffered samples.
func TestLeaderDiesWithCurrentSource(t *testing.T) {
	withAndWithoutFills(t, testLeaderDiesWithCurrentSource)
}

func testLeaderDiesWithCurrentSource(t *testing.T, hasFills bool) {
	r := startRig(t, 3, false, hasFills)
	leader, other := r.nodeOrLast(0), r.nodeOrLast(1)
	a, b := r.startPair()

	r.beginPart("leader and current source killed together", 1)
	r.MakeLeader(leader)
	a.Process.Kill()
	leader.Kill()
	r.restartServer(a)
	r.waitFailover(b)
	leader.Start().WaitReady()
	r.connectStandby(a)

	r.beginPart("leader killed between the source's death and the switchover", 1)
	b.Process.Kill()
	r.target.WaitScrapes(a.number, 3)
	r.MakeLeader(other) // not the first node: server a writes to that one
	other.Kill()
	r.waitFailover(a)
	other.Start().WaitReady()
	r.stopAndCheck(a)
}

// The current server can neither scrape nor write, so the standby replaces it. When it is connected again, none of its late stale markers
// arrive. Then the other server cannot write, but goes on scraping. When it returns, it sends all late samples as a standby. After the next
// switchover only those arrive that are newer than the delivered ones.
func TestCutOffServerReturnsAsStandby(t *testing.T) {
	r := startRig(t, 1, true, false)
	a, b := r.startPair()

	r.beginPart("cut off from everything", 1)
	r.target.StopAnswering(a.number)
	a.tunnel.close()
	r.waitFailover(b)

	r.beginPart("the link is back", 0)
	r.target.StopAnswering(0)
	r.connectStandby(a)
	r.WaitCurrent(group, "b")

	r.beginPart("cut off, goes on scraping", 1)
	b.tunnel.close()
	r.waitFailover(a)

	r.beginPart("comes back and sends its WAL, then the other one dies", 1)
	r.connectStandby(b)
	a.Process.Kill()
	r.waitFailover(b)
	r.stopAndCheck(b)
	replayed := r.countReplayed(b, a, r.parts[2].from)
	t.Logf("%d samples of the replay must be deduplicated", replayed)
	r.WaitGroup(group, "to count them", func(g harness.Group) bool {
		return replayed > 0 && g.Switchovers[len(g.Switchovers)-1].Deduplicated >= replayed
	})
}

// countReplayed returns how many counter samples a server has scraped while another server was current. It looks at the samples that
// arrived after the given position in the history.
func (r *rig) countReplayed(s, current *server, since int) (n uint64) {
	own := readDatabase(r.T, s).series
	spans := map[string]*[2]int64{}
	for _, sample := range r.Log.History().Received[since:] {
		if !strings.HasPrefix(sample.Series, counterPrefix) || scraperNumber(sample.Value) != current.number {
			continue
		}
		span := spans[sample.Series]
		if span == nil {
			span = &[2]int64{sample.Time, sample.Time}
			spans[sample.Series] = span
		}
		span[0], span[1] = min(span[0], sample.Time), max(span[1], sample.Time)
	}
	for series, span := range spans {
		for _, at := range own[series].times {
			if at >= span[0] && at <= span[1] {
				n++
			}
		}
	}
	return n
}

// The current server is paused for longer than failover_timeout, and returns as a standby. After that no server is silent: a third server
// becomes current by its larger weight, and then the servers that an operator promotes, pins or weighs.
func TestSwitchoversByCommandAndWeight(t *testing.T) {
	withAndWithoutFills(t, testSwitchoversByCommandAndWeight)
}

func testSwitchoversByCommandAndWeight(t *testing.T, hasFills bool) {
	r := startRig(t, 3, true, hasFills)
	a, b := r.startPair()

	r.beginPart("SIGSTOP", 1)
	_ = a.Process.Signal(syscall.SIGSTOP)
	a.isFrozen = true
	r.waitFailover(b)
	r.setFailover(never)
	a.isFrozen = false
	_ = a.Process.Signal(syscall.SIGCONT)
	r.connectStandby(a)
	r.WaitCurrent(group, "b")

	c := r.startServer("c", r.nodeOrLast(2), 10)
	r.connectStandby(c)

	r.beginPart("bigger weight by URL, a third source", 1)
	r.waitFailover(c)

	r.beginPart("promote", 1)
	r.commandSwitchover(b, "promote", group, "b")

	r.beginPart("promote again, a→c→b→a", 1)
	r.commandSwitchover(a, "promote", group, "a")

	r.beginPart("pin", 1)
	r.commandSwitchover(b, "pin", group, "b")

	r.beginPart("unpin, the bigger weight by command", 1)
	r.CommandUntilDone("source", "weight", group, "c", "0")
	r.CommandUntilDone("source", "weight", group, "a", "20")
	r.CommandUntilDone("source", "unpin", group)
	r.waitFailover(a)
	r.stopAndCheck(a)
}
