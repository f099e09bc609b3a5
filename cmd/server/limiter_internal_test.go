package server

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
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
		if got := last.allowsNext(step.first, start.Add(step.after)); got != step.want {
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
	members := []cluster.NodeStatus{{Name: "n1", Reachable: true}, {Name: "n2", Info: cluster.Info{NearlyFull: true}}}
	for _, answers := range []bool{false, true} {
		members[1].Reachable = answers
		if got := isAnyNearlyFull(members); got != answers {
			t.Errorf("n2 is nearly full, and answers: %v; got %v", answers, got)
		}
	}
}

// A destination refuses one tenant and has all samples of the others. The whole log is then charged to the refused tenant, and the others
// can still write.
func TestRefusedTenantIsChargedForTheLog(t *testing.T) {
	s := logLimiter{core: &core{state: fsm.New(fsm.Options{})}}
	const size = 1000
	index, now := uint64(0), time.Now()
	apply := func(entry []byte, err error) {
		t.Helper()
		expect.NoError(t, err)
		index++
		if err, failed := s.state.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: entry}).(error); failed {
			t.Fatal(err)
		}
	}
	apply(fsm.Encode(&fsm.DestinationOp{Op: "register", Name: "lts", URL: "http://lts.example/w", Time: now.UnixMilli()}))
	for i, tenant := range []string{"refused", "other"} {
		b := fsm.Batch{Group: fsm.GroupID{Tenant: tenant, Name: "g"}, Source: "a", RequestID: fsm.RequestID{byte(i + 1)}, Part: 1, Parts: 1,
			Protocol: wire.V1, Flags: fsm.FlagWithoutSource, Time: now.UnixMilli(), Body: make([]byte, size),
			Counts: wire.Counts{Series: 1, Floats: 1, MinTime: now.UnixMilli(), MaxTime: now.UnixMilli()}}
		apply(b.Append(nil), nil)
	}
	apply(fsm.Encode(&fsm.Cursor{
		Destination: "lts", From: 1, To: index, Time: now.UnixMilli(), Entries: 1, Samples: 1, Bytes: size, Delivered: 1,
		Deferred: map[string]fsm.Backlog{"refused": {Entries: 1, Samples: 1, Bytes: size}},
	}))
	found := findShares(s.logUsage(now), 2000, 0.5)
	if found.Check(fsm.GroupID{Tenant: "refused", Name: "g"}) == nil {
		t.Error("the refused tenant is accepted")
	}
	if err := found.Check(fsm.GroupID{Tenant: "other", Name: "g"}); err != nil {
		t.Errorf("another tenant is rejected: %v", err)
	}
}
