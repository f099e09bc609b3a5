package autoverify

import (
	"cmp"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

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
