package failover_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/test/expect"
)

var names = []string{"n1", "n2", "n3"}

// site is three nodes with the destinations a and b, on a virtual clock. n1 leads first.
type site struct {
	isCut       func(s *site, node, destination string) bool
	otherConfig []string // the nodes whose configuration differs
	refusal     string   // if set, a node that is cut off gets this response
	oldNode     string   // runs release 1.9.0, which reports a refusal as passed
	// balancer, if set, is in front of destination a. It is called for each connection.
	balancer func(ctx context.Context, node string) (refusal string, isDenied bool, _ error)

	began     time.Time
	nodes     map[string]*failover.Node
	leader    periodic.Latest[string]
	depose    context.CancelFunc
	handovers []time.Duration
	writes    atomic.Int64
	faults    []failover.Fault // shortly before the end
}

func (s *site) run(t *testing.T, lasting time.Duration) *site {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), lasting)
		defer cancel()
		s.began, s.nodes = time.Now(), map[string]*failover.Node{}
		settings, state := config.Default(), fsm.New(fsm.Options{})
		state.Apply(&raft.Log{Index: 1, Data: expect.Value(fsm.Encode(&fsm.ClusterOp{FeatureLevel: fsm.BaseLevel}))})
		for _, name := range names {
			n := failover.New(failover.Deps{
				Config: func() *config.Config { return &settings }, Cluster: s, Delivery: member{s, name},
				State: state, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
			})
			s.nodes[name] = n
			go func() { _ = n.Run(ctx) }()
		}
		faults := make(chan []failover.Fault, 1)
		time.AfterFunc(lasting-time.Second, func() { faults <- s.nodes[s.leader.Load()].Faults() })
		for s.leader.Store("n1"); ctx.Err() == nil; {
			var term context.Context
			term, s.depose = context.WithCancel(ctx)
			expect.NoError(t, s.nodes[s.leader.Load()].RunOnLeader(term))
		}
		s.faults = <-faults
	})
	return s
}

func (s *site) Nodes() (list []cluster.NodeStatus) {
	for _, name := range names {
		m := cluster.NodeStatus{Name: name, UUID: name, Voter: true, Reachable: true, Leader: name == s.leader.Load()}
		m.Info.Extra = expect.Value(json.Marshal(s.nodes[name].Report()))
		if slices.Contains(s.otherConfig, name) {
			m.Info.ConfigHash = "other"
		}
		list = append(list, m)
	}
	return list
}

func (s *site) RoundTripper(uuid string) http.RoundTripper { return member{s, uuid} }

func (s *site) TransferLeadership(ctx context.Context, name string) error {
	s.handovers = append(s.handovers, time.Since(s.began))
	s.leader.Store(name)
	s.depose()
	return ctx.Err()
}

type member struct {
	*site
	name string
}

func (m member) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if m.name == m.oldNode {
		_, err := w.WriteString(`{"a": {"passed": true}, "b": {"passed": true}}`)
		return w.Result(), err
	}
	m.nodes[m.name].ServeHTTP(w, r)
	return w.Result(), nil
}

func (m member) Status() (list []egress.Status) {
	for _, name := range []string{"a", "b"} {
		s := egress.Status{Name: name, Configured: true, State: egress.Up}
		if m.isCut(m.site, m.name, name) {
			s.State = egress.Retrying
		}
		list = append(list, s)
	}
	return list
}

func (m member) ProbeAccess(ctx context.Context, name, _ string) (string, bool, error) {
	m.writes.Add(1)
	if m.balancer != nil && name == "a" {
		return m.balancer(ctx, m.name)
	}
	if !m.isCut(m.site, m.name, name) {
		return "", false, nil
	}
	if m.refusal != "" {
		return m.refusal, false, nil
	}
	<-ctx.Done()
	return "", true, errors.New("no response")
}

func cutsOnlyN1(_ *site, node, destination string) bool { return node == "n1" && destination == "a" }

func TestLeaderThatIsCutOffHandsOverWithinTwoMinutes(t *testing.T) {
	s := (&site{isCut: cutsOnlyN1, otherConfig: []string{"n2"}}).run(t, 10*time.Minute)
	if len(s.handovers) != 1 || s.handovers[0] < time.Minute || s.handovers[0] > 2*time.Minute {
		t.Errorf("handovers after %v", s.handovers)
	}
	expect.Equal(t, "leader", s.leader.Load(), "n3")
	expect.Equal(t, "n1 is reported", slices.Equal(s.faults, []failover.Fault{{Node: "n1", Destination: "a", Error: "no response"}}), true)
}

func TestNoHandoverWithoutABetterNode(t *testing.T) {
	for name, s := range map[string]*site{
		"down for all":            {isCut: func(*site, string, string) bool { return true }},
		"flapping for all":        {isCut: func(s *site, _, _ string) bool { return time.Since(s.began)%(97*time.Second) > time.Second }},
		"each reaches only one":   {isCut: func(_ *site, node, to string) bool { return (node == "n1") == (to == "a") }},
		"different configuration": {isCut: cutsOnlyN1, otherConfig: []string{"n1"}},
	} {
		expect.Equal(t, name, len(s.run(t, time.Hour).handovers), 0)
	}
}

// A firewall bans whichever node sends much.
func TestHandoversThatDoNotHelpBecomeRare(t *testing.T) {
	s := (&site{isCut: func(s *site, node, _ string) bool { return node == s.leader.Load() }}).run(t, time.Hour)
	expect.Equal(t, "handovers in an hour", len(s.handovers), 5)
}

func TestFollowerIsReportedWithinAMinute(t *testing.T) {
	s := (&site{isCut: func(_ *site, node, to string) bool { return node == "n3" && to == "b" }}).run(t, time.Minute)
	expect.Equal(t, "faults", len(s.faults), 1)
}

func TestHealthyNodesAreTestedHourly(t *testing.T) {
	s := (&site{isCut: func(*site, string, string) bool { return false }}).run(t, 150*time.Minute)
	expect.Equal(t, "empty writes of three nodes to two destinations", s.writes.Load(), 3*3*2)
	expect.Equal(t, "faults", len(s.faults), 0)
}

func TestRefusalIsADenialOnlyIfAnotherNodeIsAccepted(t *testing.T) {
	s := (&site{isCut: cutsOnlyN1, refusal: "400"}).run(t, 10*time.Minute)
	expect.Equal(t, "handovers", len(s.handovers), 1)
	expect.Equal(t, "faults", len(s.faults), 1)

	s = (&site{isCut: func(*site, string, string) bool { return true }, refusal: "400", oldNode: "n3"}).run(t, time.Hour)
	expect.Equal(t, "handovers and faults if all are refused", len(s.handovers)+len(s.faults), 0)
}

// backend responds to an empty write as failover.Delivery does.
type backend func(ctx context.Context) (refusal string, isDenied bool, _ error)

func accepting(context.Context) (string, bool, error) { return "", false, nil }
func refusing(context.Context) (string, bool, error)  { return "HTTP 400", false, nil }
func resetting(context.Context) (string, bool, error) {
	return "", true, errors.New("connection reset")
}
func unauthorized(context.Context) (string, bool, error) { return "", true, errors.New("HTTP 401") }
func unavailable(context.Context) (string, bool, error)  { return "", false, errors.New("HTTP 503") }

func hanging(ctx context.Context) (string, bool, error) {
	<-ctx.Done()
	return "", true, errors.New("no response")
}

// behindBalancer returns a site whose balancer gives every third connection to broken. The nodes always connect in the
// order of their names. working returns how the other backends treat a node.
func behindBalancer(broken backend, working func(node string) backend) *site {
	var connections atomic.Int64
	return &site{
		isCut: func(*site, string, string) bool { return false },
		balancer: func(ctx context.Context, node string) (string, bool, error) {
			time.Sleep(time.Duration(1+slices.Index(names, node)) * time.Millisecond)
			if connections.Add(1)%3 == 0 {
				return broken(ctx)
			}
			return working(node)(ctx)
		},
	}
}

func TestBrokenBackendOfABalancerIsNotBlamedOnAFollower(t *testing.T) {
	for name, tt := range map[string]struct{ broken, working backend }{
		"it resets connections":          {resetting, accepting},
		"it hangs":                       {hanging, accepting},
		"it has an old password":         {unauthorized, accepting},
		"it refuses":                     {refusing, accepting},
		"the others refuse empty writes": {resetting, refusing},
	} {
		s := behindBalancer(tt.broken, func(string) backend { return tt.working }).run(t, time.Minute)
		if len(s.faults) > 0 {
			t.Errorf("%s: faults: %v", name, s.faults)
		}
	}
}

func TestFollowerWithAWrongPasswordIsReportedDespiteABrokenBackend(t *testing.T) {
	for name, broken := range map[string]backend{"resets": resetting, "hangs": hanging, "unavailable": unavailable} {
		s := behindBalancer(broken, func(node string) backend {
			if node == "n2" {
				return unauthorized
			}
			return accepting
		}).run(t, 5*time.Minute)
		if !slices.Equal(s.faults, []failover.Fault{{Node: "n2", Destination: "a", Error: "HTTP 401"}}) {
			t.Errorf("%s: faults: %v", name, s.faults)
		}
	}
}

func TestEmptyWriteIsNotRepeatedAtARateLimit(t *testing.T) {
	writes := func(all backend) int64 {
		return behindBalancer(all, func(string) backend { return all }).run(t, time.Minute).writes.Load()
	}
	limited := func(context.Context) (string, bool, error) { return "", false, egress.ErrLimited }
	expect.Equal(t, "fewer writes than during an outage", writes(limited) < writes(unavailable)/2, true)
}

func TestRepairOfAFollowerShowsWithinHalfAMinute(t *testing.T) {
	for repair := 2 * time.Minute; repair < 3*time.Minute; repair += 7 * time.Second {
		isCut := func(s *site, node, _ string) bool { return node == "n3" && time.Since(s.began) < repair }
		expect.Equal(t, "faults before the repair", len((&site{isCut: isCut}).run(t, repair).faults), 2)
		expect.Equal(t, "faults after the repair", len((&site{isCut: isCut}).run(t, repair+30*time.Second).faults), 0)
	}
}

func TestFollowerIsNotBlamedDuringAnOutageOfAllNodes(t *testing.T) {
	isCut := func(s *site, node, to string) bool {
		return node == "n3" || to == "a" && time.Since(s.began) > 2*time.Minute
	}
	faults := (&site{isCut: isCut}).run(t, 5*time.Minute).faults
	expect.Equal(t, "only the working destination", slices.Equal(faults, []failover.Fault{{Node: "n3", Destination: "b", Error: "no response"}}), true)
}
