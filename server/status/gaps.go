package status

import (
	"net/http"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/autoverify"
)

// ServeGaps responds with the list of gaps, as this node's state has it.
func (r *Reporter) ServeGaps(w http.ResponseWriter, _ *http.Request) {
	if r.deps.State.FeatureLevel() < fsm.BaseLevel && r.deps.Node.Ready() != nil { // it may not have read its log yet
		api.Respond(w, http.StatusServiceUnavailable, map[string]string{"error": api.ErrNoLeader.Error()})
		return
	}
	api.Respond(w, http.StatusOK, r.Unattended().Gaps())
}

// summarizeGaps returns the summary of the gaps for the status document. It ignores ongoing silences that are still too
// short to report.
func (r *Reporter) summarizeGaps() *api.GapSummary {
	records, since := api.ShownGaps(r.deps.State, r.deps.Now())
	return api.SummarizeGaps(records, since, r.deps.Now())
}

// sendGaps sends the numbers of gaps by state, of those that automatic refill has given up, and of those that are a
// problem, by group, destination and cause.
func (m scrape) sendGaps(list api.GapList, now time.Time) {
	type class struct{ tenant, group, destination, cause string }
	states := map[string]int{api.GapOpen: 0, api.GapClosed: 0, api.GapAcknowledged: 0}
	problems := map[class]int{{}: 0} // so that the metric exists without a gap
	givenUp := 0.0
	for i := range list.Gaps {
		g := &list.Gaps[i]
		states[g.State]++
		givenUp += oneIf(g.IsGivenUp())
		if g.IsProblem(now) {
			problems[class{g.Tenant, g.Group, g.Destination, g.Cause}]++
		}
	}
	m.gauge("gaps_given_up", "Open gaps that the cluster has stopped trying to refill.", givenUp)
	for state, n := range states {
		m.withLabel("state", state).gauge("gaps", "Gaps that highlander gap list shows, by state.", float64(n))
	}
	for c, n := range problems {
		m.withLabel("tenant", c.tenant).withLabel("group", c.group).withLabel("destination", c.destination).withLabel("cause", c.cause).
			gauge("gap_problems", "Open gaps of the last day that arose because highlander was unavailable, rejected writes or dropped samples.", float64(n))
	}
}

// addGapsToSwitchovers adds the gap that adjoins each switchover, as long as samples of it are missing.
func addGapsToSwitchovers(groups []api.GroupStatus, gaps []fsm.GapRecord) {
	byGroup := map[fsm.GroupID][]*fsm.GapRecord{}
	for i := range gaps {
		if gap := &gaps[i]; gap.To != 0 && gap.Group != nil && gap.Destination == "" {
			byGroup[*gap.Group] = append(byGroup[*gap.Group], gap)
		}
	}
	for i := range groups {
		for _, gap := range byGroup[groups[i].ID()] {
			for k := range groups[i].Switchovers {
				addGap(&groups[i].Switchovers[k], gap)
			}
		}
	}
}

// addGap attaches a gap to a switchover if the two adjoin, so that the status shows what was lost at that switchover.
// They adjoin if the gap begins before the switchover, and reaches to about where the old source's samples end
// (BoundaryAt). Of several gaps, the one with the longest missing period is kept. The choice of a group's first source
// (From is empty) gets no gap.
func addGap(s *api.Switchover, gap *fsm.GapRecord) {
	// After an outage, the old source may send a few more scrapes before it is replaced.
	from := s.BoundaryAt.UnixMilli() - fsm.GapThreshold(gap.Interval)
	if s.From == "" || gap.From > s.At.UnixMilli() || gap.To < from {
		return
	}
	missing := gap.Missing
	if gap.ID == 0 { // it is provisional, and is listed after about a minute unless the samples still arrive
		missing = []fsm.Period{gap.Period}
	}
	for _, period := range missing {
		if seconds := (time.Duration(period.To-period.From) * time.Millisecond).Seconds(); seconds > s.MissingSeconds {
			s.GapID = gap.ID
			s.MissingSeconds = seconds
		}
	}
}

// Unattended returns the facts that automatic verify and refill runs are based on.
func (r *Reporter) Unattended() *autoverify.Facts { return r.unattendedWith(r.destinationStatus()) }

// unattendedWith returns the facts that automatic verify and refill runs are based on. It takes the status of the
// destinations from the caller, because computing that reads the log.
func (r *Reporter) unattendedWith(destinations []api.DestinationStatus) *autoverify.Facts {
	return &autoverify.Facts{
		Now: r.deps.Now(), Started: r.started, Config: r.deps.Config(), State: r.deps.State, Destinations: destinations,
		Sites: r.knownSites(), TenantChangedAt: r.deps.TenantChangedAt,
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
