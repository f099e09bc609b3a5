package switchover_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }

// The log has lost the entries of a series. Then samples of this series may have been delivered up to the beginning of the log, or up to
// the switchover, and the cutoff says so.
func TestCutoffsWithoutTheBeginningOfTheLog(t *testing.T) {
	raw := expect.Value((&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels: []prompb.Label{{Name: "__name__", Value: "up"}}, Samples: []prompb.Sample{{Timestamp: 3000}},
	}}}).Marshal())
	var r wire.Request
	expect.NoError(t, r.Scan(raw, wire.V1, wire.Labels{}))
	hash := r.SeriesHash(0, wire.Labels{})
	for _, tt := range []struct{ first, others, highest int64 }{{6000, 5500, 5500}, {2000, 2500, 3500}} {
		synctest.Test(t, func(t *testing.T) {
			batch := fsm.Batch{Group: prod, Part: 1, Parts: 1, Protocol: wire.V1, Counts: r.Counts, Time: tt.first}
			batch.Body = wire.Compress(nil, raw)
			m, s := newSwitchovers(t, batch.Append(nil))
			s.switchOver(2)
			ready := make(chan struct{})
			close(ready)
			go m.Run(t.Context(), ready)
			got, err := m.AwaitBackfill(t.Context(), prod, 2, func() {})
			expect.NoError(t, err)
			expect.Equal(t, "cutoff of the series in the log", got.Cutoffs().ForLiveRequest(hash), 3500)
			expect.Equal(t, "cutoff of other series", got.Cutoffs().ForLiveRequest(hash+1), tt.others)
			for _, at := range []int64{tt.highest, tt.highest + 1} {
				passes := got.NoteLiveRequest(wire.Counts{MinTime: at, MaxTime: at})
				expect.Equal(t, fmt.Sprint(at, " is above all cutoffs"), passes, at > tt.highest)
			}
		})
	}
}

var prod = fsm.GroupID{Name: "prod"}

// newSwitchovers returns the Switchovers of a leader with an empty standby buffer, and their state. The log has at most one entry.
func newSwitchovers(t *testing.T, entry []byte) (*switchover.Switchovers, *state) {
	s, logger, unused := &state{group: fsm.Group{ID: prod}}, slog.New(slog.DiscardHandler), prometheus.ObserverFunc(func(float64) {})
	return switchover.New(switchover.Deps{
		State: s, Log: &shortLog{entry}, Now: time.Now, Logger: logger, CutoffSeconds: unused, TotalSeconds: unused,
		Buffer:   standby.New(1<<20, standby.Deps{Dir: t.TempDir(), Logger: logger, Registerer: prometheus.NewRegistry()}),
		Backfill: func(context.Context, *switchover.Switchover, []*standby.Item) error { return nil },
		Options: func() switchover.Options {
			return switchover.Options{Margin: time.Minute, ClockSkewGuard: 500 * time.Millisecond}
		},
	}), s
}

// shortLog is a log with one entry, or a reader of that log.
type shortLog struct{ entry []byte }

func (l *shortLog) First() uint64               { return 1 }
func (l *shortLog) Reader(uint64) fsm.LogReader { return &shortLog{l.entry} }
func (l *shortLog) Close()                      {}
func (l *shortLog) Next(uint64) (index uint64, entry []byte, err error) {
	if l.entry == nil {
		return 0, nil, io.EOF
	}
	entry, l.entry = l.entry, nil
	return 1, entry, nil
}

// state is the replicated state of one group.
type state struct {
	group     fsm.Group
	meanwhile func() // called once, after OpenSwitchover has looked and before it answers
}

func (s *state) Groups() []fsm.Group                 { return nil }
func (s *state) Applied() uint64                     { return 1 }
func (s *state) NotAccepted(uint64) bool             { return false }
func (s *state) Group(fsm.GroupID) (fsm.Group, bool) { return s.group, true }
func (s *state) OpenSwitchover(fsm.GroupID) (fsm.OpenSwitchover, bool) {
	open := s.group.OpenSwitchover
	if f := s.meanwhile; f != nil {
		s.meanwhile = nil
		f()
	}
	if open == nil {
		return fsm.OpenSwitchover{}, false
	}
	return *open, true
}

func (s *state) switchOver(epoch uint64) {
	s.group.OpenSwitchover = &fsm.OpenSwitchover{Epoch: epoch, From: 1, Index: epoch, Boundary: 5000}
	s.group.History = append(s.group.History, fsm.PastSwitchover{Epoch: epoch, To: "b"})
}

// Two requests look for an open switchover at the same time, or it ends meanwhile. It is begun once, as two backfills at once would write
// samples twice.
func TestEachSwitchoverIsBegunOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newSwitchovers(t, nil)
		for range 2 { // the second request would find a switchover that the first one has begun
			s.switchOver(2)
			s.meanwhile = func() { s.group.OpenSwitchover = nil }
			if got, err := m.AwaitBackfill(t.Context(), prod, 2, func() {}); got != nil || err != nil {
				t.Errorf("%+v, %v; the request goes through no cutoffs", got, err)
			}
		}
		s.switchOver(3)
		var begun *switchover.Switchover
		s.meanwhile = func() { begun = m.FindOrStart(prod) }
		if got := m.FindOrStart(prod); got != begun || begun == nil {
			t.Error("two switchovers were begun for one entry")
		}
		var answer error
		go func() { _, answer = m.AwaitBackfill(t.Context(), prod, 3, func() {}) }()
		synctest.Wait()
		s.switchOver(4)
		if got := m.FindOrStart(prod); got == begun {
			t.Error("the next switchover was not found")
		}
		synctest.Wait()
		expect.Error(t, answer, switchover.ErrCurrentChanged, "") // the request no longer waits for the switchover that was replaced
	})
}
