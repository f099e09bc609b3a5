package sim

import (
	"testing"
	"time"
)

// A storage without a window refuses the late batches that have closed a group's gap. The whole gap is then its own.
func TestLateBatchesThatAreRefusedInUnknownWordsLeaveAGap(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		seed    uint64
		targets int
	}{
		"the first late scrape is more than an interval inside the gap": {seed: 1, targets: 1},
		"no search finds that the words mean too old":                   {seed: 2, targets: 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newEmptyWorld(t, tt.seed)
				g := w.addPair(1, apps(tt.targets, usual)...)
				g.keeps = keepsUp
				w.script = func() {
					time.Sleep(8 * usual)
					w.leaveGapToStandby(g, usual, 100*time.Second, w.loseMajority)
				}
				w.build(setup{storage: storageWithWords, nodes: 3})
				o := w.run()
				if failures := o.check(); len(failures) > 0 {
					t.Error(o.tell(failures))
				}
				o.expectLateBatchesTried()
			})
		})
	}
}
