package uptime_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/uptime"
	"github.com/highlander-io/highlander/test/expect"
)

// site is a cluster with one destination, which has a backlog.
type site struct {
	t        *testing.T
	state    *fsm.FSM
	now      time.Time
	status   egress.Status
	sent     uint64
	recorder *uptime.Recorder
	unsure   error // what a commit returns although it was applied
}

func newSite(t *testing.T) *site {
	s := &site{t: t, state: fsm.New(fsm.Options{}), now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)}
	s.apply(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel})
	s.apply(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})
	s.apply(&fsm.Batch{Flags: fsm.FlagWithoutSource, Part: 1, Parts: 1, Protocol: wire.V1, Counts: wire.Counts{Floats: 1}})
	s.elect()
	return s
}

func (s *site) apply(command any) {
	response := s.state.Apply(&raft.Log{Index: s.state.Applied() + 1, Data: expect.Value(fsm.Encode(command))})
	if err, failed := response.(error); failed {
		s.t.Fatal(err)
	}
}

// elect makes a new leader, which has not tried the destination yet.
func (s *site) elect() {
	s.sent = 999 // from an earlier leadership of this node
	s.status = egress.Status{Name: "lts", Configured: true, Leading: true, State: egress.Up}
	s.recorder = uptime.NewRecorder(uptime.Deps{
		State: s.state, Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return s.now },
		Sent:   func() map[string]uint64 { return map[string]uint64{"lts": s.sent} },
		Status: func() []egress.Status { return []egress.Status{s.status} },
		Commit: func(_ context.Context, o *fsm.HistoryOp) error { s.apply(o); return s.unsure },
	})
	s.pass(0)
}

func (s *site) pass(d time.Duration) {
	s.now = s.now.Add(d)
	s.recorder.Update(s.t.Context())
}

func (s *site) fail(d time.Duration) {
	s.status.State, s.status.Since, s.status.Error = egress.Retrying, s.now, "HTTP 503: "+strings.Repeat("ä", 500)
	s.pass(d)
}

func (s *site) deliver(bytes float64) {
	s.status.State = egress.Up
	s.sent += uint64(bytes)
	s.pass(0)
}

func (s *site) history() api.DestinationHistory {
	return uptime.Describe("lts", s.state.DeliveryHistory("lts"), s.now)
}

func TestOutageOverMidnightAndAChangeOfLeader(t *testing.T) {
	s := newSite(t)
	s.fail(2 * time.Second) // too short
	s.deliver(1000)
	s.pass(9*time.Hour - 2*time.Second)
	s.fail(4 * time.Hour)
	s.elect()
	s.fail(2 * time.Hour)
	expect.Equal(t, "the outage that lasts", s.history().Longest.LengthText(), "6h so far")
	s.deliver(50)
	s.pass(9 * time.Hour)
	h := s.history()
	expect.Equal(t, "summary", h.Summary(),
		"Uptime 75 % since 2026-03-01 12:00 UTC, with 1 outage. The longest began 2026-03-01 21:00 and lasted 6h.")
	expect.Equal(t, "days", [2]api.DeliveryDay(h.Days), [2]api.DeliveryDay{
		{Date: "2026-03-01", SentBytes: 1000, DownSeconds: 3 * 3600, Uptime: 0.75},
		{Date: "2026-03-02", SentBytes: 50, DownSeconds: 3 * 3600, Uptime: 0.75, Outages: 1},
	})
	s.pass(8 * 24 * time.Hour)
	h = s.history()
	expect.Equal(t, "summary after a week", h.Summary(), "No outage since 2026-03-03 00:00 UTC.")
	expect.Equal(t, "outages after a week", len(h.Outages), 0)
}

func TestOutageWhoseCauseKeepsChangingIsRecorded(t *testing.T) {
	s := newSite(t)
	s.status.FailingSince = s.now
	for range 10 {
		s.fail(time.Second)
	}
	expect.Equal(t, "outages", s.history().OutageCount, 1)
	expect.Equal(t, "length", s.history().Longest.LengthText(), "10s so far")
}

func TestTotalsIncludeOutagesThatAreNoLongerListed(t *testing.T) {
	s := newSite(t)
	s.fail(time.Hour)
	s.deliver(1)
	s.pass(time.Hour)
	for range 500 {
		s.fail(time.Minute)
		s.deliver(1)
		s.pass(time.Minute)
	}
	h := s.history()
	expect.Equal(t, "outages", [2]int{int(h.OutageCount), len(h.Outages)}, [2]int{501, fsm.OutagesMax})
	expect.Equal(t, "uptime", h.Uptime, 0.5)
	expect.Equal(t, "longest", h.Longest.Seconds, 3600)
}

func TestCommitWithUnknownOutcomeCountsOnce(t *testing.T) {
	s := newSite(t)
	s.unsure = errors.New("timeout")
	s.deliver(100)
	s.pass(time.Minute)
	s.unsure = nil
	s.deliver(20)
	s.pass(time.Minute)
	expect.Equal(t, "bytes", s.history().Days[0].SentBytes, 120)
	applied := s.state.Applied()
	s.pass(time.Hour)
	expect.Equal(t, "entries of an idle hour", s.state.Applied(), applied)
}

func TestTimeBeforeTheFirstRequestIsNoUptime(t *testing.T) {
	s := newSite(t)
	s.status.IsUntried = true
	s.pass(time.Hour)
	expect.Equal(t, "not tried", s.history().NotTried, true)
	s.status.IsUntried = false
	s.fail(time.Minute)
	expect.Equal(t, "uptime", s.history().Uptime, 0)
}
