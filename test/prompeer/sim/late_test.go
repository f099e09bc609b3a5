package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// runLateStandby runs a world whose current source restarts while highlander is away. The standby has that period, and
// gets through only after the current source has resumed.
func runLateStandby(t *testing.T, seed uint64, storage storageKind, interval time.Duration) *outcome {
	w := newEmptyWorld(t, seed)
	g := w.addPair(1<<(seed%3), apps(3, interval)...)
	w.script = func() {
		time.Sleep(6 * interval)
		current, standby := w.currentOf(g), w.standbyOf(g)
		away := max(90*time.Second, 6*interval)
		w.cutPower(away)
		w.cutOff(standby, away+interval+36*time.Second)
		time.Sleep(away - 5*time.Second)
		w.restartServer(current, time.Second)
		time.Sleep(3*time.Minute + 4*interval)
	}
	w.build(setup{storage: storage, nodes: 1})
	return w.run()
}

func TestLateBatches(t *testing.T) {
	t.Parallel()
	for _, storage := range []storageKind{mimir, plainPrometheus} {
		for i, interval := range []time.Duration{5 * time.Second, usual, time.Minute} {
			t.Run(fmt.Sprintf("%s, every %v", storage.name, interval), func(t *testing.T) {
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
	if !isClosed || isPassedOn != (o.storage.window == 0) {
		o.t.Errorf("gaps: %+v; the destination: %+v", o.gaps, o.counters)
	}
}
