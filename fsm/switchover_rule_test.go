package fsm_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Scripts run on a clock in seconds. The current source "a" took over at 0 and this node has led since -1000; sources send every second and
// their newest sample is from now, unless a script says otherwise.

func second(s float64) time.Time {
	return time.UnixMilli(1_700_000_000_000 + int64(s*1000))
}

func sampleAt(s float64) int64 { return second(s).UnixMilli() }

var policy = fsm.Policy{FailoverTimeout: 15 * time.Second, PreemptAfter: 10 * time.Second, MaxLag: time.Minute, RequestWeight: true}

func arrivalAt(s float64, change ...func(*fsm.Arrival)) fsm.Arrival {
	a := fsm.Arrival{Last: second(s), Newest: sampleAt(s), Interval: time.Second, SteadySince: second(-500), FreshSince: second(-500)}
	for _, c := range change {
		c(&a)
	}
	return a
}

func weight(n uint64) func(*fsm.Arrival)          { return func(a *fsm.Arrival) { a.Weight = n } }
func interval(d time.Duration) func(*fsm.Arrival) { return func(a *fsm.Arrival) { a.Interval = d } }
func newest(s float64) func(*fsm.Arrival)         { return func(a *fsm.Arrival) { a.Newest = sampleAt(s) } }
func steadySince(s float64) func(*fsm.Arrival) {
	return func(a *fsm.Arrival) { a.SteadySince = second(s) }
}
func freshSince(t time.Time) func(*fsm.Arrival) { return func(a *fsm.Arrival) { a.FreshSince = t } }
func bufferedFrom(s float64) func(*fsm.Arrival) {
	return func(a *fsm.Arrival) { a.BufferedFrom = sampleAt(s) }
}
func gainedAt(s float64) func(*fsm.Arrival)        { return func(a *fsm.Arrival) { a.GainedAt = second(s) } }
func rate(r float64) func(*fsm.Arrival)            { return func(a *fsm.Arrival) { a.Rate = r } }
func adminWeight(name string, n uint64) fsm.Source { return fsm.Source{Name: name, AdminWeight: &n} }

func clockAhead(d time.Duration) func(*fsm.Arrival) { return func(a *fsm.Arrival) { a.ClockAhead = d } }

func inGroup(newestAccepted float64, change ...func(*fsm.Group)) fsm.Group {
	g := fsm.Group{
		ID: fsm.GroupID{Name: "prod"}, Current: "a", Epoch: 3, Since: sampleAt(0), NewestAccepted: sampleAt(newestAccepted),
		Sources: []fsm.Source{{Name: "a"}, {Name: "b"}, {Name: "c"}},
	}
	for _, c := range change {
		c(&g)
	}
	return g
}

func notBuffered(a *fsm.Arrival) { a.BufferedFrom = fsm.NoneBuffered }

type arrivals = map[string]fsm.Arrival

type script struct {
	name     string
	group    fsm.Group
	arrivals arrivals
	now      float64
	led      float64 // leader since; 0 means -1000
	policy   func(*fsm.Policy)
	want     string // the new source and the reason; "" is no change
}

func (s script) run(t *testing.T) {
	p := policy
	if s.policy != nil {
		s.policy(&p)
	}
	led := s.led
	if led == 0 {
		led = -1000
	}
	elect, change := fsm.Decide(s.group, s.arrivals, second(s.now), second(led), p)
	if got := strings.TrimSpace(elect.To + " " + elect.Reason); got != s.want || change != (got != "") {
		t.Fatalf("got %q (change: %v), want %q", got, change, s.want)
	}
	if change && (elect.FromEpoch != s.group.Epoch || elect.Group != s.group.ID || elect.Time != sampleAt(s.now)) {
		t.Fatalf("election says %+v of group %+v", elect, s.group)
	}
}

func runScripts(t *testing.T, scripts []script) {
	for _, s := range scripts {
		t.Run(s.name, s.run)
	}
}

func TestSilentSourceIsReplaced(t *testing.T) {
	runScripts(t, []script{
		{name: "14 s no", group: inGroup(86), now: 114, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(114)}},
		{name: "15 s yes", group: inGroup(86), now: 115, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(115)}, want: "b silence"},
		{name: "1 m scrapes: 119 s no", group: inGroup(100), now: 219,
			arrivals: arrivals{"a": arrivalAt(100, interval(time.Minute)), "b": arrivalAt(210, interval(time.Minute))}},
		{name: "1 m scrapes: 120 s yes", group: inGroup(100), now: 220,
			arrivals: arrivals{"a": arrivalAt(100, interval(time.Minute)), "b": arrivalAt(210, interval(time.Minute))}, want: "b silence"},
		{name: "nothing newer", group: inGroup(100), now: 200, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(200, newest(100))}},
		{name: "a little newer", group: inGroup(100), now: 200, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(200, newest(100.001))}, want: "b silence"},
		{name: "the standby is silent too", group: inGroup(100), now: 200, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(185)}},
		{name: "the standby is not silent yet", group: inGroup(100), now: 200, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(185.001)}, want: "b silence"},
		{name: "new leader, 14 s of grace", group: inGroup(100), led: 200, now: 214, arrivals: arrivals{"b": arrivalAt(214)}},
		{name: "new leader, 15 s of grace", group: inGroup(100), led: 200, now: 215, arrivals: arrivals{"b": arrivalAt(215)}, want: "b silence"},
		{name: "nobody there", group: inGroup(100), now: 200},
		{name: "third source: the heavier one", group: inGroup(100), now: 200,
			arrivals: arrivals{"b": arrivalAt(200), "c": arrivalAt(199, weight(1), freshSince(time.Time{}))}, want: "c silence"},
		{name: "third source: the fresher one", group: inGroup(100), now: 200, arrivals: arrivals{"b": arrivalAt(199), "c": arrivalAt(200)}, want: "c silence"},
		{name: "third source: equals go by name", group: inGroup(100), now: 200, arrivals: arrivals{"c": arrivalAt(200), "b": arrivalAt(200)}, want: "b silence"},
		{name: "both gone for an hour, one is back", group: inGroup(100), now: 3700,
			arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(3700, steadySince(3700), freshSince(time.Time{}))}, want: "b silence"},
		{name: "silence needs no buffered samples", group: inGroup(100), now: 200, arrivals: arrivals{"b": arrivalAt(200, notBuffered)}, want: "b silence"},
	})
}

func TestHeavierSourceTakesOver(t *testing.T) {
	both := func(b ...func(*fsm.Arrival)) arrivals {
		return arrivals{"a": arrivalAt(100, weight(5)), "b": arrivalAt(100, b...)}
	}
	runScripts(t, []script{
		{name: "bigger", group: inGroup(100), now: 100, arrivals: both(weight(6)), want: "b weight"},
		{name: "equal", group: inGroup(100), now: 100, arrivals: both(weight(5))},
		{name: "steady for 9.999 s", group: inGroup(100), now: 100, arrivals: both(weight(6), steadySince(90.001))},
		{name: "steady for 10 s", group: inGroup(100), now: 100, arrivals: both(weight(6), steadySince(90)), want: "b weight"},
		{name: "not fresh", group: inGroup(100), now: 100, arrivals: both(weight(6), freshSince(time.Time{}))},
		{name: "request weights ignored", group: inGroup(100), now: 100, arrivals: both(weight(6)),
			policy: func(p *fsm.Policy) { p.RequestWeight = false }},
		{name: "an admin's weight is not ignored", group: inGroup(100, func(g *fsm.Group) { g.Sources[1] = adminWeight("b", 1) }), now: 100,
			arrivals: both(), policy: func(p *fsm.Policy) { p.RequestWeight = false }, want: "b weight"},
		{name: "an admin's weight beats the request's", group: inGroup(100, func(g *fsm.Group) { g.Sources[1] = adminWeight("b", 1) }),
			now: 100, arrivals: both(weight(9))},
		{name: "also the current source's", group: inGroup(100, func(g *fsm.Group) { g.Sources[0] = adminWeight("a", 0) }), now: 100,
			arrivals: both(weight(1)), want: "b weight"},
		{name: "one change per 15 s: 14.999 s no", group: inGroup(14.999), now: 14.999,
			arrivals: arrivals{"a": arrivalAt(14.999), "b": arrivalAt(14.999, weight(1))}},
		{name: "one change per 15 s: 15 s yes", group: inGroup(15), now: 15,
			arrivals: arrivals{"a": arrivalAt(15), "b": arrivalAt(15, weight(1))}, want: "b weight"},
		{name: "last change ahead of our clock", group: inGroup(100, func(g *fsm.Group) { g.Since = sampleAt(3600) }), led: 85, now: 100,
			arrivals: both(weight(6)), want: "b weight"},
		{name: "last change ahead of our clock, just led", group: inGroup(100, func(g *fsm.Group) { g.Since = sampleAt(3600) }),
			led: 85.001, now: 100, arrivals: both(weight(6))},
		{name: "the buffer does not reach back", group: inGroup(100), now: 100, arrivals: both(weight(6), bufferedFrom(100.001))},
		{name: "nothing is buffered", group: inGroup(100), now: 100, arrivals: both(weight(6), notBuffered)},
		{name: "the buffer reaches back", group: inGroup(100), now: 100, arrivals: both(weight(6), bufferedFrom(100)), want: "b weight"},
		{name: "the heaviest is waited for", group: inGroup(100), now: 100,
			arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(100, weight(1), bufferedFrom(50)), "c": arrivalAt(100, weight(2), bufferedFrom(101))}},
		{name: "but not if nothing of it is buffered", group: inGroup(100), now: 100,
			arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(100, weight(1), bufferedFrom(50)), "c": arrivalAt(100, weight(2), notBuffered)},
			want:     "b weight"},
		{name: "before silence", group: inGroup(80), now: 100,
			arrivals: arrivals{"a": arrivalAt(80), "b": arrivalAt(100), "c": arrivalAt(99, weight(1))}, want: "c weight"},
	})
}

func TestLaggingSourceIsReplaced(t *testing.T) {
	with := func(current ...func(*fsm.Arrival)) arrivals {
		return arrivals{"a": arrivalAt(200, current...), "b": arrivalAt(200)}
	}
	runScripts(t, []script{
		{name: "59.999 s", group: inGroup(140.001), now: 200, arrivals: with(newest(140.001))},
		{name: "60 s", group: inGroup(140), now: 200, arrivals: with(newest(140)), want: "b lag"},
		{name: "1 m scrapes: 119.999 s", group: inGroup(80.001), now: 200, arrivals: arrivals{"a": arrivalAt(200, interval(time.Minute)), "b": arrivalAt(200)}},
		{name: "1 m scrapes: 120 s", group: inGroup(80), now: 200,
			arrivals: arrivals{"a": arrivalAt(200), "b": arrivalAt(200, interval(time.Minute))}, want: "b lag"},
		{name: "retrying an outage", group: inGroup(10), now: 200, arrivals: with(newest(10), gainedAt(199))},
		{name: "stopped gaining 14.999 s ago", group: inGroup(10), now: 200, arrivals: with(newest(10), gainedAt(185.001))},
		{name: "stopped gaining 15 s ago", group: inGroup(10), now: 200, arrivals: with(newest(10), gainedAt(185)), want: "b lag"},
		{name: "new leader does not know yet", group: inGroup(10), led: 185.001, now: 200, arrivals: with(newest(10))},
		{name: "new leader knows", group: inGroup(10), led: 185, now: 200, arrivals: with(newest(10)), want: "b lag"},
		{name: "the buffer does not reach back", group: inGroup(10), now: 200, arrivals: arrivals{"a": arrivalAt(200, newest(10)), "b": arrivalAt(200, bufferedFrom(10.001))}},
	})
}

func TestSlowBackfillIsNoLag(t *testing.T) {
	backfilling := func(a *fsm.Arrival) { a.IsBackfilling = true }
	upTo := func(s float64) arrivals {
		return arrivals{"a": arrivalAt(200, newest(s), backfilling), "b": arrivalAt(200)}
	}
	runScripts(t, []script{
		{name: "the source has sent what the log lacks", group: inGroup(100), now: 200, arrivals: upTo(200)},
		{name: "the source itself is behind", group: inGroup(100), now: 200, arrivals: upTo(140), want: "b lag"},
	})
}

// A standby's clock may be ahead of the current source's clock. That difference does not count as lag.
func TestLagBesideAClockThatIsAhead(t *testing.T) {
	pair := func(newestAccepted float64, a, b time.Duration) arrivals {
		return arrivals{"a": arrivalAt(200, newest(newestAccepted), clockAhead(a)), "b": arrivalAt(200, newest(200+b.Seconds()), clockAhead(b))}
	}
	runScripts(t, []script{
		{name: "59.999 s, and 50 s ahead", group: inGroup(140.001), now: 200, arrivals: pair(140.001, 0, 50*time.Second)},
		{name: "60 s, and 50 s ahead", group: inGroup(140), now: 200, arrivals: pair(140, 0, 50*time.Second), want: "b lag"},
		{name: "59.999 s, both are 50 s ahead of the leader", group: inGroup(190.001), now: 200, arrivals: pair(190.001, 50*time.Second, 50*time.Second)},
		{name: "60 s, both are 50 s ahead of the leader", group: inGroup(190), now: 200, arrivals: pair(190, 50*time.Second, 50*time.Second), want: "b lag"},
		{name: "59.999 s, only the current one was ahead", group: inGroup(140.001), now: 200, arrivals: pair(140.001, 50*time.Second, 0)},
		{name: "60 s, only the current one was ahead", group: inGroup(140), now: 200, arrivals: pair(140, 50*time.Second, 0), want: "b lag"},
	})
}

// A source that sends much less than the current one does not take over by weight or lag. By silence it does if it is the only standby.
func TestSourceThatSendsMuchLessIsNotPreferred(t *testing.T) {
	unknown := math.NaN()
	byWeight := func(a, b float64) arrivals {
		return arrivals{"a": arrivalAt(100, rate(a)), "b": arrivalAt(100, rate(b), weight(99))}
	}
	byLag := func(a, b float64) arrivals {
		return arrivals{"a": arrivalAt(200, newest(10), rate(a)), "b": arrivalAt(200, rate(b))}
	}
	silent := func(b, c float64) arrivals {
		return arrivals{"a": arrivalAt(50, rate(1000)), "b": arrivalAt(100, rate(b)), "c": arrivalAt(100, rate(c), weight(99), freshSince(time.Time{}))}
	}
	promoted := inGroup(100, func(g *fsm.Group) { g.Promoted = "b" })
	pinned := inGroup(100, func(g *fsm.Group) { g.Pinned = "b" })
	byAdmin := inGroup(100, func(g *fsm.Group) { g.Sources[1] = adminWeight("b", 99) })
	runScripts(t, []script{
		{name: "weight, just below half", group: inGroup(100), now: 100, arrivals: byWeight(1000, 499)},
		{name: "weight, half", group: inGroup(100), now: 100, arrivals: byWeight(1000, 500), want: "b weight"},
		{name: "weight by command, just below half", group: byAdmin, now: 100, arrivals: byWeight(1000, 499)},
		{name: "weight by command, half", group: byAdmin, now: 100, arrivals: byWeight(1000, 500), want: "b weight"},
		{name: "weight, the current one's rate is not known", group: inGroup(100), now: 100, arrivals: byWeight(unknown, 1000)},
		{name: "weight, its own rate is not known", group: inGroup(100), now: 100, arrivals: byWeight(1000, unknown)},
		{name: "lag, just below half", group: inGroup(10), now: 200, arrivals: byLag(1000, 499)},
		{name: "lag, half", group: inGroup(10), now: 200, arrivals: byLag(1000, 500), want: "b lag"},
		{name: "lag of one that delivers hardly anything", group: inGroup(10), now: 200, arrivals: byLag(0.01, 1000), want: "b lag"},
		{name: "lag, the current one's rate is not known", group: inGroup(10), now: 200, arrivals: byLag(unknown, 1000)},
		{name: "silence, the heavier one sends just below half", group: inGroup(50), now: 100, arrivals: silent(1000, 499), want: "b silence"},
		{name: "silence, the heavier one sends half", group: inGroup(50), now: 100, arrivals: silent(1000, 500), want: "c silence"},
		{name: "silence, rates are not known", group: inGroup(50), now: 100, arrivals: silent(unknown, unknown), want: "c silence"},
		{name: "silence, nobody else is there", group: inGroup(50), now: 100, arrivals: arrivals{"b": arrivalAt(100, rate(1))}, want: "b silence"},
		{name: "promoted", group: promoted, now: 100, arrivals: byWeight(1000, 1), want: "b promote"},
		{name: "pinned", group: pinned, now: 100, arrivals: byWeight(1000, 1), want: "b pin"},
	})
}

func TestPinAndPromoteDecideFirst(t *testing.T) {
	all := arrivals{"a": arrivalAt(100), "b": arrivalAt(100, weight(9)), "c": arrivalAt(100)}
	withCommands := func(pin, promote string) fsm.Group {
		return inGroup(100, func(g *fsm.Group) { g.Pinned, g.Promoted = pin, promote })
	}
	quiet := arrivals{"a": arrivalAt(50), "b": arrivalAt(100), "c": arrivalAt(50)}
	runScripts(t, []script{
		{name: "pin beats promote and weight", group: withCommands("c", "b"), now: 100, arrivals: all, want: "c pin"},
		{name: "pin at once after a change", group: withCommands("c", ""), now: 0.5, arrivals: all, want: "c pin"},
		{name: "pin never fails over", group: withCommands("a", ""), now: 100, arrivals: quiet},
		{name: "pin of a silent source", group: withCommands("c", ""), now: 100, arrivals: quiet, want: "c pin"},
		{name: "promote beats weight", group: withCommands("", "c"), now: 100, arrivals: all, want: "c promote"},
		{name: "promote at once after a change", group: withCommands("", "c"), now: 0.5, arrivals: all, want: "c promote"},
		{name: "promoted stays against weight", group: withCommands("", "a"), now: 100, arrivals: all},
		{name: "promoted and silent", group: inGroup(50, func(g *fsm.Group) { g.Promoted = "a" }), now: 100,
			arrivals: quiet, want: "b silence"},
		{name: "promoted, silent, and a heavier one", group: inGroup(50, func(g *fsm.Group) { g.Promoted = "a" }), now: 100,
			arrivals: arrivals{"a": arrivalAt(50), "b": arrivalAt(100, weight(9))}, want: "b silence"},
		{name: "promoted, not seen by a new leader", group: withCommands("", "c"), led: 99, now: 100, arrivals: arrivals{"a": arrivalAt(100)}},
		{name: "promoted and current, not seen by a new leader", group: withCommands("", "a"), led: 99, now: 100, arrivals: arrivals{"b": arrivalAt(100, weight(9))}},
		{name: "promotion of a silent one", group: withCommands("", "c"), now: 100, arrivals: arrivals{"a": arrivalAt(100), "c": arrivalAt(50)}},
	})
}

func TestFirstSourceBecomesCurrent(t *testing.T) {
	none := fsm.Group{ID: fsm.GroupID{Name: "prod"}}
	runScripts(t, []script{
		{name: "nobody", group: none, now: 100},
		{name: "one", group: none, now: 100, arrivals: arrivals{"b": arrivalAt(100)}, want: "b first"},
		{name: "who came first", group: none, now: 100,
			arrivals: arrivals{"a": arrivalAt(100, weight(9), steadySince(99)), "b": arrivalAt(100, steadySince(98))}, want: "b first"},
		{name: "at the same time: weight", group: none, now: 100, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(100, weight(9))}, want: "b first"},
		{name: "a clock that is ahead comes last", group: none, now: 100,
			arrivals: arrivals{"a": arrivalAt(100, newest(3700)), "b": arrivalAt(100, steadySince(99))}, want: "b first"},
		{name: "but alone it does", group: none, now: 100, arrivals: arrivals{"a": arrivalAt(100, newest(3700))}, want: "a first"},
		{name: "in a new leader's first moment", group: none, led: 100, now: 100, arrivals: arrivals{"a": arrivalAt(100)}, want: "a first"},
	})
}

func TestSourceWithFutureClockIsNotElected(t *testing.T) {
	runScripts(t, []script{
		{name: "silence: 60 s ahead is believed", group: inGroup(50), now: 100,
			arrivals: arrivals{"a": arrivalAt(50), "b": arrivalAt(100, newest(160))}, want: "b silence"},
		{name: "silence: 60.001 s ahead is not", group: inGroup(50), now: 100, arrivals: arrivals{"a": arrivalAt(50), "b": arrivalAt(100, newest(160.001))}},
		{name: "weight", group: inGroup(100), now: 100, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(100, newest(3700), weight(9))}},
		{name: "lag", group: inGroup(100), now: 100, arrivals: arrivals{"a": arrivalAt(100), "b": arrivalAt(100, newest(3700))}},
		{name: "a current one does not lock the group", group: inGroup(0, func(g *fsm.Group) { g.NewestAccepted = 0 }), now: 100,
			arrivals: arrivals{"a": arrivalAt(100, newest(3700)), "b": arrivalAt(100)}, want: "b lag"},
	})
}
