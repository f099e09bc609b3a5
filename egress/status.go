package egress

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// The states of a destination.
const (
	Up       = "up"
	Retrying = "retrying" // the last attempt failed, and is made again
	Blocked  = "blocked"  // the destination accepts nothing until an operator changes something
	Paused   = "paused"   // an operator has paused the destination, and no request is in flight
)

// Status is the state of a destination as this node sees it. Only the leader knows State and Error: on other nodes State says only whether
// the destination is paused or missing in the file.
type Status struct {
	Name       string
	URL        string // the URL without credentials
	State      string
	Error      string        // why the destination is not up, or what it refuses
	Since      time.Time     // when the destination came into this State
	Oldest     time.Duration // age of the oldest batch of the backlog; zero if there is none
	Configured bool          // this node's configuration file has the destination
	Leading    bool          // this node leads, so it knows State and Error
	Speed      int64         // recent bytes per second while a request is in flight; 0: not known
	Refused    []RefusedJob
	Tenants    []RefusedTenant
}

// RefusedTenant is a tenant that a destination refuses or limits while it accepts others.
type RefusedTenant struct {
	Tenant  string
	Answer  string
	IsStuck bool // the tenant has failed stuckAfter times in a row, and each time the destination accepted others in between
}

// stuckAfter is how many failures show that a destination does not take a tenant. With the default pauses they take about two minutes.
const stuckAfter = 30

// String describes the refusal for people.
func (r RefusedTenant) String() string {
	return fmt.Sprintf("refuses or limits tenant %q: %s", r.Tenant, r.Answer)
}

// Status returns what this node knows about all destinations, by name: those of the log, and those of the file that are not registered yet.
func (e *Egress) Status() []Status {
	e.mu.Lock()
	targets, deliveries, problems := maps.Clone(e.targets), maps.Clone(e.deliveries), maps.Clone(e.problems)
	leading := e.leading
	e.mu.Unlock()

	var list []Status
	for _, dest := range e.options.State.Destinations() {
		s := Status{Name: dest.Name, URL: dest.URL, Configured: targets[dest.Name] != nil, Oldest: e.ageOfBacklog(&dest), Leading: leading}
		delete(targets, dest.Name)
		switch d := deliveries[cursorID{destination: dest.Name}]; {
		case d != nil:
			s.describeDeliveries(d, &dest, deliveries)
		case dest.Paused:
			s.State = Paused
		case !s.Configured:
			s.State, s.Error = Blocked, "not in this node's configuration"
		default:
			s.State = Up
		}
		list = append(list, s)
	}
	for name, t := range targets {
		s := Status{Name: name, URL: t.public, Configured: true, Leading: leading, State: Blocked, Error: "not registered yet"}
		if problems[name] != "" {
			s.Error = "cannot be registered: " + problems[name]
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// describeDeliveries adds to a status what only the leader's deliveries to the destination know.
func (s *Status) describeDeliveries(d *delivery, dest *fsm.Destination, deliveries map[cursorID]*delivery) {
	s.State, s.Error, s.Since = d.status.get()
	s.Speed = d.metrics.speed.Load()
	if s.Refused = d.refused.listCauses(); s.State == Up && len(s.Refused) > 0 {
		s.Error = s.Refused[0].String()
	}
	for _, c := range listCursorIDs(dest)[1:] {
		apart := deliveries[c]
		if apart == nil {
			continue
		}
		s.Refused = append(s.Refused, apart.refused.listCauses()...)
		apart.mu.Lock()
		isUnanswered, failedAlone := apart.isUnanswered, apart.failedAlone
		apart.mu.Unlock()
		switch state, why, since := apart.status.get(); {
		case state != Retrying && state != Blocked:
		case !isUnanswered || failedAlone > 1:
			s.Tenants = append(s.Tenants, RefusedTenant{c.tenant, why, failedAlone >= stuckAfter})
		case s.State == Up: // the destination is down, and the other tenants have sent nothing that would show it
			s.State, s.Error, s.Since = state, why, since
		}
	}
	if s.State == Up && len(s.Tenants) > 0 {
		s.Error = s.Tenants[0].String()
	}
}

// ageSearchMax bounds the entries that are read to find the oldest batch of a backlog.
const ageSearchMax = 4096

// ageOfBacklog reads the log for the first batch above the cursor. Every node has the same log, so this works on followers as well.
func (e *Egress) ageOfBacklog(dest *fsm.Destination) time.Duration {
	if dest.Backlog.Entries == 0 {
		return 0
	}
	c, cursor := lowestCursor(dest)
	for next, err := range e.options.readLog(context.Background(), c, cursor, min(e.options.State.Applied(), cursor+ageSearchMax)) {
		if err != nil {
			e.options.Logger.Warn("cannot read the raft log, so the status does not show the age of a backlog", "destination", c.destination, "err", err)
			break
		}
		if next.kind == acceptedBatch {
			return max(e.options.Now().Sub(time.UnixMilli(next.Time)), 0)
		}
	}
	return 0
}

// deliveryStatus is the state of one delivery as Status shows it. Its changes are logged for debugging: operators see problems instead.
type deliveryStatus struct {
	log *slog.Logger
	now func() time.Time

	mu    sync.Mutex
	state string
	err   string
	since time.Time
}

// set changes the shown state. err says why the destination is not up.
func (d *deliveryStatus) set(state, err string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.state != state {
		d.since = d.now()
		d.log.Debug("destination has changed its state", "state", state, "err", err)
	}
	d.state, d.err = state, err
}

func (d *deliveryStatus) get() (state, err string, since time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.state, d.err, d.since
}
