package problems

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestAnUnconfirmedGapClaimsNoLoss(t *testing.T) {
	gap := listedGap(time.Hour, fsm.CauseUnconfirmed, func(g *fsm.GapRecord) { g.Destination = "lts" })
	var found api.Problem
	l := &Observation{Now: tuesday, Gaps: api.NewGapList([]fsm.GapRecord{gap}, 1)}
	findDestinationGap(l, func(p api.Problem) { found = p })
	expect.Equal(t, found.Detail, strings.HasPrefix(found.Detail, "Possibly missing: "), true)
	expect.Equal(t, found.Action, strings.Contains(found.Action, "set out_of_order_time_window"), true)
}
