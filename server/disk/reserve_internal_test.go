package disk

import (
	"math"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
)

// When the disk is short, only entries that free the log and Raft's own entries may use the reserved space of the log.
func TestOnlyDeliveryAndRaftUseTheReserve(t *testing.T) {
	delivery := []fsm.Kind{
		fsm.KindCursor, fsm.KindDestination, fsm.KindDeadLetter, fsm.KindDeadLetterOp, fsm.KindRetention, fsm.KindGap,
		fsm.KindSwitchoverEnd, fsm.KindSettled, fsm.KindConfigure,
	}
	kinds := 0
	for kind := range fsm.Kind(math.MaxUint8) {
		entry := []byte{fsm.Version, byte(kind)}
		if _, err := fsm.PeekKind(entry); err != nil {
			continue
		}
		kinds++
		if got := mayUseReserve(&raft.Log{Data: entry}); got != slices.Contains(delivery, kind) {
			t.Errorf("kind %d uses the reserve: %t", kind, got)
		}
	}
	if kinds != 30 {
		t.Errorf("%d kinds of entries, want 30: say in DECISIONS.md why a new one cannot use the reserve up", kinds)
	}
	for _, own := range []raft.LogType{raft.LogNoop, raft.LogBarrier, raft.LogConfiguration} {
		if !mayUseReserve(&raft.Log{Type: own}) {
			t.Errorf("raft's %s does not use the reserve", own)
		}
	}
}
