package server

import (
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// backlogOf returns one destination with this number of samples in its backlog.
func backlogOf(samples uint64) []fsm.Destination {
	return []fsm.Destination{{Name: "lts", Backlog: fsm.Backlog{Samples: samples}}}
}

func TestBacklogHistoryIsBounded(t *testing.T) {
	var h history
	step := int(historyInterval.Seconds())
	points := int(historyLength / historyInterval)
	for i := range points + 10 {
		h.addPoints(backlogOf(uint64(i)), after(i*step))
		h.addPoints(backlogOf(999), after(i*step+1)) // ignored: too soon after the last point
	}
	got := h.read().Backlogs["lts"]
	if len(got) != points+1 || got[0].Samples != 9 || !h.read().startTime(after(0).Add(24*time.Hour)).Equal(got[0].At) {
		t.Errorf("%d points from %+v on, want %d from 9 on", len(got), got[0], points+1)
	}
	now := got[points].At
	if h.read().backlogHasShrunk("lts", uint64(points+9), now) || !h.read().backlogHasShrunk("lts", 20, now) || !h.read().backlogHasShrunk("unknown", 1, now) {
		t.Error("a backlog that grows is said to shrink, or the other way")
	}
	h.addPoints(nil, now.Add(time.Hour))
	if len(h.read().Backlogs["lts"]) != 0 {
		t.Error("a destination is remembered that was forgotten")
	}
}

// A restarted node copies the history of the backlogs from the leader. No point is there twice.
func TestBacklogHistoryIsCopiedFromLeader(t *testing.T) {
	var old, fresh history
	for i := range 10 {
		old.addPoints(backlogOf(uint64(i)), after(60*i))
		old.addEvent(event{At: after(60 * i)})
	}
	fresh.addPoints(backlogOf(5), after(60*5))
	fresh.addEvent(event{At: after(60 * 5)})
	fresh.addOlderHistory(old.read())
	fresh.addEvent(event{At: after(60 * 2)})
	var samples []uint64
	for _, p := range fresh.read().Backlogs["lts"] {
		samples = append(samples, p.Samples)
	}
	if !slices.Equal(samples, []uint64{0, 1, 2, 3, 4, 5}) || len(fresh.read().Events) != 6 {
		t.Errorf("got %v and %d events", samples, len(fresh.read().Events))
	}
}
