package autoverify_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/server/autoverify"
	"github.com/highlander-io/highlander/test/expect"
)

var shop = fsm.GroupID{Name: "shop"}

// cluster has a real state, and commands that only say how they end.
type cluster struct {
	t        *testing.T
	state    *fsm.FSM
	config   config.Config
	started  time.Time
	delivery string
	output   string // of each refill
	result   string // of each verify; empty: it crashes
	hangs    bool
	commands []string
	lacking  []fsm.Period                  // what each verify finds, or waits for
	reloaded atomic.Pointer[config.Config] // replaces config

	isPartial bool  // each verify skips a server
	changedAt int64 // when the destinations got another tenant

	others  []api.DestinationStatus // beside lts
	hangsAt string                  // a destination
	// respond returns the output of a refill. It may be nil.
	respond func(destination string, args []string) string
	mu      sync.Mutex // guards commands and the order of the log
}

func withCluster(t *testing.T, test func(*testing.T, *cluster)) {
	withClusterAt(t, fsm.BaseLevel, test)
}

func withClusterAt(t *testing.T, level uint64, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, state: fsm.New(fsm.Options{}), started: time.Now(), delivery: "up"}
		c.config.Verify = config.Verify{Destination: "lts", QueryURL: "http://lts", RefillGaps: true}
		c.config.RemoteWrite = []config.RemoteWrite{{Name: "lts"}}
		c.must(fsm.Encode(&fsm.ClusterOp{FeatureLevel: level, Time: 1}))
		c.must(fsm.Encode(&fsm.DestinationOp{Op: fsm.OpRegister, Name: "lts"}))
		c.must(fsm.Encode(&fsm.Counters{Origin: "n1", Seq: 1, Groups: []fsm.GroupCounters{{Group: shop}}}))
		test(t, c)
	})
}

func (c *cluster) apply(entry []byte, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	refused, _ := c.state.Apply(&raft.Log{Index: c.state.Applied() + 1, Data: entry}).(error)
	return cmp.Or(err, refused)
}

func (c *cluster) must(entry []byte, err error) { expect.NoError(c.t, c.apply(entry, err)) }

func (c *cluster) inForce() *config.Config { return cmp.Or(c.reloaded.Load(), &c.config) }

func (c *cluster) tenantChangedAt(string) int64 { return c.changedAt }

func (c *cluster) proofs() proof.Keeper {
	return proof.Keeper{
		State:           c.state,
		TenantChangedAt: c.tenantChangedAt,
		Commit:          func(_ context.Context, p *fsm.Proof) error { return c.apply(fsm.Encode(p)) },
	}
}

func (c *cluster) facts() *autoverify.Facts {
	return &autoverify.Facts{
		Now: time.Now(), Started: c.started, Config: c.inForce(), State: c.state, TenantChangedAt: c.tenantChangedAt,
		Destinations: append([]api.DestinationStatus{{Name: "lts", State: c.delivery}}, c.others...),
	}
}

// lead is one leadership, and returns the commands that it has started.
func (c *cluster) lead(d time.Duration) []string {
	c.commands = nil
	ctx, cancel := context.WithTimeout(c.t.Context(), d+time.Second)
	defer cancel()
	r := &autoverify.Runner{
		Facts: c.facts, Command: c.command, Logger: slog.New(slog.DiscardHandler),
		Config: c.inForce, Proofs: c.proofs(),

		CommitDestinationAttempts: func(_ context.Context, a *fsm.DestinationAttempts) error { return c.apply(fsm.Encode(a)) },
	}
	expect.NoError(c.t, r.RunOnLeader(ctx))
	return c.commands
}

func (c *cluster) command(ctx context.Context, args ...string) ([]byte, error) {
	c.mu.Lock()
	c.commands = append(c.commands, strings.Join(args, " "))
	c.mu.Unlock()
	const flag = "--destination="
	destination := args[slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, flag) })][len(flag):]
	if c.hangs || c.hangsAt == destination {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if c.isPartial && slices.Contains(args, "--all-servers") {
		return []byte(`{"failure": "a:9090 was unreachable"}`), nil
	}
	if args[0] == "verify" && c.result != "" {
		timeIn := func(flag string) int64 {
			return expect.Value(time.Parse(time.RFC3339, flag[len("--since="):])).UnixMilli()
		}
		p := fsm.Period{From: timeIn(args[1]), To: timeIn(args[2])}
		seen := proof.Group{ID: shop, Scraped: []fsm.Period{p}, SettledTo: p.To, IsSample: true}
		lacking := holes.Closed([]fsm.Period{p}, holes.Closed([]fsm.Period{p}, c.lacking))
		if c.result == fsm.VerifyWaiting {
			seen.Waiting = lacking
		} else {
			seen.Findings = lacking
		}
		run := fsm.VerifyRun{Destination: destination, Result: c.result, Period: p, Time: time.Now().UnixMilli()}
		recorded := &proof.Run{VerifyRun: run, ByGroup: []proof.Group{seen}}
		if c.isPartial {
			recorded.MarkPartial("a:9090 was unreachable")
		}
		expect.NoError(c.t, c.proofs().Record(ctx, recorded, c.facts().Every(destination)))
	}
	if args[0] == "refill" && c.respond != nil {
		return []byte(c.respond(destination, args)), nil
	}
	return []byte(c.output), nil
}

// addGap lists one that has just ended.
func (c *cluster) addGap(g fsm.GapRecord) {
	g.Group = &shop
	g.Period = fsm.Period{From: time.Now().Add(-time.Hour).UnixMilli(), To: time.Now().UnixMilli()}
	c.must(fsm.Encode(&fsm.GapOp{Op: fsm.OpAdd, Gaps: []fsm.GapRecord{g}}))
}

func (c *cluster) sendToGap() { c.sendToGapAt("lts") }

func (c *cluster) sendToGapAt(destination string) {
	gaps, _ := c.state.Gaps()
	late := &fsm.LateBatch{Destination: destination, Batch: fsm.Batch{Group: shop, Protocol: 1, Part: 1, Parts: 1, Body: []byte{0}}}
	late.Counts.MinTime, late.Counts.MaxTime = gaps[0].From, gaps[0].To
	c.must(fsm.Encode(late))
}

func (c *cluster) expectGap(want api.GapRefill) {
	c.t.Helper()
	want.Destination = "lts"
	expect.Equal(c.t, "the gap", *c.facts().Gaps().Gaps[0].Refill, want)
}

const (
	sends    = "refill --gap=1 --destination=lts --send-nothing=false"
	compares = "refill --gap=1 --destination=lts --send-nothing=true"
)

var away = fsm.GapRecord{Cause: fsm.CauseAway}

func TestOnlyItsOwnGapsAreRefilled(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.config.Verify.RefillGaps = false
		expect.Equal(t, "runs without the keys", len(c.lead(25*time.Hour)), 0)
		c.config.Verify.RefillGaps = true
		c.addGap(fsm.GapRecord{Cause: fsm.CauseSilent})
		c.addGap(fsm.GapRecord{Cause: fsm.DroppedAgeLimit, Destination: "lts"})
		c.addGap(fsm.GapRecord{Cause: fsm.CauseRejected, Acknowledged: true})
		expect.Equal(t, "runs for other gaps, and for an old one", len(c.lead(time.Hour)), 0)
	})
}

func TestWaitingIsNoAttempt(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		expect.Equal(t, "runs for a recent gap", len(c.lead(14*time.Minute)), 0)
		c.delivery = "down"
		expect.Equal(t, "runs during an outage", len(c.lead(time.Hour)), 0)
		c.delivery = "up"
		c.output = `{"reason": "servers"}`
		expect.Equal(t, "runs while a server is down", len(c.lead(time.Hour)), 6)
		c.expectGap(api.GapRefill{Reason: api.RefillAwaitsServers})
		time.Sleep(24 * time.Hour)
		c.expectGap(api.GapRefill{Reason: api.RefillExpired, IsGivenUp: true})
	})
}

func TestGapIsGivenUp(t *testing.T) {
	for output, want := range map[string][]string{
		"a crash":                  {sends, sends, sends},
		`{"reason": "old_labels"}`: {sends},
		`{"reason": "not_shown", "has_sent_all": true}`: {sends, compares, compares},
	} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.addGap(away)
			c.output = output
			expect.Equal(t, output, fmt.Sprint(append(c.lead(20*time.Minute), c.lead(5*time.Hour)...)), fmt.Sprint(want))
			expect.Equal(t, "given up", c.facts().Gaps().Gaps[0].IsGivenUp(), true)
		})
	}
}

func TestNextLeaderResumesARefillUntilItsDeadline(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.hangs = true
		c.lead(20 * time.Minute)
		c.sendToGap()
		c.expectGap(api.GapRefill{Reason: api.RefillRunning})
		expect.Equal(t, "the next run", c.lead(4*time.Hour + 5*time.Minute)[0], sends)
		c.expectGap(api.GapRefill{Reason: api.RefillFailed, Attempts: 1, Failure: "it did not finish within 4h"})
	})
}

func TestGapThatAPersonHasRefilledGetsNoMore(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.sendToGap()
		expect.Equal(t, "the run", c.lead(20 * time.Minute)[0], compares)
	})
}

func TestFirstRunWaitsAMinuteWheneverTheNodeStarts(t *testing.T) {
	for _, offset := range []time.Duration{0, 20 * time.Second, 40 * time.Second} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.config.Verify.Every = config.Duration(time.Hour)
			c.result = fsm.VerifyComplete
			time.Sleep(offset)
			expect.Equal(t, "runs in the first 59 seconds", len(c.lead(58*time.Second)), 0)
			expect.Equal(t, "runs after a minute", len(c.lead(time.Minute)), 1)
		})
	}
}

func TestScheduledRunsCoverAllTimeOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.config.Verify.Every = config.Duration(time.Hour)
		c.result = fsm.VerifyComplete
		runs := 0
		for range 9 {
			runs += len(c.lead(20 * time.Minute))
		}
		expect.Equal(t, "runs of nine leaders in three hours", runs, 3)
		before := c.facts().Verifications()[0]
		expect.Equal(t, "overdue", before.IsOverdue, false)

		c.result = ""
		expect.Equal(t, "runs that crash", len(c.lead(90*time.Minute)), 4)
		expect.Equal(t, "overdue then", c.facts().Verifications()[0].IsOverdue, true)

		c.result = fsm.VerifyComplete
		c.lead(10 * time.Minute)
		after := c.facts().Verifications()[0]
		expect.Equal(t, "the beginning of the proof", after.Proven.From, before.Proven.From)
		expect.Equal(t, "whether it is up to date", time.Since(after.Proven.To) < 15*time.Minute, true)
	})
}

func TestGapWithoutServersCostsFewRunsAndEntries(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.addGap(away)
		c.output = `{"reason": "servers", "failure": "b:9090 was unreachable"}`
		before := c.state.Applied()
		expect.Equal(t, "runs", len(c.lead(23*time.Hour)), 28)
		expect.Equal(t, "entries", c.state.Applied()-before, 3)
		c.expectGap(api.GapRefill{Reason: api.RefillAwaitsServers, Failure: "b:9090 was unreachable"})
		c.output = `{"reason": "not_shown"}`
		expect.Equal(t, "runs once it is back", fmt.Sprint(c.lead(time.Minute)), fmt.Sprint([]string{compares, sends}))
	})
}

func TestRunsPauseAndDoNotGrowWhileTheDestinationIsBehind(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.config.Verify.Every = config.Duration(24 * time.Hour)
		c.result = fsm.VerifyWaiting
		c.lacking = []fsm.Period{{From: time.Now().Add(-time.Hour).UnixMilli(), To: math.MaxInt64}}
		runs := c.lead(24 * time.Hour)
		expect.Equal(t, "runs", len(runs), 26)
		expect.Equal(t, "the last one", runs[25], runs[1])
	})
}

func TestFindingIsLookedAtUntilItIsMended(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.config.Verify.Every = config.Duration(24 * time.Hour)
		c.result = fsm.VerifyComplete
		c.lacking = []fsm.Period{{From: time.Now().Add(-time.Hour).UnixMilli(), To: time.Now().Add(-45 * time.Minute).UnixMilli()}}
		expect.Equal(t, "runs from Friday to Monday", len(c.lead(72*time.Hour)), 3+16)
		expect.Equal(t, "the finding", c.facts().Verifications()[0].Findings, api.NewPeriod(c.lacking[0]))
		c.lacking = nil
		c.lead(time.Hour)
		v := c.facts().Verifications()[0]
		expect.Equal(t, "findings after a replay", v.HasFindings(), false)
		expect.Equal(t, "the proven time", v.Proven.To.Sub(v.Proven.From).Round(time.Hour), 96*time.Hour)
	})
}

func TestOnlyAChangeOfTheSectionEndsARun(t *testing.T) {
	for refillsGaps, wantAttempts := range map[bool]uint64{true: 1, false: 0} {
		withCluster(t, func(t *testing.T, c *cluster) {
			c.addGap(away)
			c.hangs = true
			next := c.config
			next.Verify.RefillGaps = refillsGaps
			time.AfterFunc(20*time.Minute, func() { c.reloaded.Store(&next) })
			expect.Equal(t, "runs", len(c.lead(4*time.Hour+20*time.Minute)), 1)
			expect.Equal(t, "those that reach their deadline", c.state.DestinationAttempts("lts")[1].Count, wantAttempts)
		})
	}
}
