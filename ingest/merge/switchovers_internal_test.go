package merge

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

var prod = fsm.GroupID{Name: "prod"}

// state is the replicated state of one group.
type state struct {
	State
	group     fsm.Group
	meanwhile func() // called once, after OpenSwitchover has looked and before it answers
}

func (s *state) Groups() []fsm.Group                 { return nil }
func (s *state) Applied() uint64                     { return 1 }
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
		s, rq := &state{group: fsm.Group{ID: prod}}, &decode.Request{Source: standby.Source{Group: prod}}
		m := newSwitchovers(s)
		for range 2 { // the second request would find a switchover that the first one has begun
			s.switchOver(2)
			s.meanwhile = func() { s.group.OpenSwitchover = nil }
			if got, err := m.awaitBackfill(t.Context(), rq, 2); got != nil || err != nil {
				t.Errorf("%+v, %v; the request goes through no cutoffs", got, err)
			}
		}
		s.switchOver(3)
		var begun *switchover
		s.meanwhile = func() { begun = m.findOrStart(prod) }
		if got := m.findOrStart(prod); got != begun || begun == nil {
			t.Error("two switchovers were begun for one entry")
		}
		var answer error
		go func() { _, answer = m.awaitBackfill(t.Context(), rq, 3) }()
		synctest.Wait()
		s.switchOver(4)
		if got := m.findOrStart(prod); got == begun {
			t.Error("the next switchover was not found")
		}
		synctest.Wait()
		expect.Error(t, answer, commit.ErrCurrentChanged, "") // the request no longer waits for the switchover that was replaced
	})
}

func TestWhenBufferedRequestsMayGo(t *testing.T) {
	const minute = int64(time.Minute / time.Microsecond)
	for name, tt := range map[string]struct {
		needs  bufferNeeds
		before int64 // 0: all stay
	}{
		"nothing is known to be delivered": {bufferNeeds{tableFrom: 50 * minute}, 0},
		"delivered":                        {bufferNeeds{delivered: 30 * minute, tableFrom: 50 * minute}, 30 * minute},
		"the table needs more":             {bufferNeeds{delivered: 30 * minute, tableFrom: 25 * minute, ledFor: time.Hour}, 25 * minute},
		"the table needs too much":         {bufferNeeds{delivered: 30 * minute, tableFrom: minute, ledFor: time.Hour}, 20 * minute},
		"the same under a new leader":      {bufferNeeds{delivered: 30 * minute, tableFrom: minute}, minute},
		"late batches are behind": {
			bufferNeeds{delivered: 30 * minute, tableFrom: minute, ledFor: time.Hour, isLateBehind: true}, minute,
		},
		"forgotten":                   {bufferNeeds{isForgotten: true, latest: 40 * minute}, 40*minute + 1},
		"forgotten during a backfill": {bufferNeeds{isForgotten: true, isBackfilling: true, latest: 40 * minute}, 0},
	} {
		if before, ok := releaseLimit(tt.needs); ok != (tt.before != 0) || ok && before != tt.before {
			t.Errorf("%s: before %d, %t; want %d", name, before, ok, tt.before)
		}
	}
}
