package problems

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestSamplesTooOldWithAHold(t *testing.T) {
	for _, test := range []struct {
		name         string
		held, unheld uint64
		effect       string
		says         []string
	}{
		{"held", 1234, 0, api.DataAtRisk, []string{
			"can be sent again", "1,234 samples until 2030-01-02 03:04 UTC", "out_of_order_time_window to 5h",
			"`highlander destination replay lts`",
		}},
		{"held, and some lost", 1234, 7, api.DataLost, []string{"some are lost", "7 samples", "pause lts", "replay lts"}},
		{"lost", 0, 7, api.DataLost, []string{"they are lost", "7 samples", "pause lts"}},
		{"replayed", 0, 0, "", nil},
	} {
		l := healthy()
		d := fsm.Destination{Name: "lts", Dropped: map[string]uint64{egress.DroppedTooOld: 1241}, Unheld: test.unheld}
		l.Drops = DropCounts{}.Update([]fsm.Destination{d}, l.Now)
		if test.held > 0 {
			l.Deliveries = map[string]api.DestinationStatus{"lts": {Held: &api.HeldSamples{
				Samples: test.held, Until: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC), OldestAt: l.Now.Add(-190 * time.Minute),
			}}}
		}
		var found api.Problem
		findSamplesTooOld(l, func(p api.Problem) { found = p })
		expect.Equal(t, test.name+": effect", found.Effect, test.effect)
		expect.Equal(t, test.name+": found", found.Text != "", test.says != nil)
		for _, words := range test.says {
			if all := found.Text + found.Detail + found.Action; !strings.Contains(all, words) {
				t.Errorf("%s: %q is not in %q", test.name, words, all)
			}
		}
	}
}

func TestNewSamplesWaitBehindRefusedOnes(t *testing.T) {
	l := healthy()
	l.Deliveries = map[string]api.DestinationStatus{"lts": {Held: &api.HeldSamples{Samples: 1}}}
	says := func(find func(*Observation, func(api.Problem)), words string) (isFound bool) {
		find(l, func(p api.Problem) { isFound = strings.Contains(p.Detail+p.Action, words) })
		return isFound
	}
	d := &l.Destinations[0]
	d.Refused = []egress.RefusedJob{{Job: "node", Series: 60, Answer: "stale data"}}
	for _, backlog := range []time.Duration{0, 24 * time.Hour} {
		d.Oldest = backlog
		d.IsBacklogTooOld = backlog > 0
		d.IsHeldUp = backlog > 0
		expect.Equal(t, "a known error", says(findSamplesTooOld, "New samples are waiting"), backlog > 0)
		expect.Equal(t, "an unknown error", says(findSeriesRefused, "sample_age_limit"), backlog > 0)
	}
	d.IsHeldUp = false
	expect.Equal(t, "one bad series in a backlog", says(findSeriesRefused, "sample_age_limit"), false)
}
