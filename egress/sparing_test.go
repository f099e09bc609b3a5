package egress_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestRepeatRefusedInUnknownWordsDelaysLaterSamplesLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const scrapes, series = 12, 50
		var late time.Duration
		c, s := newRig(t, func(w *write) answer {
			if slices.ContainsFunc(w.samples, func(p point) bool { return w.storage.stored[p] }) {
				return answer{status: 400, body: "we have that already"}
			}
			late = max(late, time.Since(time.UnixMilli(w.counts.MinTime)))
			if len(w.storage.writes) == 3 {
				return answer{cut: true, store: true}
			}
			return ok
		})
		c.lead(c.egress(withDefaults()))
		for range scrapes {
			c.batch("", time.Now().UnixMilli(), names("m", series)...)
			time.Sleep(15 * time.Second)
		}
		c.drained(t, "lts")
		s.check(t, scrapes*series)
		if late > 2*time.Second {
			t.Errorf("a sample was %v late", late)
		}
	})
}

func seriesOfJob(job string, at int64, names ...string) (list []prompb.TimeSeries) {
	for _, name := range names {
		list = append(list, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: name}, {Name: "job", Value: job}},
			Samples: []prompb.Sample{{Timestamp: at}},
		})
	}
	return list
}

// A tenant is at its limit on series, and each request of its source has new series of one job, among good ones.
func TestRequestIDsAtALimitOnSeriesCostFewRequests(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	// Batches that come seconds apart are not joined. Each then takes two requests, so the search of the first ones is extra.
	searches := map[time.Duration]int{50 * time.Millisecond: 0, 400 * time.Millisecond: 0, 3 * time.Second: 120}
	for pause, search := range searches {
		run(t, fmt.Sprint("a request each ", pause), func(t *testing.T) {
			const requests, shards, good = 755, 4, 60
			var late time.Duration
			c, s := newRig(t, func(w *write) answer {
				late = max(late, time.Since(time.UnixMilli(w.counts.MinTime)))
				return w.storage.cortex(w, func(p point) bool { return strings.HasPrefix(p.series, "id") })
			})
			c.lead(c.egress(withDefaults()))
			for i := range requests {
				at, shard := time.Now().UnixMilli(), fmt.Sprint(i%shards)
				c.write("", &prompb.WriteRequest{Timeseries: slices.Concat(
					seriesOfJob("node", at, names("node"+shard, good/2)...),
					seriesOfJob("api", at, names("api"+shard, good/2)...),
					seriesOfJob("api", at, names(fmt.Sprint("id", i), 10)...),
				)})
				time.Sleep(pause)
			}
			d := c.drained(t, "lts")
			s.check(t, requests*good)
			if s.requests() > 2*requests+search || late > 3*time.Second {
				t.Errorf("%d requests for %d of the source, up to %v late", s.requests(), requests, late)
			}
			if other := uint64(requests * good / 2); d.Delivered < other*8/10 {
				t.Errorf("%s; the other job alone has %d samples", outcome(d), other)
			}
		})
	}
}

func TestLimitOnRequestsDoesNotShrinkThem(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	for _, isUsedUp := range []bool{false, true} {
		run(t, fmt.Sprint("used up at first: ", isUsedUp), func(t *testing.T) {
			const scrapes, series = 40, 5000
			limit := rate.NewLimiter(5, 1)
			c, s := newRig(t, func(*write) answer {
				if !limit.Allow() {
					return answer{status: 429}
				}
				return ok
			})
			c.scrapesInParts(scrapes, 5, names("m", series))
			if isUsedUp {
				limit.Allow()
			}
			d := withDefaults()
			d.AcceptsRepeats = config.RepeatsRefused
			began := time.Now()
			c.lead(c.egress(d))
			for i := 0; i < 300 && s.count() < scrapes*series; i++ {
				time.Sleep(time.Second)
			}
			s.check(t, scrapes*series)
			if took := time.Since(began); took > 20*time.Second {
				t.Errorf("the backlog took %v and %d requests", took, s.requests())
			}
		})
	}
}

// After each success, all requests that wait side by side get a 429. That says nothing about any one of them.
func TestLimitOnRequestsIsNotHeldAgainstThoseThatWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const batches, series = 40, 2500
		limit := rate.NewLimiter(5, 1)
		c, s := newRig(t, func(*write) answer {
			if !limit.Allow() {
				return answer{status: 429}
			}
			return ok
		})
		c.scrapesInParts(1, batches, names("m", batches*series))
		d := withDefaults()
		d.QueueConfig.MaxSamplesPerSend = series
		c.lead(c.egress(d))
		time.Sleep(12 * time.Second)
		s.check(t, batches*series)
	})
}

// The storage stores nothing of a request with a sample that is too old. Each target is scraped at a time of its own.
func TestRegroupedRequestThatIsTooOldCostsAFewDozenRequests(t *testing.T) {
	const scrapes, targets, series = 24, 50, 10
	for name, tooOld := range map[string]int{"all of it": scrapes * targets, "its beginning": 11*targets + 17} {
		run(t, name, func(t *testing.T) {
			const step = 15 * time.Second / targets
			begin := time.Now().Add(-3 * time.Hour)
			boundary := begin.Add(time.Duration(tooOld) * step).UnixMilli()
			c, s := newRig(t, func(w *write) answer {
				if w.counts.MinTime < boundary {
					return answer{status: 400, body: "too old sample"}
				}
				return ok
			})
			for i := range scrapes * targets {
				c.batch("", begin.Add(time.Duration(i)*step).UnixMilli(), names(fmt.Sprint("t", i%targets), series)...)
			}
			d := withDefaults()
			d.OutOfOrderTimeWindow = configuredWindow(time.Hour)
			got := c.deliver(t, d)
			s.check(t, (scrapes*targets-tooOld)*series)
			expect.Equal(t, "too old", int(got.Dropped[egress.DroppedTooOld]), tooOld*series)
			if n := s.requests(); n > 100 {
				t.Errorf("%d requests", n)
			}
		})
	}
}
