package server

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
)

// Queries go to the current source. While it is silent, they go to the heaviest standby, and always to the same one.
func TestQueriesGoToOneSource(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	heard := func(name, state string, weight uint64, second int) SourceStatus {
		at := noon.Add(time.Duration(second) * time.Second)
		return SourceStatus{Name: name, State: state, Weight: weight, LastRequestAt: at, IntervalSeconds: 45}
	}
	a := heard("a", "current", 0, 0)
	for _, test := range []struct {
		name    string
		sources []SourceStatus
		want    string
	}{
		{"nothing is known", nil, "a"},
		{"alone", []SourceStatus{a}, "a"},
		{"two intervals are no silence yet", []SourceStatus{a, heard("b", "standby", 9, 89)}, "a"},
		{"a silence", []SourceStatus{a, heard("b", "standby", 0, 90)}, "b"},
		{"the standby is silent too", []SourceStatus{a, heard("b", "silent", 0, 90)}, "a"},
		{"weight first",
			[]SourceStatus{a, heard("b", "standby", 1, 200), heard("c", "standby", 2, 100), heard("d", "standby", 0, 300)}, "c"},
		{"then the name, and not the latest", []SourceStatus{a, heard("b", "standby", 1, 100), heard("c", "standby", 1, 200)}, "b"},
		{"a new leader has not heard the current source",
			[]SourceStatus{{Name: "a", State: "current"}, heard("b", "standby", 0, 100)}, "a"},
	} {
		if got := chooseForQueries("a", test.sources); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}

// A new leader has not heard every source yet. For such a source it shows the weight that an operator has set, and not an older one from
// the last leader.
func TestAdminWeightIsNewerThanTheLeadersView(t *testing.T) {
	r := reporter{core: &core{ingest: new(ingest.Handler)}} // it has heard no source
	weight, id := uint64(8), fsm.GroupID{Name: "prod"}
	r.view.Store(newView([]GroupStatus{{Name: "prod", Sources: []SourceStatus{{Name: "b", State: "standby"}}}}, nil, nil))
	sources := r.sourceStatus(fsm.Group{ID: id, Sources: []fsm.Source{{Name: "b", AdminWeight: &weight}}})
	if len(sources) != 1 || sources[0].Weight != weight || sources[0].State != "standby" {
		t.Errorf("%+v, want a standby of weight %d", sources, weight)
	}
}
