package egress_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/test/expect"
)

// pairs are groups of one tenant that scrape every 15 s, and send each scrape in three batches.
type pairs struct {
	*cluster
	storage *storage
	groups  []string
	series  int            // of each group
	written map[string]int // samples by group
}

func newPairs(t *testing.T, series int, groups ...string) *pairs {
	p := &pairs{groups: groups, series: series, written: map[string]int{}}
	p.cluster, p.storage = newRig(t, nil)
	p.storage.latency = 20 * time.Millisecond
	return p
}

func (p *pairs) scrape(times int) {
	const parts = 3
	for n := range times * parts {
		for _, p.group = range p.groups {
			p.batch("", time.Now().UnixMilli(), names(fmt.Sprint(p.group, "_", n%parts), p.series/parts)...)
			p.written[p.group] += p.series / parts
			time.Sleep(5 * time.Second / time.Duration(len(p.groups)))
		}
	}
}

func (p *pairs) outage(scrapes int, a answer) {
	p.storage.program(func(*write) answer { return a })
	p.scrape(scrapes)
}

// catchUp ends an outage, checks that all samples arrive, and returns how often the labels of a series were sent.
func (p *pairs) catchUp(t *testing.T) float64 {
	t.Helper()
	var labelSets atomic.Uint64
	p.storage.program(func(w *write) answer {
		labelSets.Add(uint64(w.counts.Series))
		return ok
	})
	time.Sleep(time.Minute)
	p.storage.check(t, p.written[p.groups[0]]*len(p.groups))
	return float64(labelSets.Load()) / float64(p.series*len(p.groups))
}

func hasSeriesOf(w *write, prefix string) bool {
	return slices.ContainsFunc(w.samples, func(p point) bool { return strings.HasPrefix(p.series, prefix) })
}

// No window is configured, so the backlog must also wait for the test of repeats.
func TestShortOutageOfSeveralGroupsIsRegrouped(t *testing.T) {
	for name, tt := range map[string]struct {
		groups int
		outage answer
		limit  float64
	}{
		"four, errors": {4, answer{status: 503}, 2.5}, "nine, errors": {9, answer{status: 503}, 2.5},
		"four, no response": {4, answer{hang: true}, 2.5},
		// The groups' requests time out far apart, and a recovered group does not wait for the others. So at worst
		// nothing is regrouped, and only a probe is sent twice.
		"nine, no response": {9, answer{hang: true}, 8.01},
	} {
		run(t, name, func(t *testing.T) {
			p := newPairs(t, 10_800/tt.groups, names("g", tt.groups)...)
			p.lead(p.egress(withDefaults()))
			p.scrape(2)
			p.outage(8, tt.outage)
			if got := p.catchUp(t); got > tt.limit {
				t.Errorf("the labels of 8 scrapes were sent %.1f times", got)
			}
		})
	}
}

func TestShortOutageWithNewestFirstIsRegrouped(t *testing.T) {
	for name, tt := range map[string]struct {
		latency time.Duration
		jumps   bool
	}{"in order": {20 * time.Millisecond, false}, "overtaken": {time.Second, true}} {
		run(t, name, func(t *testing.T) {
			p := newPairs(t, 6000, "g")
			p.storage.latency = tt.latency
			d := withDefaults()
			d.NewestFirst, d.OutOfOrderTimeWindow = true, configuredWindow(time.Hour)
			p.lead(p.egress(d))
			p.scrape(6)
			p.outage(8, answer{status: 503})
			var labelSets atomic.Int64
			var hasJumped atomic.Bool
			p.storage.program(func(w *write) answer {
				labelSets.Add(int64(w.counts.Series))
				if dest := p.destination("lts"); len(dest.Overtaken()) > 0 {
					hasJumped.Store(true)
				}
				return ok
			})
			time.Sleep(time.Minute)
			expect.Equal(t, "stored", p.storage.count(), p.written["g"])
			expect.Equal(t, "jumped", hasJumped.Load(), tt.jumps)
			if got := float64(labelSets.Load()) / float64(p.series); got > 3 {
				t.Errorf("the labels of 8 scrapes were sent %.1f times", got)
			}
		})
	}
}

// A response that has taken long, because it was sent into the outage, must not lengthen the wait.
func TestHangingGroupHoldsNoOtherAfterAShortOutage(t *testing.T) {
	run(t, "", func(t *testing.T) {
		p := newPairs(t, 1500, "bad", "a", "b")
		p.lead(p.egress(withDefaults()))
		p.scrape(2)
		ends := time.Now().Add(time.Minute)
		p.storage.program(func(w *write) answer {
			left := time.Until(ends)
			if left > 20*time.Second || hasSeriesOf(w, "bad") {
				return answer{hang: true}
			}
			w.storage.meanwhile(func() { time.Sleep(left) })
			return ok
		})
		p.scrape(4)
		time.Sleep(15 * time.Second)
		p.storage.check(t, 2*p.series+p.written["a"]+p.written["b"])
	})
}

// The groups write 2.4 batches per second, so they keep up only in shared requests.
func TestFewGroupsKeepUpAtARequestLimit(t *testing.T) {
	run(t, "", func(t *testing.T) {
		p := newPairs(t, 90, names("g", 12)...)
		limit := rate.NewLimiter(1, 3)
		p.storage.program(func(*write) answer {
			if !limit.Allow() {
				return answer{status: 429}
			}
			return ok
		})
		p.lead(p.egress(withDefaults()))
		p.scrape(8)
		time.Sleep(15 * time.Second)
		p.storage.check(t, 8*p.series*len(p.groups))
	})
}

func TestNewGroupPassesSeveralFailingOnes(t *testing.T) {
	run(t, "", func(t *testing.T) {
		p := newPairs(t, 6000, "bad1", "bad2")
		p.lead(p.egress(withDefaults()))
		var hasArrived atomic.Bool
		p.storage.program(func(w *write) answer {
			if hasSeriesOf(w, "bad") {
				return answer{status: 500}
			}
			hasArrived.Store(hasArrived.Load() || len(w.samples) > 1) // a probe has one
			return ok
		})
		p.scrape(4)
		p.group = "new"
		p.batch("", time.Now().UnixMilli(), names("new", 10)...)
		time.Sleep(6 * time.Second) // max_backoff, and the time for which a stretch lingers
		expect.Equal(t, "the new group has arrived", hasArrived.Load(), true)
	})
}

func TestHangingTenantHoldsNoOtherAfterAShortOutage(t *testing.T) {
	run(t, "", func(t *testing.T) {
		const scrapes, series = 6, 1000
		tenants := []string{"bad", "a", "b", "c", "d"}
		c, s := newRig(t, nil)
		s.latency = 200 * time.Millisecond
		c.lead(c.egress(withDefaults()))
		c.batch("a", time.Now().UnixMilli(), "before")
		time.Sleep(time.Second)
		s.program(func(*write) answer { return answer{cut: true} })
		for range scrapes {
			for _, c.group = range tenants {
				c.batch(c.group, time.Now().UnixMilli(), names(c.group, series)...)
				time.Sleep(3 * time.Second)
			}
		}
		s.program(func(w *write) answer {
			if hasSeriesOf(w, "bad") {
				return answer{hang: true}
			}
			return ok
		})
		time.Sleep(25 * time.Second)
		s.check(t, scrapes*series*(len(tenants)-1)+1)
	})
}
