package merge

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/cutoff"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// switchovers has the open switchovers of all groups. The replicated state determines which are open.
type switchovers struct {
	state State
	since uint64        // last applied index when this node began to lead
	begun chan struct{} // signals that takeNew has something
	// slots and smallSlots are semaphores that limit how many groups are backfilled at the same time.
	slots, smallSlots chan struct{}

	mu     sync.RWMutex
	groups map[fsm.GroupID]*switchover
	fresh  []*switchover
}

// switchover is one change of a group's current source, from its entry in the log until its cutoffs have ended.
type switchover struct {
	source      standby.Source // the new current source of the group
	state       fsm.OpenSwitchover
	change      fsm.PastSwitchover
	isContinued bool // an earlier leader began this switchover, and may have backfilled some requests
	found       time.Time

	awaitsRound chan struct{} // closed if more requests must be buffered before the new source can be compared
	compared    chan struct{} // closed when the comparison is over
	backfilled  chan struct{} // closed when live requests of the new source are accepted
	replaced    chan struct{} // closed when the group has switched over again
	// These are set before backfilled is closed. Until then only the backfill uses them.
	cutoffs      *cutoff.Cutoffs
	succession   fill.Succession
	unlogged     *logscan.Samples       // takes the place of the cutoffs while backfillUnrelated runs
	taken        map[fsm.RequestID]bool // the requests that it has finished
	margin       time.Duration
	liveAt       time.Time // when live requests were first accepted
	total        fsm.SwitchoverCounters
	lackedMemory bool // a buffered request could not be decoded for lack of memory

	needed     atomic.Pointer[time.Time] // when the newest sample of a live request was last not above all cutoffs; at first, liveAt
	passed     atomic.Bool               // true after a live request that had samples above all cutoffs
	gapCounted atomic.Int64              // the largest gap that figures has returned
}

// newSwitchovers returns a new leader's registry of switchovers. It queues those that earlier leaders have left
// unfinished, so that Merger.Run continues them.
func newSwitchovers(state State) *switchovers {
	m := &switchovers{
		state: state, since: state.Applied(), begun: make(chan struct{}, 1), groups: make(map[fsm.GroupID]*switchover),
		slots: make(chan struct{}, backfillsMax), smallSlots: make(chan struct{}, smallBackfillsMax),
	}
	for _, g := range state.Groups() {
		m.findOrStart(g.ID)
	}
	return m
}

// StartSwitchover reports whether a group has an unfinished switchover. It starts one that this leader has not seen
// before.
func (m *Merger) StartSwitchover(id fsm.GroupID) bool { return m.switchovers.findOrStart(id) != nil }

// findOrStart returns the unfinished switchover of a group, or nil if there is none. If the state shows one that this
// leader has not seen yet, it starts it.
func (m *switchovers) findOrStart(id fsm.GroupID) *switchover {
	state, open := m.state.OpenSwitchover(id)
	if !open {
		return nil
	}
	m.mu.RLock()
	s := m.groups[id]
	m.mu.RUnlock()
	if s != nil && s.state.Index >= state.Index { // epochs restart if a group is forgotten, indexes do not
		return s
	}
	return m.start(id)
}

// start registers the switchover that the state shows as open for a group, and queues it for Merger.Run. An earlier
// switchover of the group is told that it was replaced. If there is no new switchover after all, start returns the
// registered one, which may be nil.
func (m *switchovers) start(id fsm.GroupID) *switchover {
	m.mu.Lock()
	defer m.mu.Unlock()
	g, _ := m.state.Group(id) // read the state again, now under the lock: the switchover may have ended
	before := m.groups[id]
	if g.OpenSwitchover == nil || before != nil && before.state.Index >= g.OpenSwitchover.Index {
		return before
	}
	if before != nil {
		close(before.replaced)
	}
	change := g.History[len(g.History)-1]
	s := &switchover{
		source: standby.Source{Group: g.ID, Name: change.To}, state: *g.OpenSwitchover, change: change,
		isContinued: g.OpenSwitchover.Index <= m.since, found: time.Now(),
		awaitsRound: make(chan struct{}), compared: make(chan struct{}), taken: map[fsm.RequestID]bool{},
		backfilled: make(chan struct{}), replaced: make(chan struct{}),
	}
	m.groups[g.ID] = s
	m.fresh = append(m.fresh, s)
	signal(m.begun)
	return s
}

// takeNew returns the switchovers that have started since its last call.
func (m *switchovers) takeNew() []*switchover {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := m.fresh
	m.fresh = nil
	return list
}

// remove frees a switchover that is no longer open.
func (m *switchovers) remove(s *switchover) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.groups[s.source.Group] == s {
		delete(m.groups, s.source.Group)
	}
}

// backfilling returns the switchover of a group if its backfill has not ended, or else nil.
func (m *switchovers) backfilling(id fsm.GroupID) *switchover {
	if s := m.findOrStart(id); s != nil && !isClosed(s.backfilled) {
		return s
	}
	return nil
}

// Turn is a live request's permission to be written. The zero value is for series that need no current source.
type Turn struct {
	epoch      uint64
	switchover *switchover // the one that made the source current; nil if it has no cutoffs, or no longer
	hasSource  bool
}

// Epoch returns the epoch in which the source is current.
func (t Turn) Epoch() uint64 { return t.epoch }

// AwaitTurn waits until the current source's buffered requests are in the log, because its live requests must follow
// them. It returns commit.ErrCurrentChanged if the epoch is over.
func (m *Merger) AwaitTurn(ctx context.Context, rq *decode.Request, epoch uint64) (Turn, error) {
	s, err := m.switchovers.awaitBackfill(ctx, rq, epoch)
	return Turn{epoch: epoch, switchover: s, hasSource: true}, err
}

// awaitBackfill waits until the group's backfill has ended, and returns the switchover whose cutoffs apply to rq, or
// nil if none is open. It returns commit.ErrCurrentChanged if rq must be routed again: the group has switched over
// again, or the backfill cannot begin until more of the source's requests are buffered.
func (m *switchovers) awaitBackfill(ctx context.Context, rq *decode.Request, epoch uint64) (*switchover, error) {
	s := m.findOrStart(rq.Source.Group)
	if s == nil {
		return nil, nil
	}
	if s.change.Epoch != epoch {
		return nil, commit.ErrCurrentChanged
	}
	if !isClosed(s.backfilled) {
		rq.Release() // the backfill needs that memory
	}
	awaitsRound := s.awaitsRound
	if isClosed(s.compared) {
		awaitsRound = nil
	}
	select {
	case <-s.backfilled:
		return s, nil
	case <-awaitsRound: // its next attempt goes into the buffer
		return nil, commit.ErrCurrentChanged
	case <-s.replaced:
		return nil, commit.ErrCurrentChanged
	case <-ctx.Done():
		return nil, fmt.Errorf("a switchover is under way; try again: %w", context.Cause(ctx))
	}
}

// recordLiveRequest records the newest sample of a live request, which determines when the cutoffs end. It reports
// whether the request must go through the cutoffs, either because they may drop a sample or because the largest gap is
// still being measured. The measurement ends after the margin at the latest, because some series may have ended, and
// series with their own timestamps have no `up`.
func (s *switchover) recordLiveRequest(c wire.Counts, now time.Time) (needsCutoffs bool) {
	if c.MaxTime <= s.cutoffs.Highest() {
		s.needed.Store(&now)
	} else {
		s.passed.Store(true)
	}
	isMeasuring := now.Sub(s.liveAt) <= s.margin && !s.cutoffs.IsGapMeasured()
	return c.MinTime <= s.cutoffs.Highest() || isMeasuring
}

// figures returns what a request adds to the group's history: its counts, and the largest gap if that has grown. The
// gap is the longest time, among all series, from the old source's last sample to the new source's first.
func (s *switchover) figures(backfilled, deduplicated uint64) fsm.SwitchoverCounters {
	added := fsm.SwitchoverCounters{Epoch: s.change.Epoch, Backfilled: backfilled, Deduplicated: deduplicated}
	if gap := s.cutoffs.LargestGap(); s.gapCounted.Swap(gap) != gap {
		added.LargestGap = gap
	}
	return added
}
