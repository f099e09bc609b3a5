package api

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// silenceShownAfter is the minimum time that a silence must be in the state before it is shown. The leader records a
// silence after 20 s, but a restart of Prometheus can take that long.
const silenceShownAfter = 40 * time.Second

// ShownGaps returns the gaps of the state that are worth showing. It omits the ongoing silence of a group until that
// has been recorded for silenceShownAfter and for several scrape intervals, so that a restart of Prometheus is not
// reported. since is when the recording of gaps began.
func ShownGaps(state *fsm.FSM, now time.Time) (gaps []fsm.GapRecord, since int64) {
	all, since := state.Gaps()
	for i := range all {
		g := &all[i]
		isSilence := g.ID == 0 && g.To == 0
		wait := max(silenceShownAfter, time.Duration(fsm.GapThreshold(g.Interval))*time.Millisecond)
		age := now.Sub(time.UnixMilli(g.Found)).Abs() // the leader's clock may have been ahead
		if !isSilence || age >= wait {
			gaps = append(gaps, *g)
		}
	}
	return gaps, since
}
