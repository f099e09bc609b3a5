package problems

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/test/expect"
)

// change makes something go wrong at d, which is destination i of l.
type change func(l *Observation, d *egress.Status, i int)

// mergedAtTwoDestinations returns what the status shows after a change at two destinations of one storage.
func mergedAtTwoDestinations(t *testing.T, apply change) []api.Problem {
	t.Helper()
	l, doc := healthy(), api.Document{}
	l.Destinations, l.Deliveries, l.Drops = make([]egress.Status, 2), map[string]api.DestinationStatus{}, DropCounts{}
	for i, name := range []string{"shop", "search"} {
		l.Destinations[i] = egress.Status{Name: name, URL: "http://lts/of-" + name, Configured: true, State: egress.Up}
		l.Registered[name] = fsm.Destination{Name: name}
		doc.Destinations = append(doc.Destinations, api.DestinationStatus{Name: name, URL: l.Destinations[i].URL})
		apply(l, &l.Destinations[i], i)
	}
	doc.Problems = l.FindAsLeader(l.FindOwn())
	expect.Equal(t, fmt.Sprintf("the number of %+v", doc.Problems), len(doc.Problems), 2)
	return doc.MergedProblems()
}

func dropped(reasons ...string) change {
	return func(l *Observation, d *egress.Status, i int) {
		l.Drops[dropID{d.Name, reasons[i]}] = dropCount{samples: uint64(1 + i), since: began, last: l.Now}
	}
}

func held(ages ...time.Duration) change {
	return func(l *Observation, d *egress.Status, i int) {
		l.Deliveries[d.Name] = api.DestinationStatus{Held: &api.HeldSamples{OldestAt: l.Now.Add(-ages[i])}}
	}
}

func withGap(causes ...string) change {
	return func(l *Observation, d *egress.Status, i int) {
		l.Gaps.Gaps = append(l.Gaps.Gaps, api.Gap{
			ID: uint64(499 + i), Destination: d.Name, From: began, To: l.Now, FoundAt: l.Now, Cause: causes[i], State: api.GapOpen,
		})
	}
}

func TestOneCauseAtTwoDestinationsIsMerged(t *testing.T) {
	for name, apply := range map[string]change{
		"down": func(_ *Observation, d *egress.Status, i int) {
			d.State, d.Error = egress.Retrying, fmt.Sprintf("Post %q for %s: read tcp 10.0.0.1:%d: reset", d.URL, d.Name, 40000+i)
		},
		"paused": func(_ *Observation, d *egress.Status, _ int) { d.State, d.Oldest = egress.Paused, time.Hour },
		"slow": func(l *Observation, d *egress.Status, _ int) {
			points := []Point{{At: l.Now.Add(-behindAfter)}}
			d.Oldest, l.Past.Backlogs = time.Hour, map[string][]Point{"shop": points, "search": points}
		},
		"at the limit": func(l *Observation, d *egress.Status, _ int) {
			l.OversizedBacklogs = append(l.OversizedBacklogs, admission.BacklogExcess{Destination: d.Name})
		},
		"file": func(l *Observation, d *egress.Status, _ int) {
			l.UnreadableFiles = map[string]string{"shop": "open /shop/key: denied", "search": "open /search/key: denied"}
		},
		"test write": func(l *Observation, d *egress.Status, _ int) {
			l.AccessFaults = append(l.AccessFaults, failover.Fault{Node: "n2", Destination: d.Name, Error: d.URL + ": 401"})
		},
		"overdue": func(l *Observation, d *egress.Status, _ int) {
			l.Verifications = append(l.Verifications, api.Verification{Destination: d.Name, IsOverdue: true})
		},
		"regrouping": func(_ *Observation, d *egress.Status, _ int) { d.RegroupLimit, d.Deadline = 1000, time.Minute },
		"stream":     func(_ *Observation, d *egress.Status, _ int) { d.StreamDedupFlag = "-streamAggr.dedupInterval" },
		"tenant":     func(_ *Observation, d *egress.Status, _ int) { d.OverriddenTenant = "AccountID: " + d.Name },
		"window":     func(_ *Observation, d *egress.Status, _ int) { d.WindowRefusal = "too old for " + d.Name },
		"gap":        withGap("full", "full"),
		"dropped":    dropped("duplicate", "duplicate"),
		"lost":       dropped(unheld, unheld),
		"held":       held(time.Minute, 2*time.Minute),
	} {
		t.Run(name, func(t *testing.T) {
			merged := mergedAtTwoDestinations(t, apply)
			expect.Equal(t, "problems", len(merged), 1)
			p := merged[0]
			expect.Equal(t, p.Text, strings.Contains(p.Text, "lts (2 destinations)"), true)
			namesOne := strings.Contains(p.Action, "shop") || strings.Contains(p.Action, "search")
			isRepeated := strings.HasPrefix(p.Action, "For each destination") || strings.HasPrefix(p.Action, "Each gap")
			expect.Equal(t, "for each destination: "+p.Action, isRepeated, namesOne)
		})
	}
}

func TestDifferentCausesStaySeparate(t *testing.T) {
	for name, apply := range map[string]change{
		"status": func(_ *Observation, d *egress.Status, i int) {
			d.State, d.Error = egress.Blocked, fmt.Sprint("status ", 401+2*i)
		},
		"gap":               withGap("full", fsm.DroppedTooOld),
		"dropped":           dropped("duplicate", egress.DroppedInvalid),
		"the window to set": held(time.Minute, 9*time.Hour),
	} {
		expect.Equal(t, name, len(mergedAtTwoDestinations(t, apply)), 2)
	}
}

func TestLogsAreMergedByTheirCause(t *testing.T) {
	short := func(node, cause, text string) api.Problem {
		return api.Problem{Kind: api.KindDiskShort, Subject: node, Cause: cause, Text: text}
	}
	merged := mergeDiskShort([]api.Problem{
		short("n1", causeLog, "one wording"), short("n2", causeLog, "another"), short("n3", "", diskShortText("", "n3")),
	})
	expect.Equal(t, "problems", len(merged), 2)
	expect.Equal(t, "text", merged[0].Text, diskShortText("", "n1", "n2"))
}
