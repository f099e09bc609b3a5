package egress

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"path"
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
	// SamplesPerSecond is measured like Speed.
	SamplesPerSecond int64
	IsLinkFull       bool // requests have lately waited for a slow link, or for a slow storage
	Cuts             int  // requests of the last five minutes whose connection broke or fell silent
	Repeats          Repeats
	Refused          []RefusedJob
	Tenants          []RefusedTenant
}

// RefusedTenant is a tenant that a destination refuses or limits while it accepts others.
type RefusedTenant struct {
	Tenant  string
	Group   string // empty unless it is a single group of the tenant that waits
	Answer  string
	IsStuck bool // the tenant has failed stuckAfter times in a row, and each time the destination accepted others in between
}

// stuckAfter is how many failures show that a destination does not take a tenant. With the default pauses they take about two minutes.
const stuckAfter = 30

// String describes the refusal for people.
func (r RefusedTenant) String() string {
	if r.Group != "" {
		return fmt.Sprintf("fails for group %q: %s", path.Join(r.Tenant, r.Group), r.Answer)
	}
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
		dest = dest.WithoutReplay() // see ReplayError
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
	if d.target != nil {
		d.pace.describe(s)
		s.Repeats = d.repeats.summary()
	}
	if s.Refused = d.refused.listJobs(); s.State == Up && len(s.Refused) > 0 {
		s.Error = s.Refused[0].String()
	}
	for _, c := range listCursorIDs(dest)[1:] {
		apart := deliveries[c]
		if apart == nil {
			continue
		}
		s.Refused = append(s.Refused, apart.refused.listJobs()...)
		isUnanswered, failedAlone := apart.status.getFailures()
		lane, _ := fsm.ParseLane(c.tenant)
		switch state, why, since := apart.status.get(); {
		case state != Retrying && state != Blocked:
		case !isUnanswered || failedAlone > 1:
			s.Tenants = append(s.Tenants, RefusedTenant{lane.Tenant, lane.Name, why, failedAlone >= stuckAfter})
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

	// These fields are for the delivery of a lane.
	isUnanswered   bool   // the last request got no answer, or an error of the storage itself
	isFailing      bool   // nothing was accepted since the last failure
	failedAlone    int    // failures since the last success between which the destination accepted others
	othersAccepted uint64 // their accepted requests at the last failure
}

func (d *deliveryStatus) noteAccepted() {
	d.set(Up, "")
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isFailing, d.failedAlone = false, 0
}

// noteFailure shows a failure. For a lane, others is the delivery of all others.
func (d *deliveryStatus) noteFailure(state, why string, isUnanswered bool, others *delivery) {
	if d.set(state, why); others == nil {
		return
	}
	accepted := others.accepted.total()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isFailing && accepted != d.othersAccepted {
		d.failedAlone++
	}
	d.isUnanswered, d.isFailing, d.othersAccepted = isUnanswered, true, accepted
}

func (d *deliveryStatus) getFailures() (isUnanswered bool, alone int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.isUnanswered, d.failedAlone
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
