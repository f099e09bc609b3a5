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
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/admission"
)

const (
	tickInterval = 5 * time.Second
	// stalledAfter is how long a destination must have got nothing before the leader looks for a successor.
	stalledAfter = time.Minute
	// failingMin is for how much of that time its requests must have failed. A request that hangs fails only at its timeout.
	failingMin = 30 * time.Second
	// winsNeeded is the number of surveys in a row in which one follower must do better than the leader.
	winsNeeded = 3

	// The pauses between the starts of two surveys.
	pauseToConfirm = 10 * time.Second // something has changed, or the last result needs confirmation
	pauseIfFaulty  = 20 * time.Second // a follower is reported, and its operator waits to see that a repair has worked
	pauseIfDenied  = time.Minute
	pauseIfHealthy = time.Hour

	transferTimeout = 30 * time.Second
)

// leadership is what a leader remembers between its ticks.
type leadership struct {
	*Node
	progress map[string]progress // by destination
	// situation describes the nodes and destinations at the last survey. A change makes the next one due.
	situation string
	surveyed  time.Time
	pause     time.Duration
	suspects  []Fault        // the faults of the last survey, which the next one must confirm
	wins      map[string]int // by follower
	hadRoom   time.Time
}

// progress is when the delivery to a destination last advanced or had nothing to do, and when it last was not failing.
type progress struct {
	delivered    uint64
	moved, wasUp time.Time
}

// RunOnLeader takes surveys, and hands the leadership over if necessary, until ctx is done.
func (n *Node) RunOnLeader(ctx context.Context) error {
	defer n.faults.Store(nil)
	l := &leadership{Node: n, surveyed: time.Now(), hadRoom: time.Now()}
	for range periodic.Ticks(ctx, tickInterval) {
		members := n.deps.Cluster.Nodes()
		i := slices.IndexFunc(members, func(m cluster.NodeStatus) bool { return m.Leader })
		if i < 0 || len(members) == 1 {
			n.faults.Store(nil)
			continue
		}
		// If the successor turns out to be no better, the leadership must not circle quickly.
		patience := time.Duration(1) << min(len(Handovers(members)), 6)
		l.checkRoom(ctx, &members[i], members, patience)
		l.checkDelivery(ctx, &members[i], members, patience)
	}
	return nil
}

// checkRoom hands over if this node's disk is unusable, and the other nodes can accept writes without it.
func (l *leadership) checkRoom(ctx context.Context, self *cluster.NodeStatus, members []cluster.NodeStatus, patience time.Duration) {
	if self.Health().HasRoom {
		l.hadRoom = time.Now()
		return
	}
	// A disk that has just become full may still free its spare files, so one tick is not enough.
	if time.Since(l.hadRoom) > patience*tickInterval*3/2 && admission.SpareVoters(members) >= 0 {
		l.handOver(ctx, self.Name, "", "its disk is full")
	}
}

// checkDelivery takes a survey if one is due, and acts on its results.
func (l *leadership) checkDelivery(ctx context.Context, self *cluster.NodeStatus, members []cluster.NodeStatus, patience time.Duration) {
	statuses := slices.DeleteFunc(l.deps.Delivery.Status(), func(s egress.Status) bool {
		return !s.Configured || s.State == egress.Paused
	})
	stalled, delivering := l.trackProgress(statuses, patience*stalledAfter)
	followers := slices.DeleteFunc(slices.Clone(members), func(m cluster.NodeStatus) bool {
		return m.Leader || !m.Health().IsGood() || reportOf(&m).Credentials == 0
	})
	if !l.isSurveyDue(followers, stalled) || ctx.Err() != nil {
		return
	}
	s := l.takeSurvey(ctx, l.makeQuestion(statuses), followers)
	if ctx.Err() != nil {
		return
	}
	l.pause = pauseIfHealthy
	if len(stalled) > 0 || s.leader.hasDenial() || len(s.followers) < len(followers) {
		l.pause = pauseIfDenied
	}
	l.recordFaults(s)
	wins := l.wins
	l.wins = map[string]int{}
	for _, m := range followers {
		gained := s.gainedBy(m.Name, stalled, delivering)
		// The successor's relabelling rules and limits take effect, and might drop the backlog.
		if gained == "" || m.Info.ConfigHash != self.Info.ConfigHash {
			continue
		}
		l.pause = pauseToConfirm
		l.wins[m.Name] = wins[m.Name] + 1
		if l.wins[m.Name] >= winsNeeded {
			l.wins = nil
			l.handOver(ctx, self.Name, m.Name, fmt.Sprintf("it could not deliver to %s (%s)", gained, s.leader[gained].Error))
			return
		}
	}
}

// trackProgress returns the destinations that are failing and have got nothing for the given time, and those that work.
func (l *leadership) trackProgress(statuses []egress.Status, after time.Duration) (stalled, delivering []string) {
	now, before := time.Now(), l.progress
	l.progress = map[string]progress{}
	for _, s := range statuses {
		d, _ := l.deps.State.Destination(s.Name)
		p, isKnown := before[s.Name]
		if !isKnown || d.Delivered != p.delivered || s.State == egress.Up && d.Backlog.Entries == 0 {
			p.delivered = d.Delivered
			p.moved = now
		}
		if !isKnown || s.State == egress.Up {
			p.wasUp = now
		}
		l.progress[s.Name] = p
		if s.State == egress.Up {
			delivering = append(delivering, s.Name)
		} else if now.Sub(p.moved) >= after && now.Sub(p.wasUp) >= failingMin {
			stalled = append(stalled, s.Name)
		}
	}
	return stalled, delivering
}

// isSurveyDue reports whether to take a survey now, and if so, records its start.
func (l *leadership) isSurveyDue(followers []cluster.NodeStatus, stalled []string) bool {
	situation := fmt.Sprint(l.Report().Credentials, stalled, l.deps.State.HoldsBatches())
	for i := range followers {
		situation += fmt.Sprint(" ", followers[i].UUID, reportOf(&followers[i]).Credentials)
	}
	if situation != l.situation {
		l.pause = pauseToConfirm
	}
	if time.Since(l.surveyed) < l.pause-tickInterval/2 {
		return false
	}
	l.situation = situation
	l.surveyed = time.Now()
	return true
}

// makeQuestion chooses a tenant for each destination, because a storage may deny unknown ones. It takes the tenant
// with the newest sample among those that the destination does not refuse.
func (l *leadership) makeQuestion(statuses []egress.Status) question {
	q, groups := question{Tenants: map[string]string{}}, l.deps.State.Groups()
	for _, s := range statuses {
		var tenant string
		var newest int64
		for i := range groups {
			g := &groups[i]
			isOfGroup := func(refused egress.RefusedTenant) bool { return refused.Tenant == g.ID.Tenant }
			if g.NewestAccepted > newest && !slices.ContainsFunc(s.Tenants, isOfGroup) {
				tenant = g.ID.Tenant
				newest = g.NewestAccepted
			}
		}
		q.Tenants[s.Name] = tenant
	}
	return q
}

// recordFaults publishes the faults that two surveys in a row have found. A published fault stays while the follower is
// denied, even if the storage is now down for the leader too.
func (l *leadership) recordFaults(s survey) {
	type key struct{ node, destination string }
	confirmed := map[key]Fault{}
	for _, f := range l.faults.Load() {
		if s.followers[f.Node][f.Destination].IsDenied {
			confirmed[key{f.Node, f.Destination}] = f
		}
	}
	found := s.faults()
	for _, f := range found {
		if slices.ContainsFunc(l.suspects, func(old Fault) bool { return old.Node == f.Node && old.Destination == f.Destination }) {
			confirmed[key{f.Node, f.Destination}] = f
		} else {
			l.pause = pauseToConfirm
		}
	}
	l.suspects = found
	l.faults.Store(slices.Collect(maps.Values(confirmed)))
	if len(found) > 0 {
		l.pause = min(l.pause, pauseIfFaulty)
	}
}

// handOver transfers the leadership to the named node, or to the best one if to is empty. It does not stop delivery
// first, because that would last for the whole term if the transfer failed.
func (l *leadership) handOver(ctx context.Context, self, to, reason string) {
	l.deps.Logger.Warn("this node hands the leadership over", "to", to, "reason", reason)
	transfer, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	// A transfer that succeeds cancels ctx.
	if err := l.deps.Cluster.TransferLeadership(transfer, to); err != nil && ctx.Err() == nil {
		l.deps.Logger.Warn("cannot hand the leadership over; this node tries again later", "err", err)
		return
	}
	l.handovers.Store(append(l.Report().Handovers, api.Handover{At: l.deps.Now(), From: self, Reason: reason}))
}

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
