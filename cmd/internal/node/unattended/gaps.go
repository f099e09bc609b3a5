package unattended

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// settleTime lets the sources and their standbys bring a gap by themselves.
	settleTime  = 15 * time.Minute
	gapAgeMax   = 24 * time.Hour
	attemptsMax = 3
	// lagMax is how far a destination may be behind, beyond its batch_send_deadline, and still count as delivering.
	lagMax = 5 * time.Minute
)

// Gaps returns the list of gaps, each with the state of its unattended refill.
func (f *Facts) Gaps() api.GapList {
	list := api.NewGapList(api.ShownGaps(f.State, f.Now))
	if !f.Config.Verify.RefillGaps {
		return list
	}
	attempts := f.State.GapAttempts()
	for i := range list.Gaps {
		g := &list.Gaps[i]
		g.Refill, _ = f.judgeGap(g, attempts[g.ID])
	}
	return list
}

// judgeGap returns nil for a gap that unattended refills are not about.
func (f *Facts) judgeGap(g *api.Gap, past fsm.GapAttempts) (_ *api.GapRefill, isDue bool) {
	r := &api.GapRefill{Attempts: past.Count}
	r.Reason, r.Failure = reasonOf(past)
	isExpired := f.Now.Sub(g.To) > gapAgeMax
	switch {
	case !g.IsOwnFault(), past.Gap == 0 && (isExpired || g.State != api.GapOpen):
		return nil, false
	case g.State != api.GapOpen:
	case past.Count >= attemptsMax, r.Reason == api.RefillOldLabels, r.Reason == api.RefillOutsideWindow:
		r.IsGivenUp = true
	case isExpired:
		r.Reason = api.RefillExpired
		r.IsGivenUp = true
	case isAttempt(r.Reason) && f.isWithin(retryAfter, past.Time):
	default:
		obstacle := f.findObstacle(g)
		if isOwnLease := obstacle == api.RefillAwaitsLease && r.Reason == api.RefillRunning; !isOwnLease {
			r.Reason = cmp.Or(obstacle, r.Reason, api.RefillDue)
		}
		if obstacle != "" {
			r.Failure = ""
		}
		return r, obstacle == ""
	}
	return r, false
}

// findObstacle returns what a gap waits for, as far as a node can tell without calling a server.
func (f *Facts) findObstacle(g *api.Gap) api.RefillReason {
	switch d := f.destination(); {
	case f.State.FeatureLevel() < fsm.Level7:
		return api.RefillAwaitsLevel
	case f.Now.Sub(g.To) < settleTime:
		return api.RefillAwaitsSources
	case d.State != egress.Up, d.Overtaken != nil, d.Backlog.OldestSeconds > d.DeadlineSeconds+lagMax.Seconds():
		return api.RefillAwaitsDelivery
	case f.State.Leases()[groupOf(g)] != "":
		return api.RefillAwaitsLease
	}
	return ""
}

func groupOf(g *api.Gap) fsm.GroupID { return fsm.GroupID{Tenant: g.Tenant, Name: g.Group} }

// failureSeparator stands between the reason and the failure in the state.
const failureSeparator = ": "

func reasonOf(record fsm.GapAttempts) (_ api.RefillReason, failure string) {
	reason, failure, _ := strings.Cut(record.Reason, failureSeparator)
	return api.RefillReason(reason), failure
}

// isWaiting says whether a run has ended because it cannot begin yet.
func isWaiting(reason api.RefillReason) bool {
	return reason != "" && reason != api.RefillRunning && !isAttempt(reason)
}

// isAttempt says whether a run that ends for this reason counts.
func isAttempt(reason api.RefillReason) bool {
	return slices.Contains([]api.RefillReason{
		api.RefillClosed, api.RefillFailed, api.RefillNotShown, api.RefillIncomplete, api.RefillOldLabels, api.RefillOutsideWindow,
	}, reason)
}

// isRefilled says whether refills have sent to most of what a gap is missing. That of a neighbour reaches only its edge.
func (f *Facts) isRefilled(g *api.Gap) bool {
	var missing, refilled int64
	for _, p := range g.Missing {
		from, to := p.From.UnixMilli(), p.To.UnixMilli()
		missing += to - from
		for _, sent := range f.State.Refilled(groupOf(g)) {
			refilled += max(min(to, sent.To)-max(from, sent.From), 0)
		}
	}
	return 2*refilled > missing
}

// begin returns the record of a run that starts. It may send only if MayResume is set: what a finished run or a person
// has sent may be stored although no query shows it.
func (f *Facts) begin(g *api.Gap, record fsm.GapAttempts) fsm.GapAttempts {
	record.Gap = g.ID
	record.Reason = string(api.RefillRunning)
	record.MayResume = !record.HasSentAll && (record.MayResume || !f.isRefilled(g))
	record.Time = f.Now.UnixMilli()
	return record
}

// end returns the record of a run that has ended.
func (f *Facts) end(g *api.Gap, record fsm.GapAttempts, attempt api.Attempt) fsm.GapAttempts {
	if isAttempt(attempt.Reason) {
		record.Count++
	}
	record.Reason = string(attempt.Reason)
	if attempt.Failure != "" && f.State.FeatureLevel() >= fsm.Level8 {
		record.Reason += failureSeparator + attempt.Failure
	}
	record.HasSentAll = record.HasSentAll || attempt.HasSentAll
	record.MayResume = record.MayResume && f.isRefilled(g)
	record.Time = f.Now.UnixMilli()
	return record
}
