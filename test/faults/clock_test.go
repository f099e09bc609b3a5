package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// hourSeconds is the step by which tests set the clock of a node ahead or back.
const hourSeconds = 3600

// newRigWithClocks starts three nodes whose clocks can be set while they run. They run the build for tests, which reads the difference to
// the real time from a file.
func newRigWithClocks(t *testing.T, failover string) *rig {
	harness.OnlyForRelease(t)
	r := newRig(t)
	dir := t.TempDir()
	for _, n := range r.Nodes {
		n.Seams = []string{"clock=" + filepath.Join(dir, n.ID)}
	}
	r.Set("sources", "failover_timeout", failover)
	r.Set("standby", "margin", "10s").Start() // longer than a request of a source may hang
	return r
}

// setClocks sets the clocks of the given nodes, all at once: so many seconds ahead of this machine's clock.
func (r *rig) setClocks(seconds int, nodes ...*harness.Node) {
	r.T.Helper()
	for _, n := range nodes {
		file := strings.TrimPrefix(n.Seams[0], "clock=")
		err := os.WriteFile(file+".next", []byte(fmt.Sprint(seconds)), 0o644)
		if err := errors.Join(err, os.Rename(file+".next", file)); err != nil { // a node reads the old text or the new one
			r.T.Fatal(err)
		}
	}
}

// requestsInTwoSeconds is the number of requests that a source sends in a little more than two seconds.
const requestsInTwoSeconds = 90

// Two values of failover_timeout. A clock that is set by an hour exceeds both at once.
const (
	longTimeout  = "15s" // longer than a request hangs that gets no answer
	shortTimeout = "4s"  // longer than a slow machine hardly ever stands still
)

// Clocks are set an hour ahead, then two hours back: first the leader's, then, while the storage is down, a follower's. At last all clocks
// are set right. No source replaces the current one, and no sample is lost.
func TestClockStepsCauseNoSwitchover(t *testing.T) {
	r := newRigWithClocks(t, longTimeout)
	a, b := r.Pair()
	leader := r.Leader()
	for _, nodes := range [][]*harness.Node{{leader}, {r.Others(leader)[0]}} {
		for _, seconds := range []int{hourSeconds, -hourSeconds} {
			r.setClocks(seconds, nodes...)
			r.WaitAnswered(requestsInTwoSeconds, a, b)
		}
		r.Storage.Down()
	}
	r.setClocks(0, r.Nodes...)
	r.WaitAnswered(requestsInTwoSeconds, a, b)
	r.Storage.Up()
	r.Rules.Backfill = false
	r.Finish()
	r.checkCurrentSources("a")
}

// The current source ends, and the leader's clock is set by an hour at the same moment. The standby takes over without a gap, whether all
// samples then look an hour old or an hour ahead.
func TestClockStepsDuringSwitchover(t *testing.T) {
	r := newRigWithClocks(t, shortTimeout)
	a, b := r.Pair()
	r.pauseSource(b)
	r.WaitAnswered(requestsInTwoSeconds, a, b)
	leader := r.Leader()
	r.setClocks(hourSeconds, leader)
	a.Kill()
	r.WaitCurrent("g", "b")
	r.waitGroupAccepted(b)
	back := r.Source("a").Start()
	r.waitForBothSources(time.Now().UnixMilli(), back.Series)
	r.WaitAnswered(requestsInTwoSeconds, back)
	r.setClocks(-hourSeconds, leader)
	b.Kill()
	r.WaitCurrent("g", "a")
	r.waitGroupAccepted(back)
	r.setClocks(0, leader)
	r.WaitAnswered(requestsInTwoSeconds, back)
	r.Finish()
	r.checkCurrentSources("a", "b", "a")
	r.checkNoGap(500 * time.Millisecond) // the default of standby.clock_skew_guard
}

// A standby whose clock is an hour ahead does not become current, also when the current source is silent.
func TestStandbyWithClockAheadIsNotElected(t *testing.T) {
	r := newRigWithClocks(t, shortTimeout)
	a := r.Source("a").Start()
	r.pauseSource(a)
	b := r.Source("b")
	b.Ahead, b.Weight = time.Hour, 5
	b.Start()
	r.WaitAnswered(requestsInTwoSeconds, a, b)
	a.Kill()
	r.WaitAnswered(3*requestsInTwoSeconds, b)
	back := r.Source("a").Start()
	r.waitGroupAccepted(back)
	b.Kill()
	r.Rules.Backfill = false
	r.Finish()
	r.checkCurrentSources("a")
}

// All nodes and the current source run two hours ahead for some seconds, and are corrected. When that source dies later,
// the standby takes over, also after all nodes have restarted.
func TestFailoverWorksAfterClocksAreCorrected(t *testing.T) {
	r := newRigWithClocks(t, shortTimeout)
	r.setClocks(2*hourSeconds, r.Nodes...)
	wrong := r.Source("a")
	wrong.Ahead = 2 * time.Hour
	r.waitGroupAccepted(wrong.Start())
	r.WaitAnswered(requestsInTwoSeconds, wrong)
	wrong.Stop()
	r.setClocks(0, r.Nodes...)
	for _, n := range r.Nodes {
		n.Kill()
	}
	for _, n := range r.Nodes {
		n.Start()
	}
	r.WaitReady()
	a := r.Source("a").Start()
	r.waitGroupAccepted(a)
	b := r.Source("b").Start()
	r.WaitGroup("g", "to have no sample in the future", func(g harness.Group) bool {
		return g.Source("a").NewestSampleAt.Before(time.Now().Add(time.Hour))
	})
	a.Kill()
	r.WaitCurrent("g", "b")
	r.waitGroupAccepted(b)
	b.Stop()
	r.WaitDrained(r.Storage.Name)
	r.checkCurrentSources("a", "b")
	last := b.Point(0, b.Next-1)
	if !slices.ContainsFunc(r.Log.History().Received, func(s history.Sample) bool { return s.Time == last.Time && s.Value == last.Value }) {
		t.Errorf("the storage lacks the standby's last sample, %v", last)
	}
}

// checkCurrentSources requires that exactly these sources of group "g" have been current, in this order.
func (r *rig) checkCurrentSources(want ...string) {
	r.T.Helper()
	g, _ := r.Status().Group("g")
	var have []string
	for _, s := range g.Switchovers {
		have = append(have, s.To)
	}
	if !slices.Equal(have, want) {
		r.T.Errorf("the current sources were %v, want %v: %+v", have, want, g.Switchovers)
	}
}
