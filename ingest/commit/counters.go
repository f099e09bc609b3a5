package commit

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The replicated state counts the samples of each batch itself. This file counts everything else, and writes the counts into the log as
// entries of their own:
//
//	Add: deduplicated, duplicate and rejected samples ───┐
//	standby.Buffer.TakeCounts: requests of standbys ─────┴▶ Counters ─▶ takeEntry ─▶ log ─▶ fsm.Counters
//
// The counts are written every two seconds, before other nodes drop buffered requests, and before an answer to a request with deduplicated
// samples.

// CounterDeps are the parts of the node that Counters use.
type CounterDeps struct {
	Log *Log
	// StandbyCounts returns the changes in the counts of buffered requests since its last call.
	StandbyCounts func() map[standby.Source]fsm.StandbyCounters
	// Pending is the number of samples in the standby buffer by group, according to the replicated state.
	Pending           map[fsm.GroupID]uint64
	ExemplarsRejected prometheus.Counter
	Logger            *slog.Logger
}

// Counters collect counts until they are in the log. Each committed change keeps the equations of fsm.GroupCounters true, and is applied
// once. If it is unknown whether a change was committed, the same bytes are proposed again with the same number.
type Counters struct {
	deps   CounterDeps
	origin string      // unique id of this leader's counters
	over   atomic.Bool // true when this node no longer leads: from then on no counts are written to the log

	mu          sync.Mutex
	sources     map[standby.Source]*sourceCounts
	switchovers map[epochOfGroup]fsm.SwitchoverCounters
	standbys    map[fsm.GroupID]standbyCounts
	buffered    map[fsm.GroupID]uint64 // see SetPending
	// uncommitted has the ids of requests that are counted here, but whose counts are not in the log yet. Until then such a request is
	// answered 503. When the sender sends it again, it is not counted twice.
	uncommitted map[fsm.RequestID]struct{}

	committing chan struct{} // a lock for number and pending: this channel is full while commit runs
	number     uint64        // number of the last change of the counters
	pending    []byte        // last change of the counters, encoded; nil after the change is committed
}

// uncommittedMax limits the number of ids in uncommitted. At the limit all ids are forgotten, and the samples of their requests may be
// counted twice.
const uncommittedMax = 16384

// sourceCounts are the counts of one source since the last commit of the counters.
type sourceCounts struct {
	deduplicated uint64
	duplicate    uint64
	rejected     map[string]uint64 // rejected samples by reason
	standby      fsm.StandbyCounters
}

type epochOfGroup struct {
	group fsm.GroupID
	epoch uint64
}

// NewCounters returns the counters of one leadership.
func NewCounters(d CounterDeps) *Counters {
	return &Counters{
		deps: d, origin: uuid.NewV4().String(), sources: make(map[standby.Source]*sourceCounts),
		switchovers: make(map[epochOfGroup]fsm.SwitchoverCounters),
		standbys:    make(map[fsm.GroupID]standbyCounts), buffered: d.Pending,
		uncommitted: make(map[fsm.RequestID]struct{}), committing: make(chan struct{}, 1),
	}
}

// Close stops further commits when the leadership ends. The next leader has its own Counters.
func (c *Counters) Close() { c.over.Store(true) }

// Unwritten counts the contents of a request that are not in its batches.
type Unwritten struct {
	Source       standby.Source
	Deduplicated uint64
	Duplicate    uint64
	Rejections   decode.Rejections
	Exemplars    uint32 // rejected ones
	// Switchover is the request's contribution to the counters of the switchover that made its source current.
	Switchover fsm.SwitchoverCounters
}

// Add adds to the counts that the next commit writes.
func (c *Counters) Add(u Unwritten) {
	c.deps.ExemplarsRejected.Add(float64(u.Exemplars))
	hasSwitchover := u.Switchover != fsm.SwitchoverCounters{Epoch: u.Switchover.Epoch}
	hasCounts := u.Deduplicated+u.Duplicate > 0 || len(u.Rejections) > 0
	if !hasSwitchover && !hasCounts {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if hasSwitchover {
		c.addSwitchover(u.Source.Group, u.Switchover)
	}
	if hasCounts {
		s := c.countsOf(u.Source)
		s.duplicate += u.Duplicate
		s.deduplicated += u.Deduplicated
		s.addRejected(u.Rejections)
	}
}

// AddSource makes a source known to the replicated state with the next commit, even if it has no counts.
func (c *Counters) AddSource(s standby.Source) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countsOf(s)
}

// countsOf returns the counts of a source. The caller holds mu.
func (c *Counters) countsOf(s standby.Source) *sourceCounts {
	counts := c.sources[s]
	if counts == nil {
		counts = new(sourceCounts)
		c.sources[s] = counts
	}
	return counts
}

// addRejected adds rejected samples by reason. It skips rejections without samples, such as rejected exemplars.
func (s *sourceCounts) addRejected(list decode.Rejections) {
	for _, r := range list {
		if r.Samples == 0 {
			continue
		}
		if s.rejected == nil {
			s.rejected = make(map[string]uint64)
		}
		s.rejected[r.Reason] += r.Samples
	}
}

// addSwitchover adds the backfilled samples, deduplicated samples and largest gap of a switchover. The caller holds mu.
func (c *Counters) addSwitchover(id fsm.GroupID, d fsm.SwitchoverCounters) {
	key := epochOfGroup{id, d.Epoch}
	sum := c.switchovers[key]
	c.switchovers[key] = fsm.SwitchoverCounters{
		Epoch: d.Epoch, Backfilled: sum.Backfilled + d.Backfilled, Deduplicated: sum.Deduplicated + d.Deduplicated,
		LargestGap: max(sum.LargestGap, d.LargestGap),
	}
}

// AddBeforeResponse counts the samples of a live request that are not in its batches. If some were deduplicated, it
// also commits the counters, because that count would be lost if the leader died after the response. If the commit
// fails, the sender retries, and the request's id in c.uncommitted keeps it from being counted twice.
func (c *Counters) AddBeforeResponse(ctx context.Context, rq *decode.Request, u Unwritten) error {
	if u.Deduplicated == 0 {
		c.Add(u)
		return nil
	}
	id := rq.ID()
	c.mu.Lock()
	_, counted := c.uncommitted[id]
	if len(c.uncommitted) >= uncommittedMax {
		clear(c.uncommitted)
	}
	c.uncommitted[id] = struct{}{}
	c.mu.Unlock()
	if !counted {
		c.Add(u)
	}
	if err := c.commit(ctx); err != nil {
		return fmt.Errorf("deduplicated samples cannot be counted now; try again: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.uncommitted, id)
	return nil
}

// Commit commits all counters, including the standby buffer's counts of requests.
func (c *Counters) Commit(ctx context.Context) error {
	if !c.over.Load() {
		changes := c.deps.StandbyCounts()
		c.mu.Lock()
		for source, counts := range changes {
			c.countsOf(source).standby.Add(counts)
		}
		c.mu.Unlock()
	}
	return c.commit(ctx)
}

// commit writes the counters into the log. Concurrent calls run one at a time. Counts that arrive while the last entry
// is being committed are left for the next call; otherwise a busy source could keep commit from ever returning.
func (c *Counters) commit(ctx context.Context) error {
	select {
	case c.committing <- struct{}{}:
		defer func() { <-c.committing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for isLast := false; !c.over.Load(); {
		if c.pending == nil {
			var err error
			if c.pending, isLast, err = c.takeEntry(c.deps.Log.now()); err != nil {
				return fmt.Errorf("encode counters: %w", err)
			}
			if c.pending == nil {
				return nil
			}
		}
		// The log keeps the slice that it gets. After a failure pending is proposed again, so the log gets a copy.
		response, _, err := c.deps.Log.node.Propose(slices.Clone(c.pending), proposeTimeout).Wait(ctx)
		if err != nil {
			return fmt.Errorf("commit counters: %w", err)
		}
		c.pending = nil
		if err, failed := response.(error); failed {
			c.deps.Logger.Error("an update of the counters was inconsistent and is ignored; samples are not affected; please report this bug", "err", err)
		}
		if isLast {
			return nil
		}
	}
	return ErrNoLeader // this node no longer leads, and the next leader has counters of its own
}

// countersBytesMax keeps one change of the counters far below the size limit of a log entry.
const countersBytesMax = fsm.MaxEntryBytes / 4

// takeEntry removes as many counts as fit into one log entry, and returns that entry, or nil if there are no counts.
// isLast reports whether no counts remain.
func (c *Counters) takeEntry(now time.Time) (entry []byte, isLast bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasOthers := func() bool { return len(c.sources) > 0 || len(c.switchovers) > 0 }
	switch {
	case len(c.standbys) > 0: // these come only twice a second, so they cannot keep the others waiting
		entry, err = fsm.Encode(c.takeStandbyCounts())
	case hasOthers():
		entry, err = fsm.Encode(c.takeCountsForEntry(now))
	}
	return entry, len(c.standbys) == 0 && !hasOthers(), err
}

// takeCountsForEntry removes up to about countersBytesMax of counts and returns them as a command. It never splits the
// counts of one source. The caller holds mu. The command gets the next sequence number, so that the state applies it
// only once if it is proposed again.
func (c *Counters) takeCountsForEntry(now time.Time) (change *fsm.Counters) {
	size, groups := 0, make(map[fsm.GroupID]*fsm.GroupCounters)
	groupOf := func(id fsm.GroupID) *fsm.GroupCounters {
		if groups[id] == nil {
			groups[id] = &fsm.GroupCounters{Group: id}
			size += 100 + len(id.Tenant) + len(id.Name)
		}
		return groups[id]
	}
	for s, figures := range c.switchovers {
		if size >= countersBytesMax {
			break
		}
		g := groupOf(s.group)
		g.Switchovers = append(g.Switchovers, figures)
		size += 100
		delete(c.switchovers, s)
	}
	for source, counts := range c.sources {
		if size >= countersBytesMax {
			break
		}
		counts.addToGroup(groupOf(source.Group), source.Name)
		size += 300 + 2*len(source.Name) // the entry contains the source's name twice
		delete(c.sources, source)
	}
	c.number++
	change = &fsm.Counters{Origin: c.origin, Seq: c.number, Time: now.UnixMilli()}
	for _, g := range groups {
		change.Groups = append(change.Groups, *g)
	}
	return change
}

// addToGroup adds the counts of the source name to g. Each deduplicated, duplicate or rejected sample also counts as
// received, which keeps the state's equation true: received = accepted + deduplicated + duplicate + rejected.
func (s *sourceCounts) addToGroup(g *fsm.GroupCounters, name string) {
	received := s.deduplicated + s.duplicate
	for reason, n := range s.rejected {
		if g.Rejected == nil {
			g.Rejected = make(map[string]uint64)
		}
		g.Rejected[reason] += n
		received += n
	}
	g.Deduplicated += s.deduplicated
	g.Duplicate += s.duplicate
	if received > 0 {
		if g.Received == nil {
			g.Received = make(map[string]uint64)
		}
		g.Received[name] += received
	}
	if g.Standby == nil {
		g.Standby = make(map[string]fsm.StandbyCounters)
	}
	g.Standby[name] = s.standby // added even if all counts are zero, because the entry makes the source known to the replicated state
}

// The outcomes of the standbys' samples go into the log with the other counters, in entries of their own.

// standbyCounts are the outcomes of a group since the last commit.
type standbyCounts struct {
	outcomes     standby.Outcomes
	alsoReceived uint64
}

// AddOutcomes counts samples whose requests have left the standby buffer. alsoReceived is how many of them are also
// included in the group's other counters.
func (c *Counters) AddOutcomes(id fsm.GroupID, outcomes standby.Outcomes, alsoReceived uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.standbys[id]
	for o, samples := range outcomes {
		counts.outcomes[o] += samples
	}
	counts.alsoReceived += alsoReceived
	c.standbys[id] = counts
}

// SetPending notes how many samples of each group are in the standby buffer. Each group whose number has changed gets
// an entry in c.standbys, even an empty one, so that the next commit includes the group.
func (c *Counters) SetPending(pending map[fsm.GroupID]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	noteChanges := func(among map[fsm.GroupID]uint64) {
		for id := range among {
			if counts := c.standbys[id]; pending[id] != c.buffered[id] {
				c.standbys[id] = counts
			}
		}
	}
	noteChanges(pending)
	noteChanges(c.buffered)
	c.buffered = pending
}

// standbyGroupBytes is an upper bound on the encoded size of one group's counts, excluding its names.
const standbyGroupBytes = 400

// takeStandbyCounts removes as many groups' outcomes from c.standbys as fit into one log entry, and returns them as a
// command with the next sequence number. Withheld and unexamined samples are counted by reason. Pending is the number
// of samples that are still in the standby buffer, and AlsoReceived is how many of the counted ones are in the group's
// other counters too. The caller holds mu.
func (c *Counters) takeStandbyCounts() *fsm.StandbyCounts {
	c.number++
	change, size := &fsm.StandbyCounts{Origin: c.origin, Seq: c.number}, 0
	for id, counts := range c.standbys {
		if size += standbyGroupBytes + len(id.Tenant) + len(id.Name); size > countersBytesMax {
			break
		}
		samples := fsm.StandbySamples{
			Stored: counts.outcomes[standby.Stored], Covered: counts.outcomes[standby.Covered],
			Withheld: map[string]uint64{}, Unexamined: map[string]uint64{},
			Pending: c.buffered[id], AlsoReceived: counts.alsoReceived,
		}
		for i, n := range counts.outcomes {
			switch o := standby.Outcome(i); {
			case n == 0, o == standby.Stored, o == standby.Covered:
			case o.IsWithheld():
				samples.Withheld[o.String()] = n
			default:
				samples.Unexamined[o.String()] = n
			}
		}
		change.Groups = append(change.Groups, fsm.GroupStandbyCounts{Group: id, Samples: samples})
		delete(c.standbys, id)
	}
	return change
}
