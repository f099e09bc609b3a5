package autoverify

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// settleTime is how long the sources and their standbys get to deliver the samples of a gap before it is refilled.
	settleTime = 15 * time.Minute
	// serverWait is how long a refill waits for a server that is down before it sends the samples of the others.
	serverWait  = time.Hour
	gapAgeMax   = 24 * time.Hour
	attemptsMax = 3
	// lagMax is how far a destination may be behind, beyond its batch_send_deadline, and still count as delivering.
	lagMax = 5 * time.Minute
)

// listGaps returns the gaps in the replicated state, except for ongoing silences that are still too short to report.
func (f *Facts) listGaps() api.GapList { return api.NewGapList(api.ShownGaps(f.State, f.Now)) }

// Gaps returns the list of gaps, each with the state of its unattended refills. LacksQueryURL marks the gap of a
// destination that has no query URL, which a refill needs.
func (f *Facts) Gaps() api.GapList {
	list, queryable := f.listGaps(), f.queryable()
	var storages []*storageFacts
	if f.Config.Verify.RefillGaps {
		for _, name := range queryable {
			storages = append(storages, f.storage(name))
		}
	}
	for i := range list.Gaps {
		g := &list.Gaps[i]
		g.Site = f.Sites[fsm.GroupID{Tenant: g.Tenant, Name: g.Group}]
		g.LacksQueryURL = !g.Site && f.destination(g.Destination).Name != "" && !slices.Contains(queryable, g.Destination)
		var refills []api.GapRefill
		for _, s := range storages {
			if refill, _ := s.judgeGap(g); refill != nil {
				refills = append(refills, *refill)
			}
		}
		g.SetRefills(refills)
	}
	return list
}

// isAffectedBy reports whether the destination should have had the samples of a gap. That is true for its own gaps, and
// for a group's gap that ended after s.since. s.since is when the destination was added, or 0 for the first one.
func (s *storageFacts) isAffectedBy(g *api.Gap) bool {
	if g.Destination != "" {
		return g.Destination == s.name
	}
	return g.To.UnixMilli() > s.since
}

// judgeGap returns the state of the automatic refill of g at this destination, and whether a run is due. The state is
// nil if automatic refills do not apply to g. They apply only to gaps that highlander itself has caused, and not to one
// that was already closed or too old before anything was recorded for it (past.Gap is 0). A gap is given up after
// attemptsMax attempts, after gapAgeMax, or if a retry cannot help: the labels have changed, or the samples are outside
// the storage's out-of-order window. Otherwise a run is due once retryAfter has passed since the last attempt, and
// nothing else is in the way.
func (s *storageFacts) judgeGap(g *api.Gap) (_ *api.GapRefill, isDue bool) {
	past := s.attempts[g.ID]
	r := &api.GapRefill{Destination: s.name, Attempts: past.Count}
	r.Reason, r.Failure = reasonOf(past)
	isExpired := s.Now.Sub(g.To) > gapAgeMax
	switch {
	case !g.IsOwnFault(), !s.isAffectedBy(g), past.Gap == 0 && (isExpired || g.State != api.GapOpen):
		return nil, false
	case g.State != api.GapOpen:
	case past.Count >= attemptsMax, r.Reason == api.RefillOldLabels, r.Reason == api.RefillOutsideWindow:
		r.IsGivenUp = true
	case isExpired:
		r.Reason = api.RefillExpired
		r.IsGivenUp = true
	case isAttempt(r.Reason) && s.isWithin(retryAfter, past.Time):
	default:
		obstacle := s.findObstacle(g)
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

// findObstacle returns what the refill of g has to wait for, or "". It checks only what a node knows without calling a
// server. A refill waits for the sources to send the samples themselves, for the destination to
// deliver its backlog, and for another refill of the same group.
func (s *storageFacts) findObstacle(g *api.Gap) api.RefillReason {
	switch d := s.destination(s.name); {
	case s.Now.Sub(g.To) < settleTime:
		return api.RefillAwaitsSources
	case d.State != egress.Up, d.Overtaken != nil, d.Backlog.OldestSeconds > d.DeadlineSeconds+lagMax.Seconds():
		return api.RefillAwaitsDelivery
	case s.State.Leases()[groupOf(g)] != "":
		return api.RefillAwaitsLease
	}
	return ""
}

func groupOf(g *api.Gap) fsm.GroupID { return fsm.GroupID{Tenant: g.Tenant, Name: g.Group} }

// failureSeparator separates the reason from the failure message in fsm.GapAttempts.Reason.
const failureSeparator = ": "

// reasonOf splits the stored outcome of the last run into its reason and the optional failure message.
func reasonOf(record fsm.GapAttempts) (_ api.RefillReason, failure string) {
	reason, failure, _ := strings.Cut(record.Reason, failureSeparator)
	return api.RefillReason(reason), failure
}

// isWaiting reports whether reason means that a run exited because the refill cannot start yet. That is every outcome
// that does not count as an attempt.
func isWaiting(reason api.RefillReason) bool {
	return reason != "" && reason != api.RefillRunning && !isAttempt(reason)
}

// isAttempt reports whether a run that ends with this reason counts towards attemptsMax.
func isAttempt(reason api.RefillReason) bool {
	return slices.Contains([]api.RefillReason{
		api.RefillClosed, api.RefillFailed, api.RefillNotShown, api.RefillIncomplete, api.RefillOldLabels, api.RefillOutsideWindow,
	}, reason)
}

// isRefilled reports whether earlier refills have covered more than half of the time that is missing in g. Any overlap
// would not be enough, because the refill of a neighbouring gap can reach the edge of g.
func (s *storageFacts) isRefilled(g *api.Gap) bool {
	var missing, refilled int64
	for _, p := range g.Missing {
		from, to := p.From.UnixMilli(), p.To.UnixMilli()
		missing += to - from
		for _, sent := range s.State.RefilledAt(groupOf(g), s.name) {
			refilled += max(min(to, sent.To)-max(from, sent.From), 0)
		}
	}
	return 2*refilled > missing
}

// begin returns the record for a refill run that is starting. The run may send samples only if the result has MayResume
// set. Samples that were sent earlier may be stored even though no query returns them, and must not be sent twice. So
// MayResume is never set once the storage has confirmed all samples of a run (HasSentAll). Until then, it is set if an
// unfinished run is being resumed, or if no refill has covered the gap yet. The first run on an inherited gap takes
// both flags from the original gap.
func (s *storageFacts) begin(g *api.Gap, record fsm.GapAttempts) fsm.GapAttempts {
	if record.Reason == "" {
		record.MayResume, record.HasSentAll = s.progressOfParent(g)
	}
	record.Gap = g.ID
	record.Reason = string(api.RefillRunning)
	record.MayResume = !record.HasSentAll && (record.MayResume || !s.isRefilled(g))
	record.Time = s.Now.UnixMilli()
	return record
}

// progressOfParent returns the refill progress of this destination on the group-wide gap from which g was inherited:
// whether a run may have sent a part of it (mayResume), and whether the storage has confirmed all of it (hasSentAll).
// Without it, the destination could be sent the same samples again under the new gap's ID.
func (s *storageFacts) progressOfParent(g *api.Gap) (mayResume, hasSentAll bool) {
	for _, parent := range s.listGaps().Gaps {
		if record := s.attempts[parent.ID]; g.IsInheritedFrom(&parent) {
			mayResume = mayResume || record.MayResume
			hasSentAll = hasSentAll || record.HasSentAll
		}
	}
	return mayResume, hasSentAll
}

// end returns the record updated with the outcome of a run. MayResume lets the next run finish sending a gap that
// already counts as refilled (isRefilled). If the gap does not count as refilled yet, the flag is cleared, and begin
// decides again at the next run.
func (s *storageFacts) end(g *api.Gap, record fsm.GapAttempts, attempt api.Attempt) fsm.GapAttempts {
	if isAttempt(attempt.Reason) {
		record.Count++
	}
	record.Reason = string(attempt.Reason)
	if attempt.Failure != "" {
		record.Reason += failureSeparator + attempt.Failure
	}
	record.HasSentAll = record.HasSentAll || attempt.HasSentAll
	record.MayResume = record.MayResume && s.isRefilled(g)
	record.Time = s.Now.UnixMilli()
	return record
}
