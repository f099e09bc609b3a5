package problems

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/test/expect"
)

// watchedDestination is the destination of a healthy cluster, with the leader's list of problems.
type watchedDestination struct {
	*loggedList
	l *Observation
}

func newWatchedDestination() *watchedDestination {
	return &watchedDestination{loggedList: newLoggedList(), l: healthy()}
}

// stay keeps the destination in a state for some seconds, and returns when that began.
func (w *watchedDestination) stay(seconds int, state, why string) time.Time {
	from := w.l.Now
	d := &w.l.Destinations[0]
	if !egress.IsFailure(d.State) {
		d.FailingSince = from
	}
	d.State, d.Error, d.Since = state, why, from
	for range seconds {
		w.l.Now = w.l.Now.Add(time.Second)
		w.Update(w.l.findProblems([]kind{
			{"destination_blocked", findDestinationBlocked}, {"destination_down", findDestinationDown},
			{api.KindDestinationBehind, findDestinationBehind},
		}), w.l.Now, false)
		w.write(w.l.Now, func(api.Problem) bool { return true })
	}
	return from
}

func TestOutageIsDatedByCauseAndEndsOnce(t *testing.T) {
	w := newWatchedDestination()
	from := w.stay(60, egress.Retrying, "no response")
	for _, why := range []string{"connection refused", "HTTP 502 Bad Gateway", "HTTP 429: slow down", "no response"} {
		w.stay(60, egress.Retrying, why)
		w.since(t, from)
	}
	w.logged(t, "no response")
	w.since(t, w.stay(35, egress.Blocked, "HTTP 404 Not Found"))
	w.since(t, w.stay(25, egress.Blocked, "HTTP 401 Unauthorized"))
	expect.Equal(t, "detail", w.Shown()[0].Detail,
		"Delivery has been failing for 6m in total. 0 samples are waiting: 0B of 0B.")
	w.logged(t, "HTTP 404", "HTTP 401")
	w.stay(20, egress.Up, "")
	w.logged(t, "lts accepts samples again after 6m0s")
}

// One backend of a load balancer is down, and the other lacks the password.
func TestAlternatingCausesDoNotHideAnOutage(t *testing.T) {
	w := newWatchedDestination()
	w.stay(1, egress.Retrying, "HTTP 502 Bad Gateway")
	w.stay(1, egress.Blocked, "HTTP 401 Unauthorized")
	for range 60 {
		w.stay(1, egress.Retrying, "HTTP 502 Bad Gateway")
		w.since(t, after(3602))
		w.stay(1, egress.Blocked, "HTTP 401 Unauthorized")
		w.since(t, after(3603))
	}
	w.logged(t, "HTTP 502", "HTTP 401")
}

func TestPauseIsNotDatedFromEarlierSlowness(t *testing.T) {
	w := newWatchedDestination()
	w.l.Destinations[0].Oldest = time.Hour
	w.l.Past.Backlogs = map[string][]Point{"lts": {{At: w.l.Now.Add(-behindAfter)}}}
	w.since(t, w.stay(10, egress.Up, "").Add(time.Second))
	w.since(t, w.stay(10, egress.Paused, ""))
}

func TestDropsAreDatedByTheirReason(t *testing.T) {
	l, list := healthy(), newLoggedList()
	l.Drops = DropCounts{}
	for _, reason := range []string{"second", "first"} { // the problem is about the first by name
		l.Now = l.Now.Add(time.Minute)
		l.Drops[dropID{"lts", reason}] = dropCount{samples: 1, since: l.Now, last: l.Now}
		list.Update(l.findProblems([]kind{{"samples_dropped", findSamplesDropped}}), l.Now, false)
		list.since(t, l.Now)
	}
}

func TestProblemOfGapsIsNotDatedFromAClosedOne(t *testing.T) {
	l, list := healthy(), newLoggedList()
	gaps := []api.Gap{{Destination: "lts", FoundAt: after(100)}, {Destination: "lts", FoundAt: after(200)}}
	for ; len(gaps) > 0; gaps = gaps[1:] {
		p := l.describeGaps("lts", "lts has", gaps, "")
		p.Kind = api.KindDestinationGap
		list.Update([]api.Problem{p}, l.Now, false)
		list.since(t, gaps[0].FoundAt)
	}
}
