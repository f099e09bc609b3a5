package delivery

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

func runWith(t *testing.T, name string, k store.Kind, test func(t *testing.T, r *rig)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) { test(t, newRig(t, k)) })
	})
}

func atMost[T int | uint64 | time.Duration](t *testing.T, what string, got, limit T) {
	t.Helper()
	if got > limit {
		t.Errorf("%s: %v, want at most %v", what, got, limit)
	}
}

func hasSeries(req *prompb.WriteRequest, name string) bool {
	return slices.ContainsFunc(req.Timeseries, func(s prompb.TimeSeries) bool { return s.Labels[0].Value == name })
}

// A healthy head must not hide that another one is down, also where the source itself has joined scrapes.
func TestIngesterIsDownDuringBacklog(t *testing.T) {
	for _, scrapesInOne := range []int{1, 4} {
		runWith(t, fmt.Sprint(scrapesInOne, " scrapes a request"), likeCortex, func(t *testing.T, r *rig) {
			r.backlog(40, source{group: "a", series: 1000, shards: 2, scrapesInOne: scrapesInOne})
			r.storage.Down[1].Store(1)
			r.lead()
			time.Sleep(12 * time.Second)
			expect.Equal(t, "state", r.egress.Status()[0].State, egress.Retrying)
			r.storage.Down[1].Store(0)
			if scrapesInOne == 1 {
				r.finishWithAllDelivered()
			}
			r.finish()
		})
	}
}

func TestSizeLimitIsLearned(t *testing.T) {
	for _, status := range []int{413, 500, 403, 404} {
		k := store.Kind{Heads: 2, KeepsGood: true, DecodedMax: 100 << 10, TooLarge: status}
		runWith(t, fmt.Sprint(status), k, func(t *testing.T, r *rig) {
			r.backlog(20, source{group: "a", series: 6000, shards: 6})
			r.lead()
			r.finishWithAllDelivered()
			atMost(t, "samples that were sent", r.storage.samples, 2*120_000)
		})
	}
}

// A source has sent two hours in one request. Half of its series would make the other half too old.
func TestLongRequestIsDividedByTime(t *testing.T) {
	runWith(t, "413", store.Kind{Heads: 1, DecodedMax: 100 << 10, TooLarge: 413}, func(_ *testing.T, r *rig) {
		r.backlog(480, source{group: "a", series: 25, shards: 1, scrapesInOne: 480})
		r.lead()
		r.finishWithAllDelivered()
	})
}

func TestBacklogIsTooOld(t *testing.T) {
	for name, k := range map[string]store.Kind{
		"all or nothing": {Heads: 1}, "keeps the good samples": likeCortex, "window of 90 minutes": {Heads: 1, Window: 90 * time.Minute},
		"in its own words": {Heads: 1, Window: 90 * time.Minute, KeepsGood: true, OwnWords: true},
	} {
		k.ScrapesItself, k.Latency = true, 20*time.Millisecond
		runWith(t, name, k, func(t *testing.T, r *rig) {
			r.backlog(720, source{group: "a", series: 60, shards: 2})
			r.lead()
			atMost(t, "time for three hours of backlog", r.drain(), time.Minute)
			d := r.finish()
			if _, stored := r.countMissing(); !k.OwnWords && d.Dropped[egress.DroppedTooOld] < uint64(720*60-stored) {
				t.Errorf("%d samples are stored, and dropped are %v", stored, d.Dropped)
			}
		})
	}
}

func TestBadExemplarsCostNoSample(t *testing.T) {
	runWith(t, "cortex", likeCortex, func(_ *testing.T, r *rig) {
		r.backlog(30, source{group: "a", series: 300, shards: 1, change: func(n int, s *prompb.TimeSeries) {
			if n%4 == 0 {
				s.Exemplars = []prompb.Exemplar{{Timestamp: s.Samples[0].Timestamp}}
			}
		}})
		r.lead()
		r.finishWithAllDelivered()
	})
}

// 500 new series meet a limit. The old ones are stored at once, and the search takes few requests.
func TestLimitOnSeries(t *testing.T) {
	for name, is429 := range map[string]bool{"400": false, "429 of Mimir": true} {
		k := store.Kind{Heads: 1, KeepsGood: true, SeriesLimit: 1000, LimitIs429: is429, Latency: 50 * time.Millisecond}
		runWith(t, name, k, func(t *testing.T, r *rig) {
			r.lead()
			for range 30 {
				r.scrape(source{group: "a", series: 1500, shards: 1}, time.Now())
				atMost(t, "time until a scrape is settled", r.drain(), 3*time.Second)
				time.Sleep(time.Second)
			}
			d := r.finish()
			atMost(t, "requests for 30 scrapes", r.requests(), 300)
			atMost(t, "stored samples that do not count as delivered", 30_000-d.Delivered, 1500)
			atMost(t, "refused samples that are no dead letters", 15_000-min(d.DeadLetter, 15_000), 1500)
		})
	}
}

// The leader dies before it has moved the cursor. The repeats of one group are too old for the window.
func TestRepeatsOfOneGroupCostNoOther(t *testing.T) {
	runWith(t, "window of 5 minutes", store.Kind{Heads: 1, Window: 5 * time.Minute, Latency: 4 * time.Millisecond}, func(_ *testing.T, r *rig) {
		r.backlog(60, source{group: "a", series: 100, shards: 1})
		r.lead()
		time.Sleep(280 * time.Millisecond)
		r.isDead.Store(true)
		r.backlog(60, source{group: "b", series: 30, shards: 1})
		r.lead()
		r.finish()
	})
}

func TestLostResponseCostsOneRepeat(t *testing.T) {
	runWith(t, "200 ms away", store.Kind{Heads: 1, Latency: 200 * time.Millisecond}, func(t *testing.T, r *rig) {
		r.destination.AcceptsRepeats = config.RepeatsRefused
		r.backlog(40, source{group: "a", series: 1000, shards: 1})
		r.onRequest(func(n int, _ *prompb.WriteRequest) fault { return fault{losesResponse: n == 20} })
		r.lead()
		r.finishWithAllDelivered()
		expect.Equal(t, "requests", r.requests(), 41)
	})
}

func TestFailingGroupWaitsAlone(t *testing.T) {
	runWith(t, "500 for one series", likePrometheus, func(t *testing.T, r *rig) {
		r.onRequest(func(_ int, req *prompb.WriteRequest) fault {
			if hasSeries(req, "m_a_7") || len(req.Timeseries) == 0 {
				return fault{status: http.StatusInternalServerError}
			}
			return fault{}
		})
		r.lead()
		for range 20 {
			r.write("b", &prompb.WriteRequest{Metadata: []prompb.MetricMetadata{{MetricFamilyName: "m", Help: time.Now().String()}}})
			r.scrape(source{group: "a", series: 100, shards: 1}, time.Now())
			r.scrape(source{group: "b", series: 50, shards: 1}, time.Now())
			time.Sleep(interval)
		}
		d, status := r.counters(), r.egress.Status()[0]
		if d.Delivered != 1000 || d.Backlog.Samples != 2000 || status.State != egress.Up || !strings.Contains(status.Error, `group "a"`) {
			t.Errorf("%+v, %+v", d, status)
		}
		r.onRequest(func(int, *prompb.WriteRequest) fault { return fault{} })
		r.finishWithAllDelivered()
	})
}

// A large group fails for a while at the beginning of a long backlog, and gets a cursor of its own. A small one must not
// run ahead, and make its samples too old. But it does not wait for ever.
func TestFailingGroupIsNotOvertaken(t *testing.T) {
	for _, failsFor := range []time.Duration{time.Minute, time.Hour} {
		runWith(t, failsFor.String(), likePrometheus, func(t *testing.T, r *rig) {
			r.backlog(400, source{group: "a", series: 60, shards: 1}, source{group: "b", series: 3, shards: 1})
			until := time.Now().Add(failsFor)
			r.onRequest(func(_ int, req *prompb.WriteRequest) fault {
				if hasSeries(req, "m_a_7") && time.Now().Before(until) {
					return fault{status: http.StatusInternalServerError}
				}
				return fault{}
			})
			r.lead()
			if failsFor == time.Minute {
				r.finishWithAllDelivered()
				return
			}
			time.Sleep(6 * time.Minute)
			if d := r.counters(); d.Delivered != 1200 {
				t.Errorf("%d samples are delivered, want the 1200 of the small group", d.Delivered)
			}
		})
	}
}

// A source with small requests gets ahead of a distant storage unless they go side by side.
func TestSmallRequestsKeepUp(t *testing.T) {
	for _, window := range []time.Duration{0, time.Hour} {
		runWith(t, fmt.Sprint("window ", window), store.Kind{Heads: 1, Window: window, Latency: 150 * time.Millisecond}, func(t *testing.T, r *rig) {
			r.destination.QueueConfig.MaxSamplesPerSend = 500
			r.lead()
			for range 6 {
				r.scrape(source{group: "a", series: 20_000, shards: 40}, time.Now())
				time.Sleep(time.Second)
			}
			atMost(t, "time behind", r.drain(), time.Second)
			r.finishWithAllDelivered()
		})
	}
}

// A backlog is regrouped only for a storage that accepts repeats. A new leader repeats little of a window.
func TestBacklogIsRegrouped(t *testing.T) {
	for window, want := range map[time.Duration]egress.Repeats{
		0: egress.RepeatsRefused, 5 * time.Minute: egress.RepeatsRefused, 12 * time.Hour: egress.RepeatsAccepted,
	} {
		runWith(t, fmt.Sprint("window ", window), store.Kind{Heads: 1, Window: window, Latency: time.Second}, func(t *testing.T, r *rig) {
			const samples = 5000 * 60
			r.destination.QueueConfig.MaxSamplesPerSend, r.destination.QueueConfig.MaxShards = 5000, 2
			r.backlog(60, source{group: "a", series: 5000, shards: 3})
			records := 0
			r.onRequest(func(_ int, req *prompb.WriteRequest) fault {
				records += len(req.Timeseries)
				return fault{}
			})
			r.lead()
			time.Sleep(16 * time.Second)
			expect.Equal(t, "repeats", r.egress.Status()[0].Repeats, want)
			if want == egress.RepeatsAccepted {
				r.lead()
			}
			r.finishWithAllDelivered()
			atMost(t, "samples that were sent", r.storage.samples, samples+5*5000)
			expect.Equal(t, "is regrouped", records < samples/4, want == egress.RepeatsAccepted)
		})
	}
}

// The storage loses its window while a backlog is regrouped, and one of its heads is down.
func TestRefusedRepeatEndsRegrouping(t *testing.T) {
	runWith(t, "no window after all", likeCortex, func(_ *testing.T, r *rig) {
		r.destination.AcceptsRepeats = config.RepeatsAccepted
		r.backlog(100, source{group: "a", series: 200, shards: 2})
		r.storage.Down[0].Store(1)
		r.lead()
		time.Sleep(12 * time.Second)
		r.storage.Down[0].Store(0)
		r.finish()
	})
}

// One group is always late, and shares a storage without a window with another. Nothing may run ahead of it.
func TestLateGroupIsNotMadeTooOld(t *testing.T) {
	for _, late := range []time.Duration{40 * time.Minute, 55 * time.Minute} {
		runWith(t, late.String(), store.Kind{Heads: 1, Latency: 20 * time.Millisecond}, func(_ *testing.T, r *rig) {
			const scrapes = 200
			r.destination.QueueConfig.MaxSamplesPerSend = 50
			for i := range scrapes {
				at := time.Now().Add(time.Duration(i-scrapes) * time.Minute)
				r.scrape(source{group: "a", series: 10, shards: 1}, at)
				r.scrape(source{group: "b", series: 40, shards: 1, scrapesInOne: 2}, at.Add(-late))
				r.scrape(source{group: "b", series: 40, shards: 1}, at.Add(-late+2*interval))
			}
			time.Sleep(2 * time.Second)
			r.lead()
			r.finishWithAllDelivered()
		})
	}
}

// A storage whose window is told can take each request twice. It gets no probe for samples within the window. For older
// ones it gets a few, because another site may have moved its clock.
func TestToldWindowBoundsRequests(t *testing.T) {
	const series = 100
	for name, tt := range map[string]struct {
		window, span time.Duration
		probesMax    int
	}{
		"within the window": {window: 2 * time.Hour, span: 15 * time.Minute},
		"before the window": {window: 5 * time.Minute, span: 150 * time.Second, probesMax: 10},
	} {
		runWith(t, name, store.Kind{Heads: 1, Window: tt.window, Latency: 50 * time.Millisecond}, func(t *testing.T, r *rig) {
			r.destination.OutOfOrderTimeWindow = configuredWindow(tt.window)
			r.backlog(200, source{group: "a", series: series, shards: 1})
			longest, fewest, probes := time.Duration(0), series, 0
			r.onRequest(func(n int, req *prompb.WriteRequest) fault {
				samples := req.Timeseries[0].Samples
				longest = max(longest, time.Duration(samples[len(samples)-1].Timestamp-samples[0].Timestamp)*time.Millisecond)
				if len(req.Timeseries) == 1 {
					probes++
				} else {
					fewest = min(fewest, len(req.Timeseries))
				}
				return fault{losesResponse: n%3 == 0}
			})
			r.lead()
			r.finishWithAllDelivered()
			expect.Equal(t, "longest span of a request", longest, tt.span)
			if probes > tt.probesMax || fewest < series-min(probes, 1) { // a scout is one series of its request
				t.Errorf("%d requests of one series; the smallest other has %d", probes, fewest)
			}
		})
	}
}

// Both groups get a cursor of their own at the beginning of a long backlog. The one that recovers first waits.
func TestLanesDoNotOvertakeEachOther(t *testing.T) {
	runWith(t, "500", likePrometheus, func(_ *testing.T, r *rig) {
		r.backlog(400, source{group: "a", series: 20, shards: 1}, source{group: "b", series: 20, shards: 1})
		began := time.Now()
		r.onRequest(func(_ int, req *prompb.WriteRequest) fault {
			fails := hasSeries(req, "m_a_7") && time.Since(began) < 3*time.Minute ||
				hasSeries(req, "m_b_7") && time.Since(began) < time.Minute
			return map[bool]fault{true: {status: http.StatusInternalServerError}}[fails]
		})
		r.lead()
		r.finish()
	})
}

// The head takes a backlog in order, but the window has moved on with another site, so it refuses repeats.
func TestToldWindowThatAnotherSiteHasMoved(t *testing.T) {
	const window = 10 * time.Minute
	for name, keepsGood := range map[string]bool{"Prometheus": false, "Cortex": true} {
		k := store.Kind{Heads: 1, Window: window, Latency: 50 * time.Millisecond, KeepsGood: keepsGood, ScrapesItself: true}
		runWith(t, name, k, func(_ *testing.T, r *rig) {
			r.destination.OutOfOrderTimeWindow = configuredWindow(window)
			r.backlog(160, source{group: "a", series: 100, shards: 1})
			r.onRequest(func(n int, _ *prompb.WriteRequest) fault { return fault{losesResponse: n%4 == 0} })
			r.lead()
			r.finishWithAllDelivered()
		})
	}
}
