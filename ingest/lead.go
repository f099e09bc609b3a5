package ingest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/ingest/tracker"
)

const (
	tickInterval      = 500 * time.Millisecond // how often the switchover rule is asked
	ticksToCommit     = 4                      // ticks between two commits of the counters
	ticksToForget     = 120                    // ticks between two searches for silent sources
	lastCommitTimeout = time.Second            // how long a leader that stops may take to commit the last counters

	linesPerSecond, linesBurst = 1, 100 // limits for log lines about events that a client can cause very often
)

// leadership is what a leader knows besides the replicated state. It exists while this node leads.
type leadership struct {
	*Handler
	tracker     *tracker.Tracker
	switchovers *switchover.Switchovers
	fills       *fills
	counters    *counters
	ready       chan struct{} // closed when this node has copied the standby buffers of the other nodes that answer
	lines       *rate.Limiter // limits log lines about events that a client can cause very often; see linesPerSecond
	compression *compression
	since       time.Time
	ignored     recentlyIgnored

	learning   chan struct{} // locked while learnIntervals runs; guards hasLearned
	hasLearned bool
}

func (h *Handler) newLeadership() *leadership {
	l := &leadership{
		Handler: h, counters: newCounters(h), ready: make(chan struct{}), lines: rate.NewLimiter(linesPerSecond, linesBurst),
		compression: newCompression(h.state), since: h.now(), learning: make(chan struct{}, 1),
		ignored: recentlyIgnored{byName: map[string]Ignored{}},
	}
	l.tracker = tracker.New(h.standbys.LatestArrival(), tracker.Deps{
		State: h.state, Now: h.now, Options: func() *tracker.Options { return &h.options.Load().tracked }, AnswerTime: commitTimeout,
		Forget: l.dropRequestsOfSilentSource,
	})
	for _, s := range h.standbys.Sources() {
		l.tracker.LearnInterval(s.Group, s.Name, h.standbys.Arrivals(s))
	}
	l.switchovers = switchover.New(switchover.Deps{
		State: h.state, Log: h.entries, Buffer: h.standbys, Logger: h.log, Now: h.now, Backfill: l.backfill, Commit: l.commitCommand,
		Present: l.tracker.BatchTime,
		Options: func() switchover.Options {
			o := h.options.Load()
			return switchover.Options{Labels: wire.Labels{Pairs: o.Pairs}, Margin: o.Margin, ClockSkewGuard: o.ClockSkewGuard}
		},
		CutoffSeconds: h.metrics.cutoffs, TotalSeconds: h.metrics.switchovers,
	})
	l.fills = newFills(l)
	return l
}

// Lead does the background work of a leader until ctx ends: it asks the switchover rule, carries out switchovers, commits counters and
// forgets silent sources. Call it while the node leads, after all entries of earlier terms are applied.
func (h *Handler) Lead(ctx context.Context) error {
	if requests, err := h.standbys.Load(); err != nil {
		h.log.Warn("the saved standby buffer is incomplete; a switchover may leave a gap", "requests", requests, "err", err)
	}
	l := h.newLeadership()
	h.leadership.Store(l)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer l.metrics.groups.Set(0)
	defer l.counters.over.Store(true)
	defer h.leadership.CompareAndSwap(l, nil)
	buffering, endBuffering := context.WithCancel(context.WithoutCancel(ctx)) // the standby buffer keeps working until the last counters are committed
	defer endBuffering()
	tasks.Go(func() { h.standbys.Lead(buffering, l.replicatedStandbyCounts(), func() { close(l.ready) }) })
	tasks.Go(func() { l.switchovers.Run(ctx, l.ready) })
	tasks.Go(func() { l.fills.run(ctx) })

	ticks := time.NewTicker(tickInterval)
	defer ticks.Stop()
	var failing time.Time
	for n := 1; ; n++ {
		select {
		case <-ctx.Done():
			l.commitLastCounters(ctx)
			return nil
		case <-ticks.C:
		}
		if l.gate() == nil {
			l.tracker.NoteAccepting(tickInterval)
		}
		l.checkGroups(ctx)
		if n%ticksToForget == 0 {
			l.tracker.ForgetSilent()
			for _, s := range l.standbys.Sources() {
				l.tracker.ForgetUnknown(s.Group, s.Name)
			}
			l.metrics.groups.Set(float64(len(l.tracker.Groups())))
		}
		if n%ticksToCommit != 0 {
			continue
		}
		l.setClocksBack(ctx)
		switch err := l.commitAllCounters(ctx); {
		case err != nil && failing.IsZero():
			failing = time.Now()
			l.log.Warn("cannot write the counters to the raft log; the leader tries again", "err", err)
		case err == nil && !failing.IsZero():
			l.log.Info("the counters are written to the raft log again", "duration", time.Since(failing))
			failing = time.Time{}
		}
	}
}

// checkGroups asks the switchover rule for every group, and so finds silent sources. First it drops buffered requests that are no longer
// needed. It proposes all switchovers before it waits for one. So many groups that lose their source at the same time share a few fsyncs.
func (l *leadership) checkGroups(ctx context.Context) {
	buffered := l.standbys.Sources()
	l.fills.noteStandbys(buffered)
	for _, s := range buffered {
		if before, ok := l.tracker.DeliveredBefore(s.Group, s.Name); ok {
			l.standbys.DropBefore(s, l.fills.dropLimit(s.Group, before))
		}
	}
	var proposed []*proposedSwitchover
	for _, id := range l.tracker.Groups() {
		l.switchovers.FindOrStart(id) // a switchover may be committed although its proposal has timed out
		if e := l.proposeSwitchover(ctx, id); e != nil {
			proposed = append(proposed, e)
		}
	}
	for _, e := range proposed {
		if err := l.awaitSwitchover(ctx, e); err != nil && ctx.Err() == nil {
			l.log.Warn("a switchover may have failed; the leader tries again if it is still needed", "tenant", e.Group.Tenant, "group", e.Group.Name, "source", e.To, "err", err)
		}
	}
}

// dropRequestsOfSilentSource drops the buffered requests of a silent source, before the tracker forgets the source. It returns false, and
// drops nothing, while a switchover may need the requests, or if the leadership has ended. A slow request may outlive its leadership, whose
// tracker has not heard the sources since.
func (l *leadership) dropRequestsOfSilentSource(id fsm.GroupID, source string) bool {
	if l.leadership.Load() != l {
		return false
	}
	if s := l.switchovers.FindOrStart(id); s != nil && !s.IsBackfilled() {
		return false
	}
	requests := l.standbys.DropBefore(standby.Source{Group: id, Name: source}, math.MaxInt64)
	if l.lines.Allow() {
		l.log.Warn("a silent source is forgotten, and its buffered requests are dropped",
			"tenant", id.Tenant, "group", id.Name, "source", source, "requests", requests)
	}
	return true
}

// needsBufferedRequests says whether the buffered requests of a source may still be needed. That is so for a standby, and while a
// switchover of the group may still backfill them.
func (h *Handler) needsBufferedRequests(s standby.Source) bool {
	current, _, _ := h.state.Current(s.Group)
	open, _ := h.state.OpenSwitchover(s.Group)
	return current != s.Name || open.HoldsLog()
}

// arrivalTime returns the arrival time for a standby's request that arrives now.
func (h *Handler) arrivalTime() time.Time {
	if l := h.leadership.Load(); l != nil {
		return l.tracker.ArrivalTime()
	}
	return h.now()
}

// commitLastCounters commits the counters when this node stops leading. It does nothing if this node can no longer commit.
func (l *leadership) commitLastCounters(ctx context.Context) {
	if !l.node.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastCommitTimeout)
	defer cancel()
	if err := l.commitAllCounters(ctx); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		l.log.Warn("this node stopped leading before it could write its last counts; some counters stay too low, but no sample is lost", "err", err)
	}
}

// commitCommand proposes a command to the log, and waits until it is applied.
func (l *leadership) commitCommand(ctx context.Context, command any) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return awaitApplied(ctx, l.node.Propose(encodeCommand(command), proposeTimeout))
}

// awaitApplied waits until an entry is applied. It returns an error if the entry was not committed, or if the replicated state did not
// accept it.
func awaitApplied(ctx context.Context, f Future) error {
	response, _, err := f.Wait(ctx)
	if rejected, _ := response.(error); err == nil {
		err = rejected
	}
	return err
}

// encodeCommand encodes a command for the log. The names in the command were checked before, so encoding does not fail.
func encodeCommand(command any) []byte {
	entry, err := fsm.Encode(command)
	if err != nil {
		panic(fmt.Sprintf("BUG: %T cannot be encoded: %v", command, err))
	}
	return entry
}

// AddSourceToState adds a standby to the replicated state, so that an operator's command can name the standby. Otherwise the state would
// learn the name only with the next counters. It does not add a source that this leader has never seen.
func (h *Handler) AddSourceToState(ctx context.Context, id fsm.GroupID, source string) error {
	l := h.leadership.Load()
	if l == nil {
		return nil
	}
	if l.tracker.Knows(id, source) {
		l.counters.updateSourceCounts(standby.Source{Group: id, Name: source}, func(*sourceCounts) {})
	}
	return l.commitAllCounters(ctx)
}

// ForgetSource forgets a source and drops its buffered requests. An operator's command calls it before it removes the source from the
// replicated state. A source that is current or has buffered requests must be silent, because its next request would bring it
// back. Requests that arrive during the call stay in the buffer.
func (h *Handler) ForgetSource(ctx context.Context, id fsm.GroupID, source string) error {
	l, until := h.leadership.Load(), h.standbys.LatestArrival().UnixMicro()+1
	state, _ := h.state.Group(id)
	if l == nil || state.Pinned == source || state.Current == source && state.HasOtherSources(source) {
		return nil // the operator's command will fail later, and its error says why
	}
	key := standby.Source{Group: id, Name: source}
	_, buffered := h.standbys.OldestArrival(key)
	switch left := l.tracker.SilenceUntilForgotten(id, source); {
	case left > 0 && (buffered || state.Current == source):
		return fmt.Errorf("%w: the source may still send; stop the source, and try again in %v", fsm.ErrInUse, left.Round(time.Second)+time.Second)
	case buffered && state.Current == source:
		return fmt.Errorf("%w: the source is being backfilled; try again", fsm.ErrInUse)
	}
	l.tracker.Forget(id, source)
	if buffered {
		h.log.Info("an operator's command forgets a source: its buffered requests are dropped",
			"tenant", id.Tenant, "group", id.Name, "source", source, "requests", h.standbys.DropBefore(key, until))
	}
	return l.commitAllCounters(ctx)
}

// Sources returns the leader's observations of a group's sources, sorted by name. It returns nil if this node does not lead.
func (h *Handler) Sources(id fsm.GroupID) []tracker.SourceStatus {
	if l := h.leadership.Load(); l != nil {
		return l.tracker.Sources(id)
	}
	return nil
}

// PartialSource is a current source that delivers fewer samples than a standby of its group.
type PartialSource = tracker.Partial

// PartialSources lists the current sources that send clearly fewer samples than a standby. Only the leader knows them.
func (h *Handler) PartialSources() []PartialSource {
	if l := h.leadership.Load(); l != nil {
		return l.tracker.PartialSources()
	}
	return nil
}

// NameConflict describes several servers of a group that send under one name, or without a name.
type NameConflict = tracker.NameConflict

// DifferingLabel is a label that tells servers of one group apart.
type DifferingLabel = tracker.DifferingLabel

// DifferingLabels returns such a label for each group in which this node has found one as the leader. That is a hint for
// the explanation of a problem, and proves nothing.
func (h *Handler) DifferingLabels() map[fsm.GroupID]DifferingLabel {
	if l := h.leadership.Load(); l != nil {
		return l.tracker.DifferingLabels()
	}
	return nil
}

// NameConflictsAfter is how long a new leader needs to find every name conflict.
const NameConflictsAfter = tracker.NameConflictsAfter

// NameConflicts lists the name conflicts that this node has found since it leads.
func (h *Handler) NameConflicts() []NameConflict {
	if l := h.leadership.Load(); l != nil {
		return l.tracker.NameConflicts()
	}
	return nil
}
