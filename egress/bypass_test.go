package egress_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// The servers have written to the storage directly, so it has newer samples of the series whose names have this word.
const bypassed = "bypassed"

func TestBypassedBacklogIsHeldWhateverElseIsAccepted(t *testing.T) {
	series := names(bypassed, 20)
	for name, writeBacklog := range map[string]func(r *gapRig){
		"the series of an ended pod": func(r *gapRig) { r.scrape(20, append(names(bypassed, 20), "ended")...) },
		"that series in another shard": func(r *gapRig) {
			for range 20 {
				r.scrape(1, "ended")
				r.batch("", time.Now().UnixMilli(), series...)
			}
		},
		"one later sample of another series": func(r *gapRig) {
			r.scrape(20, series...)
			r.scrape(1, "other")
		},
		"all series, after the servers have come back": func(r *gapRig) {
			r.scrape(20, series...)
			time.Sleep(10 * time.Minute)
			r.scrape(1, series...)
		},
	} {
		run(t, name, func(t *testing.T) {
			cameBack := time.Now().Add(10 * time.Minute).UnixMilli()
			r := newGapRig(t, refusesIf(func(p point) bool { return strings.Contains(p.series, bypassed) && p.t < cameBack }))
			writeBacklog(r)
			time.Sleep(time.Minute)
			d := r.deliver(t, to("lts"))
			expect.Equal(t, "held", d.Held().Samples, 400)
			expect.Equal(t, "gaps", r.missing(), "out_of_order: 10-200;")
		})
	}
}

// The last leader has delivered everything, in four shards. The storage accepts the newest sample of each series again.
func TestRepeatsAreNotHeldIfNothingFollowsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newest := time.Now().Add(200 * time.Second).UnixMilli()
		r := newGapRig(t, refusesIf(func(p point) bool { return p.t < newest }))
		for range 20 {
			time.Sleep(10 * time.Second)
			for shard := range slices.Chunk(names("s", 40), 10) {
				r.batch("", time.Now().UnixMilli(), shard...)
			}
		}
		time.Sleep(time.Minute)
		d := r.deliver(t, to("lts"))
		expect.Equal(t, "held", d.Held().Samples, 0)
		expect.Equal(t, "gaps", r.missing(), "")
	})
}

// A second queue of the same server sends minutes that are delivered already, in larger requests.
func TestPeriodThatIsSentTwiceIsNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newGapRig(t, nil)
		d := to("lts")
		d.QueueConfig.MinBackoff = config.Duration(time.Second)
		d.QueueConfig.MaxBackoff = config.Duration(time.Second)
		r.lead(r.egress(d))
		r.scrape(20, names("s", 20)...)
		r.scrape(1, "small")
		r.drained(t, "lts")

		r.storage.program(func(*write) answer { return answer{status: 503} })
		newest := time.Now().UnixMilli()
		for i := range int64(20) {
			r.batch("", r.began.UnixMilli()+10_000*(i+1), names("s", 20)...)
		}
		r.scrape(3, names("s", 20)...)
		r.storage.program(refusesIf(func(p point) bool { return p.t < newest }))
		got := r.drained(t, "lts")
		expect.Equal(t, "held", got.Held().Samples, 0)
		expect.Equal(t, "gaps", r.missing(), "")
	})
}
