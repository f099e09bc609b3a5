package proof_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

const hour = 3_600_000

var shop, lab = fsm.GroupID{Name: "shop"}, fsm.GroupID{Name: "lab"}

func hours(from, to int64) fsm.Period { return fsm.Period{From: from * hour, To: to * hour} }

// cluster has a real state. Its clock is at the end of the newest run.
type cluster struct {
	proof.Keeper
	t     *testing.T
	now   int64
	every time.Duration
}

func newCluster(t *testing.T, level uint64) *cluster {
	c := &cluster{t: t, every: 24 * time.Hour}
	c.State = fsm.New(fsm.Options{})
	c.Commit = func(_ context.Context, p *fsm.Proof) error { return c.apply(fsm.Encode(p)) }
	upgrade(level)(c)
	expect.NoError(t, c.apply(fsm.Encode(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"})))
	return c
}

func (c *cluster) apply(entry []byte, err error) error {
	refused, _ := c.State.Apply(&raft.Log{Index: c.State.Applied() + 1, Data: entry}).(error)
	return cmp.Or(err, refused)
}

// String gives whole hours, and so leaves out the margins.
func (c *cluster) String() string {
	show := func(p fsm.Period) string { return fmt.Sprintf("%d-%d", (p.From+hour/2)/hour, (p.To+hour/2)/hour) }
	p := proof.Load(c.State, "lts")
	shown := "proven " + show(p.Summary().Proven)
	for _, f := range p.Open() {
		shown += ", open " + show(f.Period)
	}
	return shown
}

type (
	step   func(*cluster)
	option func(*proof.Run, *proof.Group)
)

// run is a complete one of a large site, unless options say otherwise.
func run(from, to int64, options ...option) step {
	return func(c *cluster) {
		p := hours(from, to)
		c.now = max(c.now, p.To)
		r := &proof.Run{
			VerifyRun: fsm.VerifyRun{Destination: "lts", Result: fsm.VerifyComplete, Period: p, Groups: 1, Time: c.now},
			ByGroup:   []proof.Group{{ID: shop, Scraped: []fsm.Period{p}, IsSample: true, SettledTo: c.now}},
		}
		for _, change := range options {
			change(r, &r.ByGroup[0])
		}
		expect.NoError(c.t, c.Record(c.t.Context(), r, c.every))
	}
}

func finds(from, to int64) option {
	return func(r *proof.Run, g *proof.Group) {
		r.Result = fsm.VerifyFindings
		r.Findings = hours(from, to)
		g.Findings = append(g.Findings, r.Findings)
	}
}

func matches(selector string) option {
	return func(r *proof.Run, g *proof.Group) {
		r.IsNarrowed = true
		r.Selection.Match = []string{selector}
		g.IsSample = false
	}
}

func scrapedFrom(from int64) option {
	return func(_ *proof.Run, g *proof.Group) { g.Scraped[0].From = from * hour }
}

// down leaves the servers that the run reads without scrapes for some hours.
func down(from, to int64) option {
	return func(r *proof.Run, g *proof.Group) {
		g.Scraped = []fsm.Period{{From: r.Period.From, To: from * hour}, {From: to * hour, To: r.Period.To}}
	}
}

func resumesSecondsLater(_ *proof.Run, g *proof.Group) { g.Scraped[1].From += 4000 }

func ofOneServer(r *proof.Run, _ *proof.Group) {
	r.IsNarrowed = true
	r.Selection.LacksServers = true
}

func unsent(_ *proof.Run, g *proof.Group)        { g.Findings, g.Unsent = nil, g.Findings }
func ofEverySeries(_ *proof.Run, g *proof.Group) { g.IsSample = false }
func ofLab(_ *proof.Run, g *proof.Group)         { g.ID = lab }
func delayed(_ *proof.Run, g *proof.Group)       { g.SettledTo -= hour }
func refills(r *proof.Run, _ *proof.Group)       { r.OnlyResolves = true }
func ignores(r *proof.Run, _ *proof.Group)       { r.Selection.Ignore = []string{"a"} }

func lacksGroups(r *proof.Run, _ *proof.Group) { r.LacksGroups = true }
func lacksLab(r *proof.Run, _ *proof.Group)    { r.MarkUnstored(lab.Name) }

func gap(op string, group fsm.GroupID, from, to int64) step {
	return func(c *cluster) {
		record := fsm.GapRecord{Group: &group, Period: hours(from, to), Cause: fsm.CauseAway}
		expect.NoError(c.t, c.apply(fsm.Encode(&fsm.GapOp{Op: op, Gaps: []fsm.GapRecord{record}})))
	}
}

func upgrade(level uint64) step {
	return func(c *cluster) { expect.NoError(c.t, c.apply(fsm.Encode(&fsm.ClusterOp{FeatureLevel: level}))) }
}

func acknowledge(c *cluster)     { expect.Value(c.Acknowledge(c.t.Context(), "lts")) }
func withoutSchedule(c *cluster) { c.every = 0 }
func correctClock(c *cluster)    { c.now = 0 }

// Each sequence follows a complete run from hour 1 to hour 24.
func TestWhatRunsProve(t *testing.T) {
	friday, narrowed := run(24, 48, finds(30, 31)), run(24, 40, matches("a"), finds(30, 31))
	const whole, cut, open = "proven 1-48", "proven 31-48", "proven 31-48, open 30-31"
	for _, c := range []struct {
		name, want string
		steps      []step
	}{
		{"the next run", whole, []step{run(24, 48)}},
		{"a narrowed run", "proven 1-24", []step{run(24, 48, matches("a"))}},
		{"another group has nothing to compare", whole, []step{run(24, 48, lacksGroups)}},
		{"the storage has nothing of another group", "proven 1-24", []step{run(24, 48, lacksLab)}},
		{"that run still resolves findings", whole, []step{friday, run(29, 32, lacksLab)}},
		{"emptied disks", cut, []step{run(24, 48, scrapedFrom(31))}},
		{"an open gap", cut, []step{run(24, 48), gap(fsm.OpAdd, shop, 30, 31)}},
		{"a closed gap", whole, []step{gap(fsm.OpAdd, shop, 30, 31), run(24, 48), gap(fsm.OpClose, shop, 30, 31)}},
		{"the gap of a group that is not compared", whole, []step{gap(fsm.OpAdd, lab, 30, 31), run(24, 48)}},
		{"an acknowledged gap", cut, []step{gap(fsm.OpAdd, shop, 30, 31), friday, gap(fsm.OpAcknowledge, shop, 0, 0)}},
		{"that of another group", open, []step{gap(fsm.OpAdd, lab, 30, 31), friday, gap(fsm.OpAcknowledge, lab, 0, 0)}},
		{"old timestamps are still to come", "proven 1-47", []step{run(24, 48, delayed)}},

		{"nobody mends a finding", "proven 31-999, open 30-31", []step{friday, run(48, 72), run(72, 999)}},
		{"it is mended", whole, []step{friday, run(29, 32)}},
		{"a refill mends it", whole, []step{friday, run(29, 32, refills)}},
		{"a refill of another group", open, []step{friday, run(29, 32, refills, ofLab)}},
		{"a run that ignores series", open, []step{friday, run(29, 32, ignores)}},
		{"the servers no longer have it", open, []step{friday, run(24, 48, scrapedFrom(40))}},
		{"the one server that had it has lost it", open, []step{friday, run(24, 48, down(29, 32))}},
		{"it spans a time without scrapes", "proven 32-48", []step{
			run(24, 48, finds(30, 33), down(31, 32)), run(29, 34, down(31, 32), resumesSecondsLater),
		}},
		{"one server shows it, and the other does not", open, []step{
			run(24, 48), run(24, 48, ofOneServer, finds(30, 31)), run(24, 48, ofOneServer),
		}},
		{"all servers show it mended", whole, []step{run(24, 48, ofOneServer, finds(30, 31)), run(24, 48)}},
		{"it is acknowledged, and found again", cut, []step{friday, acknowledge, friday}},
		{"it is acknowledged, and goes on", "proven 35-48, open 31-35", []step{friday, acknowledge, run(24, 48, finds(30, 35))}},
		{"only a narrowed run finds it", open, []step{narrowed, run(24, 48), run(24, 48, matches("b"))}},
		{"the same selection mends it", whole, []step{narrowed, run(24, 48), run(24, 48, matches("a"))}},
		{"every series mends it", whole, []step{narrowed, run(24, 48, ofEverySeries)}},

		{"the last hour, between two nights", "proven 1-24", []step{run(35, 36)}},
		{"and the next night", whole, []step{run(35, 36), run(24, 48)}},
		{"a lasting break", "proven 400-424", []step{run(400, 424)}},
		{"the timer misses a night", "proven 44-72", []step{withoutSchedule, run(44, 72)}},
		{"a clock was ahead", "proven 24-48", []step{run(700, 900), correctClock, run(24, 48)}},
		{"the servers are an hour late", "proven 1-47", []step{run(24, 48, finds(47, 48), unsent)}},
		{"they are five hours late", "proven 1-43, open 43-46", []step{run(24, 48, finds(43, 48), unsent)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := newCluster(t, fsm.Level9)
			for _, step := range append([]step{run(1, 24)}, c.steps...) {
				step(cluster)
			}
			expect.Equal(t, "the status", cluster.String(), c.want)
		})
	}
}

func TestUpgradeKeepsProofAndFindings(t *testing.T) {
	c := newCluster(t, fsm.Level7)
	expect.NoError(t,
		c.apply(fsm.Encode(&fsm.VerifyRun{Destination: "lts", Result: fsm.VerifyFindings, Period: hours(1, 24), Findings: hours(5, 6), Groups: 1, Time: 24 * hour})),
		c.apply(fsm.Encode(&fsm.VerifyRun{Destination: "lts", Result: fsm.VerifyComplete, Period: hours(24, 30), Groups: 1, Time: 30 * hour})))
	for _, step := range []step{upgrade(fsm.Level9), run(30, 99)} {
		step(c)
	}
	expect.Equal(t, "the status", c.String(), "proven 24-99, open 5-6")
}

// A record of level 7 does not say which group its finding belongs to.
func TestFindingOfSeveralGroupsNeedsARunOfAll(t *testing.T) {
	c := newCluster(t, fsm.Level7)
	found := fsm.VerifyRun{Destination: "lts", Result: fsm.VerifyFindings, Period: hours(1, 24), Findings: hours(5, 6), Time: 24 * hour}
	expect.NoError(t, c.apply(fsm.Encode(&found)))
	upgrade(fsm.Level9)(c)
	run(1, 24, lacksGroups)(c)
	expect.Equal(t, "without a group", c.String(), "proven 6-24, open 5-6")
	run(1, 24)(c)
	expect.Equal(t, "with all", c.String(), "proven 1-24")
}

func TestAnotherTenantKeepsOnlyTheFindings(t *testing.T) {
	c := newCluster(t, fsm.Level9)
	run(1, 24, finds(5, 6))(c)
	c.TenantChangedAt = func(string) int64 { return 25 * hour }
	run(25, 30)(c)
	expect.Equal(t, "the status", c.String(), "proven 25-30, open 5-6")
}

func TestFindingsAreMergedAtTheBound(t *testing.T) {
	c := newCluster(t, fsm.Level9)
	for n := int64(1); n <= 80; n++ {
		run(2*n, 2*n+2, finds(2*n, 2*n+1), matches(fmt.Sprint(strings.Repeat("a", 1000), n)))(c)
	}
	open := proof.Load(c.State, "lts").Open()
	expect.Equal(t, "the findings", len(open), 64)
	expect.Equal(t, "the merged one", fmt.Sprint(open[0].Period, proof.Flags(open[0].FoundBy)), fmt.Sprint(hours(2, 35), ` [--match={__name__!=""}]`))
}

func TestMergedFindingsHideNoNewOneOnceTheyAreAcknowledged(t *testing.T) {
	for name, acknowledgesEach := range map[string]bool{"acknowledged one by one": true, "acknowledged together": false} {
		c := newCluster(t, fsm.Level9)
		for n := int64(1); n <= 80; n++ {
			run(4*n, 4*n+4, finds(4*n, 4*n+1))(c)
			if acknowledgesEach || n == 80 {
				acknowledge(c)
			}
		}
		run(6, 7, finds(6, 7))(c)
		expect.Equal(t, name, c.String(), "proven 321-324, open 6-7")
		acknowledge(c)
		run(320, 321, finds(320, 321))(c)
		expect.Equal(t, name+", and the last one is found again", c.String(), "proven 321-324")
		run(1, 324)(c)
		expect.Equal(t, name+", and all are mended", c.String(), "proven 1-324")
	}
}

func TestChangesAtOnceAreBothKept(t *testing.T) {
	c := newCluster(t, fsm.Level9)
	other := *c
	overtake := sync.OnceFunc(func() { run(1, 24, finds(5, 6))(&other) })
	c.Commit = func(ctx context.Context, command *fsm.Proof) error {
		overtake()
		return other.Commit(ctx, command)
	}
	run(24, 48)(c)
	expect.Equal(t, "the status", c.String(), "proven 6-48, open 5-6")
}

func TestWhichRunsCount(t *testing.T) {
	both := []string{"a", "b"}
	for _, c := range []struct {
		want    string
		request proof.Request
	}{
		{"whole", proof.Request{QueryURL: "lts", Servers: both}},
		{"whole", proof.Request{QueryURL: "lts", Servers: both, Match: []string{`{__name__!=""}`}}},
		{"narrowed", proof.Request{QueryURL: "lts", Servers: both, Match: []string{"up"}}},
		{"narrowed", proof.Request{QueryURL: "lts", Servers: both, Ignore: []string{"up"}}},
		{"narrowed", proof.Request{QueryURL: "lts", Servers: both[:1]}},
		{"narrowed", proof.Request{QueryURL: "lts", Servers: both, Groups: []string{"shop"}}},
		{"none", proof.Request{QueryURL: "trial", Servers: both}},
		{"none", proof.Request{QueryURL: "lts", Servers: both, Tenant: "other"}},
	} {
		got := "none"
		configured := &config.Verify{Prometheus: config.VerifyServers{{URL: "a"}, {URL: "b"}}, QueryURL: "lts"}
		if r := proof.NewRun(c.request, configured); r != nil {
			got = map[bool]string{true: "narrowed", false: "whole"}[r.IsNarrowed]
		}
		expect.Equal(t, fmt.Sprint(c.request), got, c.want)
	}
}
