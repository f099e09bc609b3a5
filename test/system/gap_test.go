package system

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func waitGaps(t *testing.T, n *harness.Node, want string) {
	t.Helper()
	expect.Eventually(t, "the list of gaps to have "+want, func() error {
		said := n.Command("gap", "list")
		return expect.ErrorUnless(strings.Contains(said.Stdout, want), "%s%s", said.Stdout, said.Stderr)
	})
}

func TestGapOutlastsItsLeader(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	first := r.Leader()
	waitGaps(t, first, "No gaps since")
	first.Must("destination", "pause", "lts")
	r.Source("a").Burst(10)
	first.Must("destination", "skip", "lts", "--yes")
	waitGaps(t, first, "open   skipped")
	first.Kill()

	next := r.Leader()
	requireText(t, next.Command("status").Stdout, "the last 24 hours left 1 gap")
	requireText(t, next.Command("gap", "acknowledge", "2").Stderr, "unknown gap 2")
	requireText(t, next.Command("gap", "acknowledge", "--group", "other").Stderr, `unknown group "other"`)
	requireText(t, next.Must("gap", "acknowledge", "--destination", "lts"), "Acknowledged: 1 gap.")
	requireText(t, next.Command("status").Stdout, "no gaps since")
	first.Start().WaitReady()
	waitGaps(t, first, "acknowledged  skipped")
}

func TestSourcesThatStopBeforeAHandoverAreTheCauseOfTheirGap(t *testing.T) {
	harness.OnlyForRelease(t)
	r := harness.NewRig(t, 3).Start()
	for i := range 6 {
		up := harness.NewPoint("__name__", "up")
		up.Time = r.Base.Add(time.Duration(i) * time.Second).UnixMilli()
		r.Write(r.Nodes[0], "g", "a", up)
		time.Sleep(time.Second)
	}
	time.Sleep(24 * time.Second)
	next := r.Followers()[0]
	requireText(t, next.Must("gap", "list"), "No gaps")
	r.MakeLeader(next)
	expect.EventuallyWithin(t, 2*time.Minute, "a gap", func() error {
		said := next.Command("gap", "list").Stdout
		return expect.ErrorUnless(strings.Contains(said, "CAUSE"), "%s", said)
	})
	requireText(t, next.Must("gap", "list"), "open silent")
}
