package fsm

import "time"

// Gap describes a live request of the current source that begins long after the group's newest accepted sample. That
// happens when the source has restarted and lost the samples that it could not send.
type Gap struct {
	Until    int64    // time of the request's oldest sample, Unix milliseconds
	Standbys []string // the standbys that may still be alive, whether or not this leader has heard them
}

// DecideAtGap is the switchover rule for the moment when the current source resumes after a gap, as after a restart
// that lost its unsent samples. If due is true, change is a switchover to a standby that has samples inside the gap, so
// that the gap does not reach the storage. Such a standby has samples newer than the group's newest accepted one, was
// sending before the gap ended (ResumedAt), and does not send far less than the current source. If there is none,
// mayCome reports whether a standby may still send these samples.
//
// arrivals has what this leader, which has led since leaderSince, has observed of each source.
func DecideAtGap(
	g Group, gap Gap, arrivals map[string]Arrival, now, leaderSince time.Time, p Policy,
) (change Switchover, due, mayCome bool) {
	r := rule{g: &g, arrivals: arrivals, now: now, leaderSince: leaderSince, p: p}
	hasJustSwitched := g.Epoch > 1 && now.Sub(r.currentSince()) < p.FailoverTimeout // the first source has replaced none
	if g.Pinned != "" || hasJustSwitched {
		return Switchover{}, false, false
	}
	// bufferLeavesNoGap does not apply here: it estimates from arrival times, which are meaningless for a standby that
	// has just caught up. An unknown rate, as after a restart of this node, does not disqualify a standby.
	to := r.bestStandby(r.listStandbys(func(name string, a Arrival) bool {
		sendsTooLittle := a.Rate < enoughShare*arrivals[g.Current].Rate
		return r.hasNewerSamples(name, a) && a.ResumedAt < gap.Until && !sendsTooLittle
	}))
	if to != "" {
		return Switchover{Group: g.ID, FromEpoch: g.Epoch, To: to, Reason: ReasonSilence, Time: now.UnixMilli()}, true, false
	}
	for _, name := range gap.Standbys {
		mayCome = mayCome || !r.hasNewerSamples(name, arrivals[name])
	}
	return Switchover{}, false, mayCome
}
