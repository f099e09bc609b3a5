package status

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/test/expect"
)

// A new leader has not heard every source yet. For such a source it shows the weight that an operator has set, and not an older one from
// the last leader.
func TestAdminWeightIsNewerThanTheLeadersView(t *testing.T) {
	r := Reporter{deps: Deps{Ingest: new(ingest.Handler), Now: time.Now}} // it has heard no source
	weight, id := uint64(8), fsm.GroupID{Name: "prod"}
	r.view.Store(newView([]observedGroup{{Name: "prod", Sources: []api.SourceStatus{{Name: "b", State: "standby"}}}}, nil, nil))
	sources := r.SourceStatus(fsm.Group{ID: id, Sources: []fsm.Source{{Name: "b", AdminWeight: &weight}}})
	if len(sources) != 1 || sources[0].Weight != weight || sources[0].State != "standby" {
		t.Errorf("%+v, want a standby of weight %d", sources, weight)
	}
}

func TestMissedScrapesAddUpAcrossLeaders(t *testing.T) {
	r := Reporter{deps: Deps{State: fsm.New(fsm.Options{}), Ingest: new(ingest.Handler), Now: time.Now}}
	id := fsm.GroupID{Name: "prod"}
	r.view.Store(newView([]observedGroup{{Name: "prod", MissedScrapes: 40}}, nil, nil))
	for _, step := range []struct{ ofTable, want uint64 }{{0, 40}, {3, 43}, {3, 43}, {5, 45}, {1, 46}} { // the last table is new
		tables := []ingest.FillStatus{{Group: id, MissedScrapes: step.ofTable}}
		groups := r.groupStatus([]fsm.Group{{ID: id, Current: "a"}}, tables)
		expect.Equal(t, "missed scrapes", groups[0].MissedScrapes, step.want)
		view := newView([]observedGroup{observedPart(&groups[0])}, nil, nil)
		view.recordCounted(tables)
		r.view.Store(view)
	}
}

func TestPauseDoesNotDateFromARestart(t *testing.T) {
	now := time.Now()
	for _, tt := range []struct {
		name string
		last api.DestinationStatus
		want time.Time
	}{
		{"just paused", api.DestinationStatus{State: egress.Up, Since: now.Add(-time.Hour)}, now},
		{"paused under the last leader", api.DestinationStatus{State: egress.Paused, Since: now.Add(-time.Hour)}, now.Add(-time.Hour)},
		{"all nodes have restarted", api.DestinationStatus{}, time.Time{}},
		{"a second later", api.DestinationStatus{State: egress.Paused}, time.Time{}},
	} {
		s := egress.Status{State: egress.Paused, Since: now}
		continueState(&s, &tt.last)
		expect.Equal(t, tt.name, s.Since, tt.want)
	}
}

func TestNewLeaderDatesAFailureFromItsCause(t *testing.T) {
	from, changed, now := time.UnixMilli(1000), time.UnixMilli(60_000), time.UnixMilli(90_000)
	const timeout, denied = "no response", "HTTP 401: who are you"
	untried := egress.Status{State: egress.Up, IsUntried: true}
	down := egress.Status{State: egress.Retrying, Error: "HTTP 502 Bad Gateway"}
	blocked := egress.Status{State: egress.Blocked, Error: denied}
	wasBlocked := api.DestinationStatus{State: egress.Blocked, Error: denied, Since: changed}
	for name, tt := range map[string]struct {
		first     string // the outage's first error
		last      api.DestinationStatus
		own       egress.Status
		wantError string
		want      time.Time
	}{
		"elected, and untried":         {timeout, wasBlocked, untried, denied, changed},
		"elected, same cause":          {timeout, wasBlocked, blocked, denied, changed},
		"elected, another cause":       {timeout, wasBlocked, down, down.Error, now},
		"elected, another status":      {timeout, wasBlocked, egress.Status{State: egress.Blocked, Error: "HTTP 404: no"}, "HTTP 404: no", now},
		"restarted, and untried":       {denied, api.DestinationStatus{}, untried, denied, from},
		"restarted, still down":        {timeout, api.DestinationStatus{}, down, down.Error, from},
		"restarted, still blocked":     {denied, api.DestinationStatus{}, blocked, denied, from},
		"restarted with a wrong login": {timeout, api.DestinationStatus{}, blocked, denied, now},
	} {
		s := tt.own
		s.Leading, s.Oldest, s.Since = true, time.Minute, now
		continueOutage(&s, fsm.DeliveryHistory{Outages: []fsm.Outage{{From: from.UnixMilli(), Cause: tt.first}}}, &tt.last)
		continueState(&s, &tt.last)
		expect.Equal(t, name+": error", s.Error, tt.wantError)
		expect.Equal(t, name+": since", s.Since, tt.want)
		expect.Equal(t, name+": failing since", s.FailingSince, from)
	}
}

func TestNewLeaderDoesNotDateAStandbyBackToWhenItWasCurrent(t *testing.T) {
	group := &fsm.Group{Current: "a", Sources: []fsm.Source{{Name: "a", Newest: 590_000}, {Name: "b", Newest: 1000}}}
	for name, tt := range map[string]struct {
		source     string
		seen, want int64
	}{
		"not decoded yet":                 {"b", 1000, 600_000},
		"decoded, with a corrected clock": {"b", 500_000, 500_000},
		"the current source":              {"a", 590_000, 590_000},
	} {
		expect.Equal(t, name, newestSampleOf(group, tt.source, tt.seen, timeOf(600_000)).UnixMilli(), tt.want)
	}
}

// 10,000 groups with 64 switchovers each would take 200 MB, and clients read at most 64 MiB.
func TestStatusOfManyAgedGroupsFitsIntoAResponse(t *testing.T) {
	expect.Slow(t)
	r := Reporter{deps: Deps{State: fsm.New(fsm.Options{}), Ingest: new(ingest.Handler), Now: time.Now}}
	history := make([]fsm.PastSwitchover, fsm.HistoryMax)
	for i := range history {
		history[i] = fsm.PastSwitchover{At: 1e12, Epoch: uint64(i + 1), From: "prometheus-0", To: "prometheus-1", Boundary: 1e12}
	}
	for count, want := range map[int]int{700: fsm.HistoryMax, 10_000: 5} {
		groups := make([]fsm.Group, count)
		for i := range groups {
			groups[i] = fsm.Group{ID: fsm.GroupID{Name: fmt.Sprint("site-", i)}, Current: "prometheus-1", History: history}
			groups[i].Sources = []fsm.Source{{Name: "prometheus-0"}, {Name: "prometheus-1"}}
		}
		document, response := api.Document{Groups: r.groupStatus(groups, nil)}, httptest.NewRecorder()
		api.Respond(response, http.StatusOK, document)
		shown := document.Groups[0].Switchovers
		expect.Equal(t, "switchovers of a group", len(shown), want)
		expect.Equal(t, "epoch of the last one", shown[len(shown)-1].Epoch, fsm.HistoryMax)
		expect.Equal(t, "whether the response is below 48 MiB", response.Body.Len() < 48<<20, true)
	}
}
