package repair

import (
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
)

// writeGaps restores the list of gaps, and adds a gap for what the repair of this node has lost. It also restores each
// group's usual scrape interval (GapWatch), by which later gaps are detected. It omits gaps without an ID, which are
// provisional because their samples may still arrive. Below feature level 5, the state has no list of gaps.
func (b *builder) writeGaps(loss datadir.Loss, node string) {
	if b.old.level < fsm.Level5 {
		return
	}
	gaps, _ := b.old.state.Gaps()
	gaps = slices.DeleteFunc(gaps, func(g fsm.GapRecord) bool { return g.ID == 0 })
	if loss.Entries > 0 {
		gaps = append(gaps, loss.Gap(node))
	}
	for some := range slices.Chunk(gaps, fsm.GapsPerCommand) {
		b.require(&fsm.GapOp{Op: fsm.OpAdd, Gaps: some, Time: b.now})
	}
	for _, g := range b.state.Groups() {
		if watch, _ := b.old.state.GapWatch(g.ID); watch.Interval > 0 {
			b.require(&watch)
		}
	}
}
