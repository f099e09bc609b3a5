package fsm_test

import (
	"testing"

	"github.com/highlander-io/highlander/fsm"
)

func TestFailoverPrefersStandbyWithAllTargets(t *testing.T) {
	lacksTargets := func(a *fsm.Arrival) { a.LacksTargets = true }
	runScripts(t, []script{
		{
			name: "over one with newer samples", group: inGroup(100), now: 120, want: "c silence",
			arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(120, lacksTargets), "c": arrivalAt(119)},
		},
		{
			name: "but takes the only one", group: inGroup(100), now: 120, want: "b silence",
			arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(120, lacksTargets)},
		},
	})
}
