package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/prompeer/store"
)

// leaveGapToStandby restarts a group's current source while highlander is away. The standbys have that period, and get
// through only a while after the current source has resumed.
func (w *world) leaveGapToStandby(g *group, interval, delay time.Duration, outage func(away time.Duration)) {
	current := w.currentOf(g)
	away := max(90*time.Second, 6*interval)
	outage(away)
	for _, s := range g.servers {
		if s != current {
			w.cutOff(s, away+interval+delay)
		}
	}
	time.Sleep(away - 5*time.Second)
	w.restartServer(current, time.Second)
	time.Sleep(delay + 144*time.Second + 4*interval)
}

// causeLateStandby is the one fault of some ordinary worlds: after an outage, machines come back one by one. The nodes keep
// their standby buffer: its loss would be a second fault.
func (w *world) causeLateStandby() {
	pair := slices.IndexFunc(w.victims(), func(g *group) bool { return len(g.servers) > 1 && !g.isNoPair })
	if pair < 0 || w.storage.FailsDuplicates {
		w.causeOneFault()
		return
	}
	g := w.groups[pair]
	_, interval := g.intervals()
	time.Sleep(4*interval + w.between(time.Second, time.Minute))
	w.leaveGapToStandby(g, interval, w.between(36*time.Second, 2*time.Minute), w.loseMajority)
}

// hasRefusedLateBatches says whether the log has late batches of a group for a storage without an out-of-order window.
func (o *outcome) hasRefusedLateBatches(g *group) bool {
	return o.storage.Window == 0 && slices.ContainsFunc(o.gaps, func(gap fsm.GapRecord) bool {
		return gap.Taken > 0 && gap.Group != nil && *gap.Group == g.id
	})
}

func runLateStandby(t *testing.T, seed uint64, storage store.Kind, interval time.Duration) *outcome {
	w := newEmptyWorld(t, seed)
	g := w.addPair(1<<(seed%3), apps(3, interval)...)
	w.script = func() {
		time.Sleep(6 * interval)
		w.leaveGapToStandby(g, interval, 36*time.Second, w.cutPower)
	}
	w.build(setup{storage: storage, nodes: 1})
	return w.run()
}

func TestLateBatches(t *testing.T) {
	t.Parallel()
	for _, storage := range []store.Kind{mimir, plainPrometheus} {
		for i, interval := range []time.Duration{5 * time.Second, usual, time.Minute} {
			t.Run(fmt.Sprintf("%s, every %v", storage.Name, interval), func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					o := runLateStandby(t, uint64(i+1), storage, interval)
					if failures := o.check(); len(failures) > 0 {
						t.Error(o.tell(failures))
					}
					o.expectLateBatchesTried()
				})
			})
		}
	}
}

// expectLateBatchesTried requires that the group's gap is closed. A storage without a window has it instead, and the log
// holds the samples for a replay.
func (o *outcome) expectLateBatchesTried() {
	ofGroup, ofDestination := o.missingPeriods(o.groups[0])
	isClosed := len(ofGroup) == 0 && len(o.gaps) > 0 && o.gaps[0].ClosedBy == fsm.ClosedByLate
	isPassedOn := len(ofDestination) > 0 && o.counters.Held().Samples > 0
	if !isClosed || isPassedOn != (o.storage.Window == 0) {
		o.t.Errorf("gaps: %+v; the destination: %+v", o.gaps, o.counters)
	}
}
