package egress_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// delayOnTheWay lets each request travel for a time before the storage judges it. It fails the test if two requests
// that travel together share a series. The repeat of one stored sample is a probe, which overtakes nothing.
func delayOnTheWay(t *testing.T, delay func() time.Duration, judge func(*write) answer) func(*write) answer {
	travelling := map[string]bool{}
	return func(w *write) answer {
		if len(w.samples) == 1 && w.storage.stored[w.samples[0]] {
			return judge(w)
		}
		for series := range w.series {
			if travelling[series] && !t.Failed() {
				t.Errorf("two requests in flight have the series %s", series)
			}
			travelling[series] = true
		}
		d := delay()
		w.storage.meanwhile(func() { time.Sleep(d) })
		for series := range w.series {
			delete(travelling, series)
		}
		return judge(w)
	}
}

// scrapeLateAndOnTime writes two targets that are scraped 700 ms apart, and then two scrapes of a third one that are
// only 600 ms apart. It returns the number of samples.
func (c *cluster) scrapeLateAndOnTime() int {
	for range 5 {
		c.batch("", time.Now().UnixMilli()-700, "first")
		c.batch("", time.Now().UnixMilli(), "second")
		time.Sleep(time.Second)
	}
	c.batch("", time.Now().UnixMilli()-600, names("large", 350)...)
	c.batch("", time.Now().UnixMilli(), names("large", 350)...)
	return 10 + 2*350
}

func TestLateScrapeIsNotOvertakenByTheNextOne(t *testing.T) {
	run(t, "each needs a request", func(t *testing.T) {
		delay := 700 * time.Millisecond
		everShorter := func() time.Duration {
			delay -= 20 * time.Millisecond
			return delay
		}
		c, s := newRig(t, delayOnTheWay(t, everShorter, likePrometheus))
		d := withDefaults()
		d.QueueConfig.MaxSamplesPerSend = 500
		c.lead(c.egress(d))
		written := c.scrapeLateAndOnTime()
		expect.Equal(t, "delivered", c.drained(t, "lts").Delivered, uint64(written))
		s.check(t, written)
	})
}

// A storage without an out-of-order window would refuse the repeat of a request with both.
func TestLateScrapeIsNotJoinedWithTheNextOne(t *testing.T) {
	run(t, "both fit into one request", func(t *testing.T) {
		c, s := newRig(t, func(w *write) answer {
			if len(w.samples) > len(w.series) {
				t.Errorf("a request has %d samples of %d series", len(w.samples), len(w.series))
			}
			return likePrometheus(w)
		})
		c.lead(c.egress(withDefaults()))
		written := c.scrapeLateAndOnTime()
		c.drained(t, "lts")
		s.check(t, written)
	})
}

// drawDuration returns a time up to a bound, each order of magnitude about as often as the others.
func drawDuration(random *rand.Rand, bound time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(bound >> random.IntN(10))))
}

// writeAnyBatches writes batches that follow no schedule. Only the times of each series rise. It returns the number
// of samples.
func (c *cluster) writeAnyBatches(random *rand.Rand) (written int) {
	groups, blocks := 1+random.IntN(2), 2+random.IntN(30)
	mixesProtocols := random.IntN(4) == 0
	at := time.Now().Add(-time.Hour).UnixMilli()
	for range 30 {
		burst := 1 + random.IntN(4)
		if random.IntN(40) == 0 {
			burst = 100 // enough for a backlog
		}
		for range burst {
			c.group = fmt.Sprint("g", random.IntN(groups))
			series := names(fmt.Sprint(c.group, "_", random.IntN(blocks)), 1+random.IntN(40))
			series = slices.Delete(series, 0, random.IntN(len(series)))
			at += 1 + drawDuration(random, 2*time.Second).Milliseconds()
			protocol := wire.V1
			if mixesProtocols && random.IntN(3) == 0 {
				protocol = wire.V2
			}
			c.batchAs(protocol, at, series...)
			written += len(series)
		}
		time.Sleep(drawDuration(random, 20*time.Second))
	}
	return written
}

func TestRequestsInFlightShareNoSeries(t *testing.T) {
	t.Parallel()
	for seed := range expect.Seeds(60) {
		run(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, ofStorage := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
			longest := time.Millisecond + drawDuration(random, 5*time.Second)
			delay := func() time.Duration { return time.Duration(ofStorage.Int64N(int64(longest))) }
			judge := likePrometheus
			if seed%3 == 0 { // it accepts repeats, so batches are joined and regrouped
				judge = func(*write) answer { return ok }
			}
			c, s := newRig(t, delayOnTheWay(t, delay, judge))
			d := withDefaults()
			d.ProtobufMessage = config.MessageV2
			d.QueueConfig.MaxSamplesPerSend = 10 << random.IntN(6)
			d.QueueConfig.MaxShards = 2 + random.IntN(15)
			if seed%6 == 0 {
				d.QueueConfig.BatchSendDeadline = config.Duration(10 * time.Second)
			}
			c.lead(c.egressWith(egress.Options{Random: rand.NewPCG(seed, 3)}, d))
			written := c.writeAnyBatches(random)
			expect.EventuallyWithin(t, time.Hour, "an empty backlog", func() error {
				time.Sleep(time.Second)
				left := c.destination("lts").Backlog.Entries
				return expect.ErrorUnless(left == 0, "it has %d batches", left)
			})
			expect.Equal(t, "delivered", c.drained(t, "lts").Delivered, uint64(written))
			s.check(t, written)
		})
	}
}
