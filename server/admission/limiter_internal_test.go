package admission

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOldestAreDroppedOnceUntilCompaction(t *testing.T) {
	start := time.Unix(1000, 0)
	steps := []struct {
		first uint64
		after time.Duration
		want  bool
	}{
		{5, 0, true},
		{5, 100 * time.Millisecond, false}, // the compaction has not finished yet
		{9, 200 * time.Millisecond, true},  // the compaction has finished, and the log is still full
		{9, 200*time.Millisecond + dropPatience - time.Millisecond, false},
		{9, 200*time.Millisecond + dropPatience, true}, // compaction freed nothing, so more is dropped
		{9, 200*time.Millisecond + dropPatience + time.Second, false},
		{9, 200*time.Millisecond + 2*dropPatience, true},
	}
	var last lastDrop
	for i, step := range steps {
		if got := last.allowsNextDrop(step.first, start.Add(step.after)); got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

func TestLargestShareIsRejected(t *testing.T) {
	id := func(tenant, group string) fsm.GroupID { return fsm.GroupID{Tenant: tenant, Name: group} }
	for _, test := range []struct {
		name     string
		usage    map[fsm.GroupID]uint64
		rejected []fsm.GroupID
		accepted []fsm.GroupID
	}{
		{name: "alone", usage: map[fsm.GroupID]uint64{id("", "a"): 90}, accepted: []fsm.GroupID{id("", "a")}},
		{name: "one group of many", usage: map[fsm.GroupID]uint64{id("", "a"): 80, id("", "b"): 1},
			rejected: []fsm.GroupID{id("", "a")}, accepted: []fsm.GroupID{id("", "b"), id("", "new")}},
		{name: "within its share", usage: map[fsm.GroupID]uint64{id("", "a"): 50, id("", "b"): 40},
			accepted: []fsm.GroupID{id("", "a"), id("", "b")}},
		{name: "one group of a tenant", usage: map[fsm.GroupID]uint64{id("t", "a"): 60, id("t", "b"): 5, id("u", "a"): 5},
			rejected: []fsm.GroupID{id("t", "a")}, accepted: []fsm.GroupID{id("t", "b"), id("u", "a")}},
		{name: "a tenant of many groups", usage: map[fsm.GroupID]uint64{id("t", "a"): 30, id("t", "b"): 30, id("u", "a"): 5},
			rejected: []fsm.GroupID{id("t", "a"), id("t", "b"), id("t", "new")}, accepted: []fsm.GroupID{id("u", "a")}},
		{name: "many groups, no tenants", usage: map[fsm.GroupID]uint64{id("", "a"): 45, id("", "b"): 45},
			accepted: []fsm.GroupID{id("", "a"), id("", "b")}},
		{name: "a tenant of small groups", usage: map[fsm.GroupID]uint64{id("t", ""): 60, id("t", "a"): 1, id("u", "a"): 5},
			rejected: []fsm.GroupID{id("t", "a"), id("t", "new")}, accepted: []fsm.GroupID{id("u", "a")}},
		{name: "a tenant of small groups and a large one", usage: map[fsm.GroupID]uint64{id("t", ""): 60, id("t", "a"): 60, id("u", "a"): 0},
			rejected: []fsm.GroupID{id("t", "a"), id("t", "new")}, accepted: []fsm.GroupID{id("u", "a")}},
	} {
		t.Run(test.name, func(t *testing.T) {
			found := findShares(test.usage, 100, 0.5)
			for _, id := range test.rejected {
				if found.Check(id) == nil {
					t.Errorf("%v is accepted", id)
				}
			}
			for _, id := range test.accepted {
				if err := found.Check(id); err != nil {
					t.Errorf("%v is rejected: %v", id, err)
				}
			}
		})
	}
}

// The log of a node with a smaller disk than the leader's is nearly full first.
func TestAnyNearlyFull(t *testing.T) {
	members := []cluster.NodeStatus{{Name: "n1", Voter: true, Reachable: true}, {Name: "n2", Voter: true, Info: cluster.Info{NearlyFull: true}}}
	for _, answers := range []bool{false, true} {
		members[1].Reachable = answers
		if got := IsAnyNearlyFull(members); got != answers {
			t.Errorf("n2 is nearly full, and answers: %v; got %v", answers, got)
		}
	}
}

// limiterRig is a Limiter with a state that has the destination lts.
type limiterRig struct {
	Limiter
	t   *testing.T
	now time.Time
}

func newLimiterRig(t *testing.T) *limiterRig {
	r := &limiterRig{Limiter{deps: Deps{State: fsm.New(fsm.Options{})}}, t, time.Now()}
	r.apply(expect.Value(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel})))
	r.apply(expect.Value(fsm.Encode(&fsm.DestinationOp{Op: "register", Name: "lts", URL: "http://lts.example/w", Time: r.now.UnixMilli()})))
	return r
}

func (r *limiterRig) apply(entry []byte) {
	r.t.Helper()
	if err, failed := r.deps.State.Apply(&raft.Log{Index: r.deps.State.Applied() + 1, Type: raft.LogCommand, Data: entry}).(error); failed {
		r.t.Fatal(err)
	}
}

// write applies a batch with one sample, or else with metadata only.
func (r *limiterRig) write(id fsm.GroupID, bytes int, hasSample bool) {
	r.t.Helper()
	now := r.now.UnixMilli()
	b := fsm.Batch{Group: id, RequestID: fsm.RequestID{byte(r.deps.State.Applied())}, Part: 1, Parts: 1,
		Protocol: wire.V1, Flags: fsm.FlagWithoutSource, Time: now, Body: make([]byte, bytes), Counts: wire.Counts{Metadata: 1}}
	if hasSample {
		b.Source, b.Counts = "a", wire.Counts{Series: 1, Floats: 1, MinTime: now, MaxTime: now}
	}
	r.apply(b.Append(nil))
}

// isRejected says whether a group is above its share, which is half of a log with 2,000 bytes.
func (r *limiterRig) isRejected(id fsm.GroupID) bool {
	return findShares(r.logUsage(r.now), 2000, 0.5).Check(id) != nil
}

// A destination refuses one tenant and has all samples of the others. The whole log is then charged to the refused tenant, and the others
// can still write.
func TestRefusedTenantIsChargedForTheLog(t *testing.T) {
	const size = 1000
	r, refused, other := newLimiterRig(t), fsm.GroupID{Tenant: "refused", Name: "g"}, fsm.GroupID{Tenant: "other", Name: "g"}
	r.write(refused, size, true)
	r.write(other, size, true)
	r.apply(expect.Value(fsm.Encode(&fsm.CursorMove{
		Destination: "lts", From: 2, To: r.deps.State.Applied(), Time: r.now.UnixMilli(), Entries: 1, Samples: 1, Bytes: size, Delivered: 1,
		Deferred: map[fsm.Lane]fsm.Backlog{fsm.TenantLane("refused"): {Entries: 1, Samples: 1, Bytes: size}},
	})))
	expect.Equal(t, "the refused tenant is rejected", r.isRejected(refused), true)
	expect.Equal(t, "another tenant is rejected", r.isRejected(other), false)
}

// Labels name the only pair. Its metadata has no labels, and so belongs to the default group. The pair may still use the whole log.
func TestMetadataIsNoOtherUserOfTheLog(t *testing.T) {
	r, pair, metadata := newLimiterRig(t), fsm.GroupID{Name: "prod"}, fsm.GroupID{Name: "default"}
	r.write(pair, 1500, true)
	r.write(metadata, 100, false)
	expect.Equal(t, "the only pair is rejected", r.isRejected(pair), false)
	r.write(metadata, 1500, false)
	expect.Equal(t, "a flood of metadata is rejected", r.isRejected(metadata), true)
}

func TestLateBatchesDoNotKeepTheBacklogOfAStuckTenant(t *testing.T) {
	destinations := []fsm.Destination{{Name: "lts", Cursor: 90, Tenants: map[fsm.Lane]fsm.TenantCursor{
		fsm.TenantLane("refused"): {Cursor: 10}, fsm.LateLane: {Cursor: 10}, fsm.TenantLane("behind"): {Cursor: 70},
	}}}
	expect.Equal(t, "with a stuck tenant", lowestToKeep(destinations, map[string]map[string]bool{"lts": {"refused": true}}), 70)
	delete(destinations[0].Tenants, fsm.TenantLane("refused"))
	expect.Equal(t, "without one", lowestToKeep(destinations, nil), 10)
}
