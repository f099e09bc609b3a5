package failover

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/cluster"
)

// result is the outcome of one node's empty write to one destination.
type result struct {
	IsPassed bool   `json:"passed,omitempty"`
	IsDenied bool   `json:"denied,omitempty"` // see egress.Egress.ProbeAccess
	Error    string `json:"error,omitempty"`
	// A write that has passed was either accepted with 2xx, or refused.
	IsAccepted bool   `json:"accepted,omitempty"`
	Refusal    string `json:"refusal,omitempty"`
}

// results are one node's results, by destination.
type results map[string]result

// hasDenial reports whether the node is cut off from any destination.
func (r results) hasDenial() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r)), func(one result) bool { return one.IsDenied })
}

// survey has the results of all nodes at one moment. Followers that did not respond are missing.
type survey struct {
	leader    results
	followers map[string]results // by name
}

// Fault says that a node cannot deliver to a destination.
type Fault struct {
	Node, Destination string
	Error             string
}

// faults lists the followers that were denied where the leader has passed.
func (s survey) faults() (list []Fault) {
	for node, all := range s.followers {
		for destination, r := range all {
			if r.IsDenied && s.leader[destination].IsPassed {
				list = append(list, Fault{node, destination, r.Error})
			}
		}
	}
	return list
}

// gainedBy returns a stalled destination that a follower would deliver to as the leader. It returns "" if there is
// none, or if the follower would lose another destination. delivering lists those that work for the present leader.
func (s survey) gainedBy(follower string, stalled, delivering []string) string {
	other := s.followers[follower]
	for name, own := range s.leader {
		if own.IsPassed && !other[name].IsPassed {
			return ""
		}
		if other[name].IsDenied && (!own.IsDenied || slices.Contains(delivering, name)) {
			return ""
		}
	}
	for _, name := range stalled {
		if s.leader[name].IsDenied && other[name].IsPassed {
			return name
		}
	}
	return ""
}

// takeSurvey lets this node and the followers send their empty writes at the same time.
func (n *Node) takeSurvey(ctx context.Context, q question, followers []cluster.NodeStatus) survey {
	s := survey{followers: map[string]results{}}
	if len(followers) == 0 {
		return s
	}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, m := range followers {
		requests.Go(func() {
			all, err := n.ask(ctx, m.UUID, q)
			if err != nil {
				n.deps.Logger.Debug("a node has not tested its access to the destinations", "name", m.Name, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			s.followers[m.Name] = all
		})
	}
	s.leader = maps.Clone(n.sendEmptyWrites(ctx, q))
	requests.Wait()
	s.denyRefusals()
	return s
}

// denyRefusals counts a refusal as a denial if the destination has accepted the same write from another node.
func (s survey) denyRefusals() {
	nodes := append(slices.Collect(maps.Values(s.followers)), s.leader)
	for _, own := range nodes {
		for name, r := range own {
			isAccepted := func(other results) bool { return other[name].IsAccepted }
			if r.Refusal != "" && slices.ContainsFunc(nodes, isAccepted) {
				own[name] = result{IsDenied: true, Error: r.Refusal}
			}
		}
	}
}

func (n *Node) ask(ctx context.Context, uuid string, q question) (all results, _ error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout+writeTimeout/2)
	defer cancel()
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+uuid+Path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := n.deps.Cluster.RoundTripper(uuid).RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the node responded with %s", response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, bodyBytesMax)).Decode(&all)
	return all, err
}
