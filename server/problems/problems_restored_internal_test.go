package problems

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLossIsResolvedOnceAllItsGapsAreClosed(t *testing.T) {
	l := healthy()
	ago := func(minutes time.Duration) time.Time { return l.Now.Add(-minutes * time.Minute) }
	gap := func(cause, state string, minutes time.Duration) api.Gap {
		return api.Gap{Destination: "lts", Cause: cause, State: state, FoundAt: ago(minutes)}
	}
	const full, tooOld, open, closed = egress.DroppedFull, egress.DroppedTooOld, api.GapOpen, api.GapClosed
	dropped := DropCounts{{"lts", full}: {samples: 9, since: ago(20), last: ago(10)}}
	expired := DropCounts{
		{"lts", tooOld}: {samples: 9, since: ago(24*60 + 5), last: ago(24*60 + 1)},
		{"lts", unheld}: {samples: 9, since: ago(5), last: ago(1)},
	}
	elsewhere := gap(full, closed, 10)
	elsewhere.Destination = "second"
	for name, c := range map[string]struct {
		drops  DropCounts
		gaps   []api.Gap
		isLost bool
	}{
		"all are closed":            {dropped, []api.Gap{gap(full, closed, 20), gap(full, closed, 10)}, false},
		"one is open":               {dropped, []api.Gap{gap(full, open, 20), gap(full, closed, 10)}, true},
		"one is acknowledged":       {dropped, []api.Gap{gap(full, api.GapAcknowledged, 20), gap(full, closed, 10)}, false},
		"all are acknowledged":      {dropped, []api.Gap{gap(full, api.GapAcknowledged, 10)}, true},
		"an earlier drop's is open": {dropped, []api.Gap{gap(full, open, 300), gap(full, closed, 10)}, false},
		"the last drop has no gap":  {dropped, []api.Gap{gap(full, closed, 20)}, true},
		"at another destination":    {dropped, []api.Gap{elsewhere}, true},
		"held, and refilled":        {expired, []api.Gap{gap(tooOld, closed, 24*60+1)}, false},
		"held, and partly refilled": {expired, []api.Gap{gap(tooOld, open, 24*60+5), gap(tooOld, closed, 24*60+1)}, true},
		"held, without a gap":       {expired, nil, true},
	} {
		l.Drops, l.Gaps.Gaps = c.drops, c.gaps
		isLost := false
		report := func(p api.Problem) { isLost = isLost || p.Effect == api.DataLost }
		findSamplesDropped(l, report)
		findSamplesTooOld(l, report)
		expect.Equal(t, name, isLost, c.isLost)
	}
}
