package autoverify

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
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

// Facts is the input of the scheduling rules at one point in time.
type Facts struct {
	Now          time.Time
	Started      time.Time // when this node started
	Config       *config.Config
	State        *fsm.FSM
	Destinations []api.DestinationStatus
	Sites        map[fsm.GroupID]bool // the groups that are remote sites

	TenantChangedAt proof.TenantChanges
}

// proofOf returns the proof of a destination's present tenant.
func (f *Facts) proofOf(name string) *proof.Proof {
	return proof.LoadSince(f.State, name, f.TenantChangedAt.Of(name))
}

// receivesSince returns when a destination began to write to its present tenant, or 0 if that is unknown.
func (f *Facts) receivesSince(name string) int64 {
	return max(f.addedAt(name), f.TenantChangedAt.Of(name))
}

// destination returns the status of a destination. It is empty if the cluster does not know the name.
func (f *Facts) destination(name string) *api.DestinationStatus {
	for i := range f.Destinations {
		if f.Destinations[i].Name == name {
			return &f.Destinations[i]
		}
	}
	return &api.DestinationStatus{}
}

// queryable returns the destinations that the cluster knows and that have a query URL, the default one first.
func (f *Facts) queryable() (names []string) {
	for _, name := range api.QueryableDestinations(f.Config) {
		if f.destination(name).Name != "" {
			names = append(names, name)
		}
	}
	return names
}

// retryAfter is the pause after a run that has failed.
const retryAfter = 10 * time.Minute

// isWithin reports whether at, a timestamp from the replicated state, is less than d away from now. It may be in the
// future, because the clock that wrote it may have been ahead.
func (f *Facts) isWithin(d time.Duration, at int64) bool {
	return f.Now.Sub(time.UnixMilli(at)).Abs() < d
}

// storageFacts extends Facts with the refill state of one destination.
type storageFacts struct {
	*Facts
	name string
	// since is the time from which gaps of a whole group apply to this destination. It is 0 for the destination that
	// was added first, so that every gap is attempted at some destination: lagging sources may have sent it samples
	// from before it was added.
	since    int64
	attempts map[uint64]fsm.GapAttempts // by the ID of their gap
}

// storage returns the facts for refills at one destination. Old records of attempts name no destination, and
// count for the default destination. A destination that was added after another one is not responsible
// for the gaps of groups from before that time.
func (f *Facts) storage(name string) *storageFacts {
	s, names := &storageFacts{Facts: f, name: name, attempts: map[uint64]fsm.GapAttempts{}}, f.queryable()
	if len(names) > 0 && names[0] == name {
		s.attempts = f.State.GapAttempts()
	}
	maps.Copy(s.attempts, f.State.DestinationAttempts(name))
	added := f.addedAt(name)
	if slices.ContainsFunc(names, func(other string) bool { return f.addedAt(other) < added }) {
		s.since = added
	}
	return s
}

// addedAt returns when a destination was added. It returns 0 if that is unknown, or if the time is in the future
// because a clock was ahead.
func (f *Facts) addedAt(name string) int64 {
	if d, _ := f.State.Destination(name); d.Added <= f.Now.UnixMilli() {
		return d.Added
	}
	return 0
}

const (
	// arrivalTime is how long samples may take from a scrape to the storage, in addition to batch_send_deadline.
	arrivalTime = 2 * time.Minute
)

// Every returns the time between the scheduled runs for a destination, or 0.
func (f *Facts) Every(destination string) time.Duration {
	if f.Config.VerifyOf(destination).QueryURL == "" {
		return 0
	}
	return time.Duration(f.Config.Verify.Every)
}

// mayVerify reports whether a scheduled run can start now. It needs a schedule, and waits while any
// refill is running. After a run that did not finish, it waits for retryAfter, or for verify.every if that is shorter.
func (f *Facts) mayVerify(name string) bool {
	if f.Every(name) == 0 {
		return false
	}
	if len(f.State.Leases()) > 0 { // it would find what that refill is about to send
		return false
	}
	last := f.State.Verification(name).Last
	return last.IsFinished() || !f.isWithin(min(f.Every(name), retryAfter)-checkEvery/2, last.Time)
}

// knownPeriod returns the period whose samples passed through this cluster and should be in the storage by now. It
// starts shortly after the cluster began to record gaps, and the destination to receive samples. It ends as long
// before now as samples may take to arrive, which includes the destination's batch_send_deadline.
func (f *Facts) knownPeriod(destination string) fsm.Period {
	_, recordedSince := f.State.Gaps()
	arrived := f.Now.Add(-arrivalTime - time.Duration(f.destination(destination).DeadlineSeconds)*time.Second)
	began := max(recordedSince, f.receivesSince(destination))
	return fsm.Period{From: began + arrivalTime.Milliseconds(), To: arrived.Truncate(time.Second).UnixMilli()}
}

// Verifications describes the destinations for which verify has run, or is scheduled. A scheduled verify is overdue if
// no run has made progress for twice its interval. Before the first run, that is measured from shortly after this
// node's start, or after the destination began to receive samples.
func (f *Facts) Verifications() (list []api.Verification) {
	for i := range f.Destinations {
		name := f.Destinations[i].Name
		v := f.proofOf(name)
		described := v.Describe()
		switch every := f.Every(name); {
		case every > 0:
			firstDue := max(f.Started.UnixMilli(), f.receivesSince(name)) + (2*arrivalTime + checkEvery).Milliseconds()
			described.EverySeconds = every.Seconds()
			described.IsOverdue = f.Now.Sub(time.UnixMilli(cmp.Or(v.CheckedAt, firstDue))) > 2*every
		case v.Last.Time == 0 && !described.HasFindings():
			continue
		}
		list = append(list, described)
	}
	return list
}
