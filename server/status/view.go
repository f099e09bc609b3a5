package status

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/problems"
)

// viewDocument is the part of the leader's api.Document that a follower uses. It has the same JSON names, because a
// leader of 1.11.0 responds with the whole document.
type viewDocument struct {
	Stale        bool                    `json:"stale"`
	Problems     []api.Problem           `json:"problems"`
	Groups       []observedGroup         `json:"groups"`
	Destinations []api.DestinationStatus `json:"destinations"`
}

// observedGroup is the part of an api.GroupStatus that is not in the replicated state.
type observedGroup struct {
	Tenant        string             `json:"tenant,omitempty"`
	Name          string             `json:"name"`
	Current       string             `json:"current"`
	Sources       []api.SourceStatus `json:"sources"`
	MissedScrapes uint64             `json:"missed_scrapes,omitzero"`
	LastMissedAt  time.Time          `json:"last_missed_at,omitzero"`
	Site          bool               `json:"site,omitempty"`
	Silent        bool               `json:"silent,omitempty"`
	Report        *api.SiteReport    `json:"report,omitempty"`

	NewestSampleAt time.Time `json:"newest_sample_at,omitzero"` // is replicated, but decides whether a site is cut off
}

func observedPart(g *api.GroupStatus) observedGroup {
	return observedGroup{
		g.Tenant, g.Name, g.Current, g.Sources, g.MissedScrapes, g.LastMissedAt, g.Site, g.Silent, g.Report, g.NewestSampleAt,
	}
}

// serveView responds with the leader's view. The groups are those of the Finder's last update.
func (r *Reporter) serveView(w http.ResponseWriter, request *http.Request) {
	leadership := r.deps.Node.Leadership()
	view := viewDocument{Problems: r.problems.Shown(), Groups: r.view.Load().observed, Destinations: r.destinationStatus()}
	view.Stale = isStale(request.Context(), leadership)
	_ = json.NewEncoder(w).Encode(view) // it fails only if the follower is gone
}

// leaderInterval is how often a follower asks the leader for its view, if there are few groups.
const leaderInterval = 2 * time.Second

// FollowLeader copies the leader's view while another node leads. After the start of this node, it also copies the
// leader's history once.
func (r *Reporter) FollowLeader(ctx context.Context) error {
	hasPast := false
	for range periodic.PacedTicks(ctx, r.paced(leaderInterval)) {
		var document viewDocument
		if r.askLeader(ctx, LocalPath+"?view", &document) != nil || document.Stale {
			continue
		}
		r.view.Store(newView(document.Groups, document.Destinations, document.Problems))
		var p problems.Past
		if !hasPast && r.askLeader(ctx, HistoryPath, &p) == nil {
			r.history.AddOlderHistory(p)
			hasPast = true
		}
	}
	return nil
}

const (
	groupsPerInterval = 50
	intervalsMax      = 3
	// Each silent group lengthens the interval by silentPause, because it costs time and rarely changes.
	silentPause, silentPauseMax = 6 * time.Millisecond, 6 * time.Second
)

// paced returns the interval of work that visits every group. With many groups, it is a few times the usual one.
func (r *Reporter) paced(usual time.Duration) func() time.Duration {
	return func() time.Duration {
		groups := r.view.Load().observed
		forSilent := min(time.Duration(countSilent(groups, r.deps.Now()))*silentPause, silentPauseMax)
		return usual*time.Duration(min(1+len(groups)/groupsPerInterval, intervalsMax)) + forSilent.Truncate(time.Second)
	}
}

// countSilent returns the number of groups in which no source is sending.
func countSilent(groups []observedGroup, now time.Time) (silent int) {
	for i := range groups {
		if !slices.ContainsFunc(groups[i].Sources, func(s api.SourceStatus) bool { return !s.IsSilent(now) }) {
			silent++
		}
	}
	return silent
}

// leaderView holds the facts about sources and destinations that are not in the replicated state, and that only the
// leader knows.
type leaderView struct {
	problems     []api.Problem // the leader's list of problems; nil if this node itself has made the view, as the leader
	observed     []observedGroup
	sources      map[sourceID]api.SourceStatus
	destinations map[string]api.DestinationStatus
	missed       map[fsm.GroupID]missedScrapes
	groups       map[fsm.GroupID]observedGroup
}

type sourceID struct {
	group fsm.GroupID
	name  string
}

// newView builds a view from the parts of a viewDocument. problems is nil on the leader, which keeps its own list.
func newView(groups []observedGroup, destinations []api.DestinationStatus, problems []api.Problem) leaderView {
	v := leaderView{
		problems: problems, observed: groups, sources: make(map[sourceID]api.SourceStatus, 2*len(groups)),
		destinations: map[string]api.DestinationStatus{}, missed: map[fsm.GroupID]missedScrapes{},
		groups: make(map[fsm.GroupID]observedGroup, len(groups)),
	}
	for _, g := range groups {
		id := fsm.GroupID{Tenant: g.Tenant, Name: g.Name}
		v.groups[id] = g
		if g.MissedScrapes > 0 {
			v.missed[id] = missedScrapes{total: g.MissedScrapes, last: g.LastMissedAt}
		}
		for i := range g.Sources {
			v.addServer(id, &g.Sources[i])
		}
	}
	for _, d := range destinations {
		v.destinations[d.Name] = d
	}
	return v
}
