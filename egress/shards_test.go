package egress_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// slowUntil delays each answer until so many requests are in flight at once. From that moment, the function then gives the answers.
func slowUntil(s *storage, inFlightMax int, then func(*write) answer) func(*write) answer {
	reached := make(chan struct{})
	var once sync.Once
	return func(w *write) answer {
		if s.inFlight == inFlightMax {
			once.Do(func() { close(reached) })
		}
		early := false
		s.meanwhile(func() {
			select {
			case <-reached:
			case <-time.After(100 * time.Millisecond):
				early = true
			}
		})
		if early {
			return ok
		}
		return then(w)
	}
}

// EGR-3, EGR-7: a distant destination gets several requests side by side, each with its own series. So each series keeps its order. While
// the destination fails, there is one request.
func TestSeveralRequestsKeepOrderOfSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		n := 0
		s.program(slowUntil(s, 4, func(*write) answer {
			if n++; n%5 != 0 {
				return answer{status: 503}
			}
			return ok
		}))
		c.scrapesInParts(25, 4, names("m", 200))
		d := to("lts")
		d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend = 4, 50
		got := c.deliver(t, d)
		if got.Delivered != 5000 {
			t.Errorf("delivered %d", got.Delivered)
		}
		s.check(t, 5000)
		if s.inFlightMax != 4 {
			t.Errorf("%d requests at once", s.inFlightMax)
		}
	})
}

// Several requests were prepared as remote write 2.0 when the destination turns out to accept only 1.0. Each is converted, and keeps its
// own series.
func TestShardsFallBackToOnePointZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		prepared := make(chan struct{})
		s.program(func(w *write) answer {
			if w.protocol == wire.V1 {
				return ok
			}
			w.samples = nil
			s.meanwhile(func() { <-prepared })
			return answer{status: 415}
		})
		for i := range int64(60) {
			c.batchV2(i+1, names("m", 250)...)
		}
		d := to("lts")
		d.ProtobufMessage = config.MessageV2
		d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend = 4, 200
		c.lead(c.egress(d))
		expect.EventuallyTrue(t, "the stretch behind the first is read", func() bool { return c.lastRead() >= 4 })
		time.Sleep(time.Second)
		expect.Equal(t, "samples stored while the first request is under way", s.count(), 0)
		close(prepared)
		got := c.drained(t, "lts")
		if got.Delivered != 15000 {
			t.Errorf("delivered %d", got.Delivered)
		}
		s.check(t, 15000)
	})
}

// One of several requests fails while the others are under way. Those that are then accepted are not sent again.
func TestFinishedRequestsAreNotSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		d := to("lts")
		d.QueueConfig.MaxSamplesPerSend = 5000
		e, failed := c.egress(d), false
		s.program(func(w *write) answer {
			if w.series["m_00000"] && !failed {
				failed = true
				return answer{status: 504}
			}
			s.meanwhile(func() {
				expect.EventuallyTrue(t, "the other request has failed", func() bool {
					return statusOf(e, "lts").State == egress.Retrying || s.count() > 0
				})
			})
			return ok
		})
		c.batch("", 1, names("m", 20_000)...)
		c.lead(e)
		c.drained(t, "lts")
		if s.check(t, 20_000); s.repeated > 0 {
			t.Errorf("%d samples sent again", s.repeated)
		}
	})
}

// EGR-7: if one of several requests is answered with Retry-After, all of them wait.
func TestShardsHonourRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		s.program(slowUntil(s, 4, func(*write) answer {
			return answer{status: 429, header: map[string]string{"Retry-After": "3600"}}
		}))
		c.scrapesInParts(25, 4, names("m", 200))
		d := to("lts")
		d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend = 4, 50
		e := c.egress(d)
		c.lead(e)
		awaitState(t, e, egress.Retrying)
		s.awaitAnswers()
		n := s.requests()
		time.Sleep(59 * time.Minute)
		expect.Equal(t, "requests", s.requests(), n)
	})
}

// One of several requests is refused, and the answer says that a part of it was written. This part is not sent again.
func TestShardsBelieveWrittenCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newRig(t, nil)
		s.program(func(w *write) answer {
			for _, p := range w.samples {
				if s.stored[p] {
					return answer{status: 400, body: "duplicate sample", header: writtenHeaders(0)}
				}
			}
			n := max(0, len(w.samples)-1)
			w.samples = w.samples[:n]
			return answer{status: 400, body: "one is bad", header: writtenHeaders(n), store: true}
		})
		c.batchV2(1, names("m", 200)...)
		d := to("lts")
		d.ProtobufMessage = config.MessageV2
		d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend = 4, 50
		got := c.deliver(t, d)
		n := uint64(s.requests())
		if n < 4 || got.Delivered != 200-n || got.DeadLetter != 0 || got.Dropped[egress.DroppedRefused] != n {
			t.Errorf("%d requests: delivered %d, dead letters %d, dropped %v; want all but one of each",
				n, got.Delivered, got.DeadLetter, got.Dropped)
		}
		s.check(t, int(200-n))
		if s.repeated != 0 {
			t.Errorf("%d samples sent again", s.repeated)
		}
	})
}

// A storage needs long for each sample, and a proxy gives up after five seconds. Requests do not grow beyond that again and again: more are
// sent side by side instead.
func TestSlowStorageGetsShardsAfterTimeout(t *testing.T) {
	expect.Slow(t)
	for _, status := range []int{500, 504} {
		run(t, fmt.Sprint(status), func(t *testing.T) {
			const patience = 5 * time.Second
			failures := 0
			c, s := newRig(t, func(w *write) answer {
				took := time.Duration(len(w.samples)) * 400 * time.Microsecond
				w.samples = nil // to store them would make the test slow
				w.storage.meanwhile(func() { time.Sleep(min(took, patience)) })
				if took > patience {
					failures++
					return answer{status: status}
				}
				return ok
			})
			c.scrapes(100, names("m", 2000)...)
			d := to("lts")
			d.RemoteTimeout, d.QueueConfig.MaxSamplesPerSend = config.Duration(30*time.Second), 20_000
			c.lead(c.egress(d))
			time.Sleep(10 * time.Minute)
			expect.Equal(t, "delivered samples", c.destination("lts").Delivered, 200_000)
			if failures > 16 || s.inFlightMax < 4 {
				t.Errorf("%d requests failed, %d were sent at once", failures, s.inFlightMax)
			}
		})
	}
}

// One large request gets no answer, as when a load balancer restarts. The next answers are fast, so its size was not the cause. Requests
// grow again at once: with small ones, a storage that is far away would fall behind.
func TestRequestsGrowAgainAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, largest := 0, 0
		c, s := newRig(t, func(w *write) answer {
			n := len(w.samples)
			w.samples = nil // to store them would make the test slow
			if failed == 0 && n > 10_000 {
				failed = n
				return answer{hang: true}
			}
			largest = max(largest, n)
			return ok
		})
		s.latency = time.Second
		c.scrapes(75, names("m", 2000)...)
		d := to("lts")
		d.RemoteTimeout, d.QueueConfig.MaxShards = config.Duration(30*time.Second), 1
		c.lead(c.egress(d))
		time.Sleep(time.Minute)
		expect.Equal(t, "delivered samples", c.destination("lts").Delivered, 150_000)
		if failed == 0 || largest < failed {
			t.Errorf("a request of %d samples has failed, and the largest one after it had %d", failed, largest)
		}
	})
}
