package egress_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func (r *remote) expectInOrder(t *testing.T, because string) {
	t.Helper()
	expect.Equal(t, "jumps", r.jumps(), 0)
	if got := statusOf(r.e, "lts").WhyInOrder; !strings.Contains(got, because) {
		t.Errorf("the status says %q, want %q", got, because)
	}
}

// likeVictoriaMetrics lets a storage name itself on a start page, and confirm all samples, also those that it drops.
func (r *remote) likeVictoriaMetrics(startPage string) {
	r.storage.startPage = startPage
	r.storage.readsZstd = true
	judge := r.storage.answer
	r.storage.answer = func(w *write) answer {
		if a := judge(w); a.status == 503 {
			return a
		}
		return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}}
	}
}

func TestDestinationThatConfirmsEverySample(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	const vmagent, single, none = "<h2>vmagent</h2>", "<h2>Single-node VictoriaMetrics</h2>", -1
	for name, tt := range map[string]struct {
		page               string
		configured, behind time.Duration // the windows in the configuration, and of the storage
		inOrderBecause     string        // empty: it jumps
	}{
		"vmagent, configured without a window": {vmagent, none, 0, "has no window"},
		"vmagent":                              {vmagent, 0, 0, "this is a vmagent"},
		"vmagent with a short window":          {vmagent, time.Minute, time.Minute, "might leave the storage's window"},
		"vmagent with a long window":           {vmagent, week, week, ""},
		"a proxy that does not say what it is": {"", 0, 0, "window is not known"},
		"VictoriaMetrics":                      {single, 0, week, ""},
		"vminsert":                             {"vminsert - a component of VictoriaMetrics cluster", 0, week, ""},
		"VictoriaMetrics, configured without":  {single, none, week, "has no window"},
	} {
		run(t, name, func(t *testing.T) {
			r := newRemote(t, tt.behind, func(r *remote) {
				r.to.OutOfOrderTimeWindow = configuredWindow(tt.configured)
				r.likeVictoriaMetrics(tt.page)
			})
			r.outage(10 * time.Minute)
			r.runFor(12 * time.Second)
			if tt.inOrderBecause == "" {
				expect.Equal(t, "jumps", r.jumps(), 1)
			} else {
				r.expectInOrder(t, tt.inOrderBecause)
			}
			if tt.page == vmagent && tt.behind == 0 {
				expect.Equal(t, "repeats", statusOf(r.e, "lts").Repeats, egress.RepeatsRefused)
			}
			r.finishWithAll(t)
		})
	}
}

// vmauth adds the header of VictoriaMetrics to the responses of any storage.
func TestWindowIsTestedBehindAProxyWithTheHeaderOfVictoriaMetrics(t *testing.T) {
	run(t, "", func(t *testing.T) {
		r := newRemote(t, 2*time.Minute, func(r *remote) {
			judge := r.storage.answer
			r.storage.answer = func(w *write) answer {
				a := judge(w)
				a.header = map[string]string{"X-Server-Hostname": "vmauth"}
				return a
			}
		})
		r.runFor(time.Minute)
		r.outage(10 * time.Minute)
		r.runFor(time.Minute)
		r.expectInOrder(t, "does not have the window")
		r.finishWithAll(t)
	})
}

func TestConfiguredWindowOfVictoriaMetricsIsNotTested(t *testing.T) {
	for name, tt := range map[string]struct {
		page      string
		handshake int
	}{
		"by its start page": {"<h2>Single-node VictoriaMetrics</h2>", 0},
		"by its handshake":  {"", 200},
	} {
		run(t, name, func(t *testing.T) {
			r := newRemote(t, week, func(r *remote) {
				r.likeVictoriaMetrics(tt.page)
				r.storage.handshake = tt.handshake
			})
			r.outage(10 * time.Minute)
			r.untilLive()
			r.finishWithAll(t)
			expect.Equal(t, "jumps", r.jumps(), 1)
			isProbe := func(w *write) bool { return len(w.samples) == 1 }
			expect.Equal(t, "it gets single samples", slices.ContainsFunc(r.storage.writes, isProbe), false)
		})
	}
}

func TestNoJumpNeedsMoreThanWasConfirmed(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, isCut := range []bool{false, true} {
		run(t, fmt.Sprint("the node restarts during the outage; its log is cut: ", isCut), func(t *testing.T) {
			r := newRemote(t, 30*time.Minute, func(r *remote) {
				r.to.OutOfOrderTimeWindow = configuredWindow(12 * time.Hour)
				r.perSecond = 4
			})
			r.runFor(40 * time.Minute)
			r.outage(35 * time.Minute)
			r.isDown.Store(true)
			r.restart(isCut)
			r.outage(25 * time.Minute)
			r.runFor(time.Minute)
			r.expectRefusal(t, "too old sample")
			r.expectInOrder(t, "does not have the window")
			r.finishWithAll(t)
		})
	}
	for _, window := range []time.Duration{2 * time.Minute, 10 * time.Minute, 28 * time.Minute} {
		run(t, fmt.Sprint("an outage soon after the first start, at a window of ", window), func(t *testing.T) {
			r := newRemote(t, window, nil)
			r.runFor(time.Minute)
			r.outage(30 * time.Minute)
			r.runFor(2 * time.Minute)
			r.expectInOrder(t, "does not have the window")
			r.finishWithAll(t)
		})
	}
	run(t, "a second outage while the first backlog waits", func(t *testing.T) {
		r := newRemote(t, 25*time.Minute, nil)
		r.outage(20 * time.Minute)
		r.untilLive()
		expect.Equal(t, "jumps", r.jumps(), 1)
		r.outage(20 * time.Minute)
		r.runFor(3 * time.Minute)
		r.finishWithAll(t)
	})
}

func TestWindowTestSendsANewAccountNoSampleOfTheFormerOne(t *testing.T) {
	run(t, "", func(t *testing.T) {
		var began, former atomic.Int64
		r := newRemote(t, week, func(r *remote) {
			r.perSecond = 100
			r.cost = func(w *write) time.Duration { return time.Duration(len(w.samples)) * time.Second / 1500 }
			r.refuse = func(w *write) *answer {
				if w.header.Get("X-Scope-OrgID") == "new" && hasSampleBefore(w, began.Load()) {
					former.Add(1)
				}
				return nil
			}
		})
		r.runFor(3 * time.Minute)
		time.Sleep(5 * time.Second)
		began.Store(time.Now().UnixMilli())
		r.outage(10 * time.Minute)
		r.to.Headers, r.to.Identity.Account = map[string]string{"X-Scope-OrgID": "new"}, "new"
		expect.NoError(t, r.e.Reload([]egress.Destination{r.to}))
		t.Log("the first live sample came after", r.untilLive())
		r.finishWithAll(t)
		expect.Equal(t, "requests with samples of the former account", former.Load(), 0)
	})
}

// The state forgets the former rules once the backlog is delivered, but the log still has its batches.
func TestWindowTestSendsNoSampleThatTheFormerRulesDropped(t *testing.T) {
	run(t, "", func(t *testing.T) {
		var widened, leaked atomic.Int64
		r := newRemote(t, week, func(r *remote) {
			r.to.WriteRelabelConfigs = keepOnly("t[0-9]+_.*9")
			r.perSecond = 100
			r.cost = func(w *write) time.Duration { return time.Duration(len(w.samples)) * time.Second / 1500 }
			r.refuse = func(w *write) *answer {
				if slices.ContainsFunc(w.samples, func(p point) bool { return p.t < widened.Load() && !strings.HasSuffix(p.series, "9") }) {
					leaked.Add(1)
				}
				return nil
			}
		})
		r.outage(time.Minute)
		widened.Store(time.Now().UnixMilli())
		r.to.WriteRelabelConfigs = nil
		expect.NoError(t, r.e.Reload([]egress.Destination{r.to}))
		time.Sleep(time.Second)
		r.runFor(time.Minute)
		r.outage(10 * time.Minute)
		r.restart(false)
		r.untilLive()
		r.finish(t)
		expect.Equal(t, "the backlog is overtaken", r.jumps() > 0, true)
		expect.Equal(t, "requests with dropped samples", leaked.Load(), 0)
	})
}

func TestFirstLiveSampleOfANewLeader(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, before := range []time.Duration{0, 10 * time.Minute} {
		run(t, fmt.Sprint("a backlog of 40 seconds, and a log with a past of ", before), func(t *testing.T) {
			r := newRemote(t, week, func(r *remote) {
				r.perSecond = 100
				r.cost = func(w *write) time.Duration { return time.Duration(len(w.samples)) * time.Second / 1500 }
			})
			r.runFor(before)
			r.outage(10 * time.Minute)
			r.restart(false)
			if took := r.untilLive(); took > 12*time.Second {
				t.Errorf("after %v, want at most 12s", took)
			}
			r.finishWithAll(t)
		})
	}
}

// A source that could not write for ten minutes sends them at once, and a new node has a backlog that has not waited.
func TestFirstLiveSampleOfANewNode(t *testing.T) {
	run(t, "a backlog of 40 seconds", func(t *testing.T) {
		r := newRemote(t, week, func(r *remote) {
			r.perSecond = 100
			r.cost = func(w *write) time.Duration { return time.Duration(len(w.samples)) * time.Second / 1500 }
		})
		for ago := 10 * time.Minute; ago > 0; ago -= time.Second {
			r.scrapeAt(time.Now().Add(-ago))
		}
		if took := r.untilLive(); took > 12*time.Second {
			t.Errorf("after %v, want at most 12s", took)
		}
		r.finishWithAll(t)
	})
}

func TestSkippedSamplesDoNotServeForTheCheck(t *testing.T) {
	run(t, "a new leader", func(t *testing.T) {
		r := newRemote(t, week, nil)
		r.isDown.Store(true)
		r.runFor(5 * time.Minute)
		expect.NoError(t, r.e.Skip(t.Context(), "lts", 0))
		r.outage(10 * time.Minute)
		r.restart(false)
		r.untilLive()
		d := r.finish(t)
		expect.Equal(t, "jumps", r.jumps(), 1)
		expect.Equal(t, "stored", uint64(r.storage.count()), d.Delivered)
	})
}

func TestNativeHistogramsAreOvertakenOnlyIfTheWindowCoversThem(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, isCovered := range []bool{false, true} {
		run(t, fmt.Sprint("covered: ", isCovered), func(t *testing.T) {
			r := newRemote(t, week, func(r *remote) {
				r.decorate = func(i int, ts *prompb.TimeSeries) {
					if i == 0 {
						ts.Histograms = []prompb.Histogram{{Timestamp: ts.Samples[0].Timestamp}}
						ts.Samples = nil
					}
				}
				newest := map[string]int64{}
				r.refuse = func(w *write) *answer { // as Prometheus 2.42 does
					for _, p := range w.histograms {
						if !isCovered && p.t < newest[p.series] {
							return &answer{status: 400, body: "out of order sample"}
						}
					}
					for _, p := range w.histograms {
						newest[p.series] = max(newest[p.series], p.t)
					}
					return nil
				}
			})
			r.outage(30 * time.Minute)
			r.runFor(20 * time.Second)
			if isCovered {
				expect.Equal(t, "jumps", r.jumps(), 1)
			} else {
				r.expectInOrder(t, "native histograms, and the storage refuses late ones")
			}
			want := fmt.Sprintf("delivered %d, dead letters 0, dropped map[]", r.seconds*r.perSecond)
			expect.Equal(t, "outcome", outcome(r.finish(t)), want)
			expect.Equal(t, "refusal", statusOf(r.e, "lts").WindowRefusal, "")
		})
	}
}

func TestStalledRequestIsPassedOnlyWithNewestFirstAtVictoriaMetrics(t *testing.T) {
	for name, tt := range map[string]struct {
		startPage               string
		isNewestFirst, isPassed bool
	}{
		"VictoriaMetrics":      {"Single-node VictoriaMetrics", true, true},
		"without newest_first": {"Single-node VictoriaMetrics", false, false},
		"vmagent":              {"<h2>vmagent</h2>", true, false},
		"another program":      {"", true, false},
	} {
		run(t, name, func(t *testing.T) {
			accepted := answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}}
			c, s := newRig(t, func(*write) answer { return accepted })
			s.startPage, s.readsZstd = tt.startPage, true
			d := to("lts")
			d.NewestFirst, d.RemoteTimeout = tt.isNewestFirst, config.Duration(time.Minute)
			c.lead(c.egress(d))
			c.scrapeFor(15*time.Second, []string{"a"})
			stalls := 1
			s.program(func(*write) answer {
				if stalls--; stalls == 0 {
					s.meanwhile(func() { time.Sleep(4 * time.Second) })
				}
				return accepted
			})
			for range 2 {
				c.batch("", time.Now().UnixMilli(), "a")
				time.Sleep(time.Second)
			}
			c.drained(t, "lts")
			expect.Equal(t, "stored", len(s.stored), 3)
			expect.Equal(t, "passed", s.disorder["a"] > 0, tt.isPassed)
		})
	}
}

// The storage that responds after an outage or a pause may be another one, which needs the backlog in order.
func TestBacklogOfAnAbsentVictoriaMetricsKeepsItsOrder(t *testing.T) {
	for name, isPaused := range map[string]bool{"an outage": false, "a pause": true} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, func(*write) answer {
				return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}}
			})
			s.startPage, s.readsZstd = "Single-node VictoriaMetrics", true
			d := to("lts")
			d.NewestFirst, d.RemoteTimeout, d.QueueConfig.MaxSamplesPerSend = true, config.Duration(time.Minute), 1
			e := c.egress(d)
			c.lead(e)
			c.scrapeFor(15*time.Second, []string{"a"})
			if isPaused {
				c.operate(&fsm.DestinationOp{Op: fsm.OpPause, Name: "lts", Time: 1})
				awaitState(t, e, egress.Paused)
			}
			s.program(func(*write) answer { return answer{status: 503} })
			const scrapes = 12
			for range scrapes {
				c.batch("", time.Now().UnixMilli(), "a")
				time.Sleep(time.Second)
			}
			delay := scrapes * 100 * time.Millisecond
			s.program(func(*write) answer { // of concurrent requests, the last is stored first
				delay -= 100 * time.Millisecond
				wait := delay
				s.meanwhile(func() { time.Sleep(wait) })
				return ok
			})
			if isPaused {
				c.operate(&fsm.DestinationOp{Op: fsm.OpResume, Name: "lts", Time: 1})
			}
			c.drained(t, "lts")
			s.check(t, 1+scrapes)
		})
	}
}
