package sim

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

const (
	// longOutageEvery is the distance between the seeds that may have an outage that outlasts the storage's window.
	// Such a world lasts for hours, and costs as much as dozens of others.
	longOutageEvery = 126
	textLongOutage  = "longer than the window, while another site writes"
	// edgeMax is how much of what the storage accepts at the end of such an outage may become too old afterwards.
	edgeMax = 5 * time.Minute
)

// mayHaveLongOutage leaves out the seeds with a budget, and the storages whose refusals highlander does not recognize.
func (w *world) mayHaveLongOutage(k store.Kind) bool {
	return w.seed > budgetSeeds && w.seed%longOutageEvery == 0 && !k.IsVictoria && !k.OwnWords && !k.FailsDuplicates
}

// reach returns the age of the oldest sample that the storage accepts.
func (s *remote) reach() time.Duration { return max(s.Window, time.Hour) }

func (w *world) causeLongOutage() {
	w.outlastWindowBy(pick(w, 0, w.between(time.Second, 5*time.Minute), w.between(time.Minute, time.Hour)))
}

func (w *world) outlastWindowBy(excess time.Duration) {
	const interval, scrapes = 15 * time.Second, 40
	lasts := w.storage.reach() + excess
	w.note(event{at: w.now(), until: w.now() + lasts, kind: eventOutage, text: textLongOutage})
	w.faults.Go(func() { w.cutLink(lasts) })
	time.Sleep(lasts - time.Second)
	for range scrapes {
		w.writeAsOtherSite()
		time.Sleep(interval)
	}
}

// writeAsOtherSite writes enough series to move the clock of every head.
func (w *world) writeAsOtherSite() {
	var req prompb.WriteRequest
	for i := range 10 * w.storage.Heads {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels:  []prompb.Label{{Name: "__name__", Value: fmt.Sprint("other_site_", i)}},
			Samples: []prompb.Sample{{Timestamp: unixMilli(w.now())}},
		})
	}
	for _, g := range w.groups {
		w.storage.Write(accountOf(g.id.Tenant), &req)
	}
}

// hasExpired reports whether a sample has become too old while it waited for the end of a long outage.
func (o *outcome) hasExpired(key string, p point) bool {
	reach := min(o.storage.reach(), cmp.Or(o.ageLimit, o.storage.reach()))
	return slices.ContainsFunc(o.story, func(e event) bool {
		isOld := e.text == textLongOutage && momentOf(p.time) < e.until-reach+edgeMax
		return isOld && o.acceptedAt(key, p) > e.at-o.deadline-lagMax
	})
}

func TestOutageThatOutlastsTheWindow(t *testing.T) {
	t.Parallel()
	for _, k := range []store.Kind{plainPrometheus, cortex, mimir} {
		t.Run(k.Name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newEmptyWorld(t, 1)
				w.addPair(1, apps(3, usual)...)
				w.script = func() { w.outlastWindowBy(90 * time.Minute) }
				k.Latency = 700 * time.Millisecond
				w.build(setup{storage: k, nodes: 1})
				o := w.run()
				if failures := o.check(); len(failures) > 0 {
					t.Error(o.tell(failures))
				}
				expect.Equal(t, "samples are too old", o.counters.Dropped[fsm.DroppedTooOld] > 0, true)
			})
		})
	}
}
