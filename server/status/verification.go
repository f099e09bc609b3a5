package status

import (
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/server/autoverify"
)

// Unattended returns the facts that automatic verify and refill runs are based on.
func (r *Reporter) Unattended() *autoverify.Facts { return r.unattendedWith(r.destinationStatus()) }

// unattendedWith returns the facts that automatic verify and refill runs are based on. It takes the status of the
// destinations from the caller, because computing that reads the log.
func (r *Reporter) unattendedWith(destinations []api.DestinationStatus) *autoverify.Facts {
	return &autoverify.Facts{
		Now: r.deps.Now(), Started: r.started, Config: r.deps.Config(), State: r.deps.State, Destinations: destinations,
		Sites: r.sites.Load(), TenantChangedAt: r.TenantChangedAt,
	}
}

// sendVerifications sends the metrics of verify and automatic refill. Every destination gets them, with zeros if
// neither has run.
func (m scrape) sendVerifications(f *autoverify.Facts) {
	byName := map[string]api.Verification{}
	for _, v := range f.Verifications() {
		byName[v.Destination] = v
	}
	givenUp := map[string]float64{}
	for _, g := range f.Gaps().Gaps {
		for _, refill := range g.Refills {
			givenUp[refill.Destination] += oneIf(refill.IsGivenUp)
		}
	}
	seconds := func(t time.Time) float64 { return float64(max(t.Unix(), 0)) }
	for i := range f.Destinations {
		name := f.Destinations[i].Name
		v, of := byName[name], m.withLabel("destination", name)
		of.gauge("refills_given_up", "Open gaps that the cluster has stopped trying to refill at the destination.", givenUp[name])
		of.gauge("verify_findings", "Whether verify has open findings.", oneIf(v.HasFindings()))
		of.gauge("verify_last_run_timestamp_seconds", "When the last run of verify ended, with any result; 0 if none has.", seconds(v.LastAt))
		of.gauge("verify_overdue", "Whether no verify run has finished in twice the verify.every interval.", oneIf(v.IsOverdue))
		of.gauge("verify_proven_timestamp_seconds", "The end of the verified time range; 0 if there is none.", seconds(v.Proven.To))
	}
}
