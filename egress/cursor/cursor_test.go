package cursor_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/fixture"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

var good, bad = fsm.GroupID{Tenant: "t", Name: "good"}, fsm.GroupID{Tenant: "t", Name: "bad"}

func newLanes(t *testing.T, log *fixture.Log) *cursor.Lanes {
	l := &cursor.Lanes{Log: log.Log, Destination: fixture.Destination, Delivers: func(backlog.Lane) bool { return false }}
	l.Refresh(t.Context())
	return l
}

// start runs a committer for the common lane. finish commits the rest, and returns its error.
func start(t *testing.T, log *fixture.Log, lanes *cursor.Lanes) (c *cursor.Committer, finish func() error) {
	raft := cursor.Raft{
		State: log.State, Node: log, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		HasLittleRoom: func() bool { return false },
	}
	c = cursor.NewCommitter(raft, backlog.CommonLane(fixture.Destination), log.Registered().Cursor, lanes)
	result := make(chan error, 1)
	go func() { result <- c.Run(t.Context()) }()
	return c, func() error {
		c.Close()
		return <-result
	}
}

func stepOf(r *payload.Request, tasks ...*cursor.Task) *cursor.Step {
	a := r.Pieces[0].Account
	return &cursor.Step{After: a.Index - 1, To: a.Index, Accounts: []*payload.Account{a}, Tasks: tasks}
}

func deliveredBatch(log *fixture.Log, id fsm.GroupID) *payload.Request {
	r := log.Write(id, time.Now(), "a")
	r.Count(1, "")
	return r
}

func TestCursorPassesNoStepBeforeTheEarlierOnesHaveEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := fixture.NewLog(t)
		c, finish := start(t, log, nil)
		slow := &cursor.Task{Done: make(chan struct{})}
		first, second, third := deliveredBatch(log, good), deliveredBatch(log, good), deliveredBatch(log, good)
		expect.NoError(t, c.Add(t.Context(), stepOf(first), stepOf(second, slow), stepOf(third)))
		time.Sleep(time.Minute)
		expect.Equal(t, "delivered while the second one is open", log.Registered().Delivered, 1)
		close(slow.Done)
		expect.NoError(t, finish())
		expect.Equal(t, "delivered", log.Registered().Delivered, 3)
	})
}

func TestCursorDoesNotPassASampleWithoutAnOutcome(t *testing.T) {
	log := fixture.NewLog(t)
	c, finish := start(t, log, nil)
	expect.NoError(t, c.Add(t.Context(), stepOf(log.Write(good, time.Now(), "a"))))
	if err := finish(); err == nil || !strings.Contains(err.Error(), "accounted for") {
		t.Errorf("got %v", err)
	}
	expect.Equal(t, "backlog", log.Registered().Backlog.Samples, 1)
}

func TestLaneBeginsAtItsFirstLeftBatchAndTakesAllThatFollow(t *testing.T) {
	log := fixture.NewLog(t)
	lanes := newLanes(t, log)
	c, finish := start(t, log, lanes)
	before, failed := deliveredBatch(log, bad), log.Write(bad, time.Now(), "a")
	after, other := deliveredBatch(log, bad), deliveredBatch(log, good)
	expect.Equal(t, "separated", lanes.Separate(bad, false), true)
	expect.Equal(t, "taken", lanes.Takes(failed.Pieces[0].Account), true)
	expect.NoError(t, c.Add(t.Context(), stepOf(before), stepOf(failed), stepOf(after), stepOf(other)))
	expect.NoError(t, finish())

	d := log.Registered()
	own := d.Tenants[d.LaneOf(bad)]
	expect.Equal(t, "its cursor", own.Cursor, before.Pieces[0].Account.Index)
	expect.Equal(t, "its backlog", own.Backlog.Samples, 2)
	expect.Equal(t, "delivered", d.Delivered, 2)
}

func TestTenantGetsNoLaneBesideOneOfItsGroups(t *testing.T) {
	log := fixture.NewLog(t)
	lanes := newLanes(t, log)
	lanes.Separate(bad, false)
	lanes.Separate(good, true)
	a := &payload.Account{Group: good}
	lanes.Takes(a)
	expect.Equal(t, "purpose of the second lane", a.LeftTo.Purpose, fsm.OfGroup)
}

func TestOnlyItsOwnDatabaseWaitsForALaggardAndNotForEver(t *testing.T) {
	for id, want := range map[fsm.GroupID]time.Duration{good: cursor.Patience, {Tenant: "other", Name: "g"}: 0} {
		synctest.Test(t, func(t *testing.T) {
			log := fixture.NewLog(t)
			lanes := newLanes(t, log)
			now := time.Now()
			log.Write(bad, now.Add(-40*time.Minute), "a")
			lanes.Separate(bad, false)
			expect.NoError(t, lanes.AwaitLaggingLanes(t.Context(), cursor.Advance{
				Accounts: []*payload.Account{{Group: id}}, After: log.State.Applied(),
				Begin: now.UnixMilli(), Newest: now.UnixMilli(),
			}))
			expect.Equal(t, "the wait of "+id.Tenant, time.Since(now), want)
		})
	}
}
