package unattended

import (
	"cmp"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// arrivalTime is how long samples may take from a scrape to the storage, beside batch_send_deadline.
	arrivalTime = 2 * time.Minute
	// findingsShownFor ends the findings of a person's run if no other run follows.
	findingsShownFor = 48 * time.Hour
)

// duePeriod returns the period that verify is to check now, if any.
func (f *Facts) duePeriod() (p api.Period, isDue bool) {
	d, every := f.destination(), time.Duration(f.Config.Verify.Every)
	if every == 0 || d.Name == "" || f.State.FeatureLevel() < fsm.Level7 {
		return p, false
	}
	if len(f.State.Leases()) > 0 { // it would find what that refill is about to send
		return p, false
	}
	v := f.State.Verification(d.Name)
	if !v.Last.IsFinished() && f.isWithin(min(every, retryAfter)-lookEvery/2, v.Last.Time) {
		return p, false
	}
	p = api.Period{From: time.UnixMilli(v.CheckedTo), To: f.Now.Add(-arrivalTime - time.Duration(d.DeadlineSeconds)*time.Second)}
	switch {
	case v.CheckedTo == 0, p.From.After(f.Now.Add(fsm.FutureMax)):
		// What the servers have from before the cluster is not its loss.
		_, recordedSince := f.State.Gaps()
		p.From = later(p.To.Add(-every), time.UnixMilli(recordedSince).Add(arrivalTime))
		return p, p.To.Sub(p.From) >= time.Minute
	case v.IsRefilled:
		// From the beginning of the run that had the findings, so that the proof has no break.
		from := min(v.Findings.From, v.CheckedTo)
		if v.Proven.To < from && from-v.Proven.To <= 2*every.Milliseconds() {
			from = v.Proven.To
		}
		p.From = time.UnixMilli(from)
	case p.To.Sub(p.From) < every-lookEvery/2:
		return p, false
	}
	p.From = later(p.From, p.To.Add(-max(fsm.VerifyReach, 2*every)))
	return p, p.From.Before(p.To)
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// Verifications describes the destinations for which verify has run, or is scheduled.
func (f *Facts) Verifications() (list []api.Verification) {
	every := time.Duration(f.Config.Verify.Every)
	for i := range f.Destinations {
		name := f.Destinations[i].Name
		v := f.State.Verification(name)
		described := api.NewVerification(name, &v)
		switch {
		case every > 0 && name == f.destination().Name:
			firstDue := f.Started.Add(2*arrivalTime + lookEvery).UnixMilli()
			described.EverySeconds = every.Seconds()
			described.IsOverdue = f.Now.Sub(time.UnixMilli(cmp.Or(v.CheckedAt, firstDue))) > 2*every
		case v.Last.Time == 0:
			continue
		case !f.isWithin(findingsShownFor, v.FoundAt):
			described.Findings = api.Period{}
		}
		list = append(list, described)
	}
	return list
}
