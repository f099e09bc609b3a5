package status

import (
	"net/http"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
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
