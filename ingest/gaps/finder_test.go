package gaps_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/gaps"
	"github.com/highlander-io/highlander/test/expect"
)

const start = 1_700_000_000 // seconds

// site is a finder whose clock the test moves. All times are seconds since start.
type site struct {
	*gaps.Finder
	t         testing.TB
	leader    *fixture.Leader
	now       int64
	rejection error
}

func newSite(t testing.TB) *site {
	s := &site{t: t, leader: fixture.NewLeader(t)}
	s.leader.Must(fsm.Encode(&fsm.Switchover{Group: fixture.Group, To: "a", Reason: fsm.ReasonFirst}))
	s.elect()
	return s
}

// elect replaces the finder by that of a new leader.
func (s *site) elect() {
	s.Finder = gaps.New(gaps.Deps{
		State: s.leader.FSM, Log: s.leader.Commit, Gate: func(fsm.GroupID) error { return s.rejection },
		Now: func() time.Time { return time.Unix(start+s.now, 0) }, Logger: slog.New(slog.DiscardHandler),
	})
}

func (s *site) waitUntil(at int64) {
	for s.now < at {
		s.now++
		s.Update(s.t.Context(), time.Second)
	}
}

func sample(metric string, at int64) prompb.TimeSeries {
	return fixture.Series(metric, (start+at)*1000)
}

func (s *site) decode(series ...prompb.TimeSeries) *decode.Request {
	rq := s.leader.Request("a", series...)
	expect.NoError(s.t, rq.Decode())
	s.t.Cleanup(rq.Release)
	return rq
}

func (s *site) send(series ...prompb.TimeSeries) {
	s.ObserveRequest(s.decode(series...), (start+s.now)*1000)
}

// scrape sends a metric at each step of a period, when its time has come.
func (s *site) scrape(metric string, from, to, step int64) {
	for at := from; at <= to; at += step {
		s.waitUntil(at)
		s.send(sample(metric, at))
	}
}

// deny reports a request with a wrong password every ten seconds of a period.
func (s *site) deny(from, to int64) {
	for at := from; at <= to; at += 10 {
		s.waitUntil(at)
		s.ObserveDenial(fixture.Group)
	}
}

func (s *site) listed() (text string) {
	records, _ := s.leader.Gaps()
	for _, g := range records {
		if g.To == 0 {
			text += fmt.Sprintf("%s since %d;", g.Cause, g.From/1000-start)
		}
		for _, p := range g.Missing {
			text += fmt.Sprintf("%s %d-%d;", g.Cause, p.From/1000-start, p.To/1000-start)
		}
	}
	return text
}

func TestFinder(t *testing.T) {
	for name, tt := range map[string]struct {
		play func(s *site)
		want string
	}{
		"three intervals are no gap": {want: "", play: func(s *site) {
			s.scrape("up", 0, 60, 20)
			s.scrape("up", 120, 200, 20)
		}},
		"writes were rejected": {want: "rejected 60-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.rejection = errors.New("full")
			s.waitUntil(195)
			s.rejection = nil
			s.scrape("up", 200, 260, 10)
		}},
		"the sources stop 25 s before a change of leader": {want: "silent 60-300;", play: func(s *site) {
			s.scrape("up", 0, 60, 15)
			s.waitUntil(85)
			s.elect()
			s.scrape("up", 300, 360, 15)
		}},
		"the sources stop 25 s before writes are rejected": {want: "silent 60-300;", play: func(s *site) {
			s.scrape("up", 0, 60, 15)
			s.waitUntil(85)
			s.rejection = errors.New("full")
			s.waitUntil(100)
			s.rejection = nil
			s.scrape("up", 300, 360, 15)
		}},
		"a source has a wrong password": {want: "rejected 60-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.deny(70, 190)
			s.scrape("up", 200, 260, 10)
		}},
		"a source restarts with a wrong password, and the leader changes": {want: "rejected 60-300;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.deny(120, 190)
			s.waitUntil(195)
			expect.Equal(s.t, "meanwhile", s.listed(), "rejected since 60;")
			s.elect()
			s.scrape("up", 300, 360, 10)
		}},
		"a node that lacks the user becomes the leader": {want: "rejected 60-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.leader.Append(fixture.Group, (start+60)*1000, sample("up", 60))
			s.waitUntil(65)
			s.elect()
			s.deny(70, 190)
			s.scrape("up", 200, 260, 10)
		}},
		"a wrong password neither opens a gap nor explains a later one": {want: "silent 200-300;", play: func(s *site) {
			for at := int64(0); at <= 200; at += 10 {
				s.deny(at, min(at, 150))
				s.scrape("up", at, at, 1)
			}
			s.scrape("up", 300, 360, 10)
		}},
		"a wrong password does not keep a gap provisional": {want: "silent 60-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			for at := int64(200); at <= 240; at += 10 {
				s.scrape("up", at, at, 1)
				s.deny(at, at)
			}
		}},
		"the usual pause of a slow sender is no silence": {want: "", play: func(s *site) {
			s.scrape("up", 0, 300, 60)
			s.waitUntil(364)
		}},
		"own timestamps hide nothing": {want: "silent 60-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.waitUntil(200)
			s.scrape("cloud", 70, 190, 10)
			s.scrape("up", 200, 330, 10)
		}},
		"a silence vanishes if the source catches up": {want: "", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.waitUntil(200)
			expect.Equal(s.t, "meanwhile", s.listed(), "silent since 60;")
			s.scrape("up", 70, 260, 10)
		}},
		"a shard comes after the gap is final": {want: "silent 120-200;", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.scrape("up", 200, 260, 10)
			s.scrape("up", 70, 120, 10)
			s.waitUntil(262)
		}},
		"a site sends the backlogs of twelve outages last": {want: "", play: func(s *site) {
			for i := range int64(13) {
				s.scrape("up", 400*i, 400*i+200, 10)
			}
			for i := range int64(12) {
				s.scrape("up", 400*i+210, 400*i+390, 10)
			}
			s.scrape("up", 5010, 5100, 10)
		}},
		"the node's clock is behind for a while": {want: "", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			for at := int64(70); at < 300; at += 10 {
				s.waitUntil(at)
				s.ObserveRequest(s.decode(sample("up", at)), (start+at-3600)*1000)
			}
			s.scrape("up", 300, 400, 10)
		}},
		"a job pushes an hour at once": {want: "", play: func(s *site) {
			s.waitUntil(3600)
			s.scrape("up", 0, 3600, 60)
			s.waitUntil(4000)
		}},
		"a sender has no rhythm": {want: "", play: func(s *site) {
			for _, at := range []int64{0, 5, 20, 25, 90, 400, 410, 900} {
				s.scrape("event", at, at, 1)
			}
			s.waitUntil(2000)
		}},
		"the only target is removed": {want: "", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.waitUntil(80)
			marker := sample("up", 70)
			marker.Samples[0].Value = math.Float64frombits(0x7ff0000000000002)
			s.send(marker)
			s.waitUntil(400)
		}},
		"an allow-list removes up, and the source catches up later": {want: "", play: func(s *site) {
			s.scrape("up", 0, 60, 10)
			s.scrape("other", 70, 500, 10)
			s.waitUntil(700)
			s.scrape("other", 510, 800, 10)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			tt.play(s)
			expect.Equal(t, "gaps", s.listed(), tt.want)
		})
	}
}

// BenchmarkRequest compares the finder's work for a usual request with the decoding that precedes it.
func BenchmarkRequest(b *testing.B) {
	s := newSite(b)
	var series []prompb.TimeSeries
	for i := range 2000 {
		series = append(series, sample(fmt.Sprint("metric_", i), 0))
	}
	series[0] = sample("up", 0)
	rq := s.decode(series...)
	b.Run("find", func(b *testing.B) {
		for b.Loop() {
			s.ObserveRequest(rq, start*1000)
		}
	})
	b.Run("decode", func(b *testing.B) {
		for b.Loop() {
			rq.Release()
			expect.NoError(b, rq.Decode())
		}
	})
}
