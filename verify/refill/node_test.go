package refill_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

var shop = fsm.GroupID{Name: "shop"}

// gapNode is a node whose gaps and leases are those of a real replicated state. Its clock gains a second with each status.
type gapNode struct {
	*http.ServeMux
	state *fsm.FSM
	began time.Time
	polls atomic.Int64
	// isRefusing says that the storage keeps refusing a live series with old timestamps, and isStuck that it takes nothing.
	isRefusing, isStuck bool
	isFailing           atomic.Bool // late samples wait for a destination that is down

	mu sync.Mutex
}

func newGapNode(now time.Time, deliver func(labels.Labels, compare.Sample)) *gapNode {
	n := &gapNode{ServeMux: http.NewServeMux(), state: fsm.New(fsm.Options{}), began: now}
	if err := apply(n, &fsm.ClusterOp{FeatureLevel: fsm.Level9}); err != nil {
		panic(err)
	}
	n.Handle("/", serveNode(deliver))
	n.HandleFunc("GET /v1/status", n.serveStatus)
	n.HandleFunc("GET "+api.LatePath, func(w http.ResponseWriter, _ *http.Request) {
		d := api.LateDestination{Name: "lts"}
		if n.isFailing.Load() {
			n.polls.Add(10)
			d.WaitingSamples, d.Error = 1, "connection refused"
		}
		api.Respond(w, http.StatusOK, api.LateStatus{Destinations: []api.LateDestination{d}})
	})
	n.HandleFunc("GET "+api.GapsPath, func(w http.ResponseWriter, _ *http.Request) {
		api.Respond(w, http.StatusOK, api.NewGapList(n.state.Gaps()))
	})
	n.HandleFunc("POST "+api.GapPath, serveCommand(func(c api.GapChange) error {
		stored := fsm.GapRecord{Group: &shop, Destination: c.Destination, ClosedBy: fsm.ClosedByRefill}
		stored.Period = fsm.Period{From: c.From.UnixMilli(), To: c.To.UnixMilli()}
		return apply(n, &fsm.GapOp{Op: fsm.OpClose, Gaps: []fsm.GapRecord{stored}})
	}))
	n.HandleFunc("POST "+api.LeasePath, serveCommand(func(c api.LeaseChange) error {
		if c.Op == api.LeaseRenew {
			return nil
		}
		return apply(n, &fsm.LeaseOp{Run: c.Run, Groups: c.Groups})
	}))
	return n
}

func apply[C fsm.ClusterOp | fsm.GapOp | fsm.LeaseOp | fsm.DestinationOp | fsm.Proof](n *gapNode, command *C) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	err, _ := n.state.Apply(&raft.Log{Index: n.state.Applied() + 1, Data: expect.Value(fsm.Encode(command))}).(error)
	return err
}

func serveCommand[C api.GapChange | api.LeaseChange](run func(C) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var command C
		if err := json.NewDecoder(r.Body).Decode(&command); err != nil {
			panic(err)
		}
		if run(command) != nil {
			time.Sleep(10 * time.Millisecond)
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, "{}")
	}
}

func (n *gapNode) now() time.Time { return n.began.Add(time.Duration(n.polls.Load()) * time.Second) }

func (n *gapNode) gap() *api.Gap { return &api.NewGapList(n.state.Gaps()).Gaps[0] }

func (n *gapNode) serveStatus(w http.ResponseWriter, _ *http.Request) {
	polls, d := n.polls.Add(1), api.DestinationStatus{Name: "lts"}
	if n.isRefusing || n.isStuck {
		d.Backlog = api.Backlog{Samples: 1, OldestSeconds: 0.1, OldestSampleAt: n.began.Add(-5 * time.Hour)}
		d.Samples.DeadLetter = uint64(polls)
	}
	if n.isStuck {
		d.Backlog.OldestSeconds = float64(n.polls.Add(60))
	}
	group := api.GroupStatus{Name: shop.Name, NewestSampleAt: n.began}
	group.Sources = []api.SourceStatus{{Name: "0", LastRequestAt: n.now()}, {Name: "1", LastRequestAt: n.now()}}
	api.Respond(w, http.StatusOK, api.Document{Groups: []api.GroupStatus{group}, Destinations: []api.DestinationStatus{d}})
}
