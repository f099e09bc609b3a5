package status

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/uptime"
)

// viewDocument is the part of the leader's api.Document that a follower uses.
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
	Silent        bool               `json:"silent,omitempty"`
	Report        *api.SiteReport    `json:"report,omitempty"`

	NewestSampleAt time.Time `json:"newest_sample_at,omitzero"` // is replicated, but decides whether a site is cut off
}

func observedPart(g *api.GroupStatus) observedGroup {
	return observedGroup{
		g.Tenant, g.Name, g.Current, g.Sources, g.MissedScrapes, g.LastMissedAt, g.Silent, g.Report, g.NewestSampleAt,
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

// Ingest and egress start from scratch with each leadership. What follows combines their status with what the cluster knew
// before: the replicated history, and the previous leader's view.

// deliveryStatus returns the state of delivery to each destination. Egress starts from scratch under each leader. So if
// an outage or another state began under an earlier leader, its start time is taken from the replicated history of
// outages, or from the last view.
func (r *Reporter) deliveryStatus() []egress.Status {
	list, view := r.deps.Egress.Status(), r.view.Load()
	for i := range list {
		if s := &list[i]; s.Configured {
			last := view.destinations[s.Name]
			continueOutage(s, r.deps.State.DeliveryHistory(s.Name), &last)
			continueState(s, &last)
		}
	}
	return list
}

// continueOutage keeps a destination in its outage if the replicated history shows that the outage is ongoing. A new
// leader has sent nothing yet, so its egress would report the destination as up, and would later date the outage from
// its own first failure. last is the destination in the previous view. It has the present cause, whereas the history
// records only the first one.
func continueOutage(s *egress.Status, history fsm.DeliveryHistory, last *api.DestinationStatus) {
	outage, isOpen := uptime.OpenOutage(history)
	if !isOpen {
		return
	}
	from := time.UnixMilli(outage.From)
	known := last
	if !egress.IsFailure(last.State) { // all nodes have restarted
		known = &api.DestinationStatus{State: egress.Retrying, Error: outage.Cause, Since: from}
		if egress.RefusalStatus(outage.Cause) != "" {
			known.State = egress.Blocked
		}
	}
	hasOutcome := s.Leading && !s.IsUntried
	if s.State == egress.Up && !hasOutcome && s.Oldest > 0 {
		s.State, s.Error, s.Since = known.State, known.Error, cmp.Or(known.Since, from)
	}
	if !egress.IsFailure(s.State) {
		return
	}
	s.FailingSince = from
	if isSameCause(s, known) {
		s.Since = cmp.Or(known.Since, from)
	}
}

// isSameCause reports whether two failures have the same cause. A storage's refusal can be either retrying or blocked.
func isSameCause(s *egress.Status, last *api.DestinationStatus) bool {
	cause := func(state, err string) string { return cmp.Or(egress.RefusalStatus(err), state) }
	return s.Error == last.Error || cause(s.State, s.Error) == cause(last.State, last.Error)
}

// continueState keeps the start time of a destination's state of delivery, such as up or paused, if that state has not
// changed. A new leader would otherwise date every state from its own election. last is the destination in the previous
// view; it is empty after a restart of all nodes.
func continueState(s *egress.Status, last *api.DestinationStatus) {
	isSame := last.State == s.State && last.URL == s.URL && (!egress.IsFailure(s.State) || isSameCause(s, last))
	if isSame && !last.Since.IsZero() && (s.Since.IsZero() || last.Since.Before(s.Since)) {
		s.Since = last.Since
		return
	}
	// A pause survives a restart, but its start time does not.
	if s.State == egress.Paused && (last.State == "" || isSame && last.Since.IsZero()) {
		s.Since = time.Time{}
	}
}

// missedScrapes counts the scrapes of a group that no source had.
type missedScrapes struct {
	total uint64
	last  time.Time
	own   uint64 // the part of total that the present table of this node has counted
}

// with returns m plus the missed scrapes that this leader's table has counted since the last view. Each table counts
// from 0, whereas m.total continues across tables and leaders. So only the table's increase over m.own, its count at
// the last view, is added.
func (m missedScrapes) with(table *ingest.FillStatus) missedScrapes {
	if table.MissedScrapes < m.own { // it is a new table
		m.own = 0
	}
	m.total += table.MissedScrapes - m.own
	m.own = table.MissedScrapes
	if !table.LastMissed.IsZero() {
		m.last = table.LastMissed.UTC()
	}
	return m
}

// recordCounted records that the view's totals already include the missed scrapes in these tables. Otherwise the next
// status would add them a second time.
func (v *leaderView) recordCounted(tables []ingest.FillStatus) {
	for i := range tables {
		if m, isKnown := v.missed[tables[i].Group]; isKnown {
			m.own = tables[i].MissedScrapes
			v.missed[tables[i].Group] = m
		}
	}
}

// newestSampleOf returns the time of a source's newest sample. seen is that time according to this leader's ingest, in
// Unix milliseconds, and inherited is that time according to the previous leader. Until this leader has decoded a
// request of a standby, seen is only the standby's newest stored sample, which may be very old. In that case the later
// of the two times is used.
func newestSampleOf(group *fsm.Group, source string, seen int64, inherited time.Time) time.Time {
	newest, stored := timeOf(seen), group.FindSource(source)
	isDecoded := source == group.Current || stored == nil || seen > stored.Newest
	if !isDecoded && inherited.After(newest) {
		return inherited
	}
	return newest
}
