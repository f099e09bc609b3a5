package problems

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
	var h History
	step := int(historyInterval.Seconds())
	points := int(HistoryLength / historyInterval)
	for i := range points + 10 {
		h.AddPoints(backlogOf(uint64(i)), after(i*step))
		h.AddPoints(backlogOf(999), after(i*step+1)) // ignored: too soon after the last point
	}
	got := h.Read().Backlogs["lts"]
	if len(got) != points+1 || got[0].Samples != 9 || !h.Read().StartTime(after(0).Add(24*time.Hour)).Equal(got[0].At) {
		t.Errorf("%d points from %+v on, want %d from 9 on", len(got), got[0], points+1)
	}
	now := got[points].At
	if h.Read().backlogHasShrunk("lts", uint64(points+9), now) || !h.Read().backlogHasShrunk("lts", 20, now) || !h.Read().backlogHasShrunk("unknown", 1, now) {
		t.Error("a backlog that grows is said to shrink, or the other way")
	}
	h.AddPoints(nil, now.Add(time.Hour))
	if len(h.Read().Backlogs["lts"]) != 0 {
		t.Error("a destination is remembered that was forgotten")
	}
}

// A restarted node copies the history of the backlogs from the leader. No point is there twice.
func TestBacklogHistoryIsCopiedFromLeader(t *testing.T) {
	var old, fresh History
	for i := range 10 {
		old.AddPoints(backlogOf(uint64(i)), after(60*i))
		old.addEvent(Event{At: after(60 * i)})
	}
	fresh.AddPoints(backlogOf(5), after(60*5))
	fresh.addEvent(Event{At: after(60 * 5)})
	fresh.AddOlderHistory(old.Read())
	fresh.addEvent(Event{At: after(60 * 2)})
	var samples []uint64
	for _, p := range fresh.Read().Backlogs["lts"] {
		samples = append(samples, p.Samples)
	}
	if !slices.Equal(samples, []uint64{0, 1, 2, 3, 4, 5}) || len(fresh.Read().Events) != 6 {
		t.Errorf("got %v and %d events", samples, len(fresh.Read().Events))
	}
}
