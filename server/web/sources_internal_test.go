package web

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
)

// Queries go to the current source. While it is silent, they go to the heaviest standby, and always to the same one.
func TestQueriesGoToOneSource(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	heard := func(name, state string, weight uint64, second int) api.SourceStatus {
		at := noon.Add(time.Duration(second) * time.Second)
		return api.SourceStatus{Name: name, State: state, Weight: weight, LastRequestAt: at, IntervalSeconds: 45}
	}
	a := heard("a", "current", 0, 0)
	for _, test := range []struct {
		name    string
		sources []api.SourceStatus
		want    string
	}{
		{"nothing is known", nil, "a"},
		{"alone", []api.SourceStatus{a}, "a"},
		{"two intervals are no silence yet", []api.SourceStatus{a, heard("b", "standby", 9, 89)}, "a"},
		{"a silence", []api.SourceStatus{a, heard("b", "standby", 0, 90)}, "b"},
		{"the standby is silent too", []api.SourceStatus{a, heard("b", "silent", 0, 90)}, "a"},
		{"weight first",
			[]api.SourceStatus{a, heard("b", "standby", 1, 200), heard("c", "standby", 2, 100), heard("d", "standby", 0, 300)}, "c"},
		{"then the name, and not the latest", []api.SourceStatus{a, heard("b", "standby", 1, 100), heard("c", "standby", 1, 200)}, "b"},
		{"a new leader has not heard the current source",
			[]api.SourceStatus{{Name: "a", State: "current"}, heard("b", "standby", 0, 100)}, "a"},
	} {
		if got := chooseForQueries("a", test.sources); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
	}
}
