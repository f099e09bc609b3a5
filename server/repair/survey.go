package repair

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/wal"
)

// span is the range of log indexes (from, to].
type span struct{ from, to uint64 }

// has reports whether a log index is within the span, which excludes from and includes to.
func (s span) has(index uint64) bool { return s.from < index && index <= s.to }

// survey is what can still be read from a damaged directory.
type survey struct {
	logDir   string
	nodes    []cluster.NodeStatus // of the last configuration that is whole
	snapshot uint64               // index of the snapshot that state began with; 0 without one
	state    *fsm.FSM             // with the entries above snapshot applied
	failure  error                // why state has not applied an entry
	isExact  bool                 // no entry after the snapshot is lost so far, so state equals the node's
	exactTo  uint64               // the last index at which state was exact, once isExact is false
	// destinations have their cursors as of the last moment at which state was exact.
	destinations map[string]*fsm.Destination
	reached      map[string]progress // by destination, from the cursor commands after that moment
	notAccepted  map[uint64]bool     // indexes of batches
	tenants      map[string]bool     // of the accepted batches
	level        uint64              // the feature level of the cluster, or the least that its batches need
	retention    fsm.Retention
	lost         []lostRun
	newest       samplePeriod // of the last accepted batch so far
	last         uint64       // index of the last whole entry
	lastTerm     uint64
}

// readDir reads the newest whole snapshot and all whole entries. It applies the entries after the snapshot to a state,
// and records which ranges of indexes are lost: between intact entries, before the first one, and after the last one.
func readDir(ctx context.Context, dir string) (*survey, error) {
	meta, image, err := cluster.PeekSnapshotMeta(dir)
	if err != nil {
		return nil, err
	}
	s := &survey{
		logDir: filepath.Join(dir, "wal"), nodes: cluster.NodesOf(meta.Configuration), snapshot: meta.Index,
		lastTerm: meta.Term, isExact: true, notAccepted: map[uint64]bool{}, tenants: map[string]bool{},
		reached: map[string]progress{},
	}
	s.state = fsm.New(fsm.Options{Fatal: func(err error) { s.failure = err }})
	if s.snapshot > 0 {
		if err := s.state.Restore(io.NopCloser(bytes.NewReader(image))); err != nil {
			return nil, err
		}
	}
	var firstWhole uint64
	first, last, err := wal.Salvage(s.logDir, func(e wal.Entry) error {
		if firstWhole == 0 {
			firstWhole = e.Index
			s.recordLostRun(span{e.Index - 1, e.Index - 1}) // whether the log began here is known only at the end
		} else if e.Index > s.last+1 {
			s.recordLostRun(span{s.last, e.Index - 1})
		}
		if e.Index > max(s.last, s.snapshot)+1 {
			s.leaveState()
		}
		s.last, s.lastTerm = e.Index, e.Term
		s.read(e)
		if s.failure != nil {
			return s.failure
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	if s.isExact {
		s.destinations = s.destinationsInState()
	}
	s.level, s.retention = max(s.level, s.state.FeatureLevel()), s.state.Retained().Retention
	if first == 0 || first > s.snapshot {
		first = s.snapshot + 1 // an older log was needed to rebuild the state
	}
	// The state also shows that entries existed which left no trace in the files: undelivered entries, and entries up
	// to its snapshot.
	for _, d := range s.destinations {
		if d.Backlog.Entries > 0 {
			first = min(first, s.deliveredTo(d)+1)
		}
	}
	if firstWhole > first {
		s.lost[0].from = first - 1
	}
	s.recordLostRun(span{max(s.last, first-1), max(last, s.snapshot)})
	s.lost = slices.DeleteFunc(s.lost, func(r lostRun) bool { return r.from >= r.to })
	return s, nil
}

// destinationsInState returns a copy of the state's destinations without their replays, which a repair cancels.
func (s *survey) destinationsInState() map[string]*fsm.Destination {
	all := map[string]*fsm.Destination{}
	for _, d := range s.state.Destinations() {
		all[d.Name] = new(d.WithoutReplay())
	}
	return all
}

// leaveState records that an entry is lost, so that the state is no longer exact. The cursors stay where they are now.
// The lost entry may have deferred batches to a lane, so a later cursor does not prove that everything before it was
// delivered.
func (s *survey) leaveState() {
	if s.isExact {
		s.isExact = false
		s.exactTo = max(s.last, s.snapshot)
		s.destinations = s.destinationsInState()
	}
}

// read processes one intact entry. It applies a command that the snapshot does not include yet. Older commands are
// examined too, because their batches may still be undelivered.
func (s *survey) read(e wal.Entry) {
	var response any
	if e.Index > s.snapshot && e.Type == raft.LogCommand {
		response = s.state.Apply(&raft.Log{Index: e.Index, Type: e.Type, Data: e.Data})
	}
	switch {
	case e.Type == raft.LogConfiguration && e.Index > s.snapshot:
		s.nodes = cluster.NodesOf(raft.DecodeConfiguration(e.Data))
	case e.Type == raft.LogCommand:
		s.readCommand(e, response)
	}
}

// readCommand collects what the rebuild needs from a command. For a batch, that is whether it was accepted, and the
// lowest feature level that its format needs, in case the entry that raised the level is lost. Other commands matter
// only after a lost entry, when the state no longer tracks the destinations reliably. response is the state's response
// to the command, or nil if it was not applied.
func (s *survey) readCommand(e wal.Entry, response any) {
	if b, err := fsm.DecodeBatch(e.Data); err == nil {
		if !s.wasAccepted(e.Index, &b, response) {
			s.notAccepted[e.Index] = true
		} else {
			s.recordBatch(&b)
			s.tenants[strings.Clone(b.Group.Tenant)] = true
		}
		if b.IsZstd() || b.Flags&fsm.FlagFill != 0 {
			s.level = max(s.level, fsm.Level2)
		}
		if b.IsColumns() {
			s.level = max(s.level, fsm.Level6)
		}
		if fsm.PathOf(b.Source) != "" || b.Flags&fsm.FlagAhead != 0 {
			s.level = max(s.level, fsm.Level7)
		}
		return
	}
	if s.isExact {
		return
	}
	_, command, err := fsm.Decode(e.Data)
	if err != nil {
		s.failure = fmt.Errorf("entry %d: %w", e.Index, err)
	}
	switch c := command.(type) {
	case *fsm.CursorMove:
		s.recordMove(s.destination(c.Destination), c)
	case *fsm.LateBatch:
		s.level = max(s.level, fsm.Level5)
	case *fsm.Overtake:
		s.recordLane(s.destination(c.Destination))
	case *fsm.DestinationOp:
		s.changeDestination(c)
	case *fsm.Configure:
		s.configure(c)
	}
}

// wasAccepted reports whether the node had accepted a batch for delivery. verdict is the rebuilt state's response to
// the batch. A postponed batch is only a copy for the next leader, and is never accepted. For a batch up to the
// snapshot, the snapshot has the answer. After a lost entry, a batch counts as accepted in case of doubt.
func (s *survey) wasAccepted(index uint64, b *fsm.Batch, verdict any) bool {
	switch {
	case b.Flags&fsm.FlagPostponed != 0:
		return false
	case index <= s.snapshot:
		return !s.state.NotAccepted(index)
	case s.isExact || verdict == fsm.Accepted || verdict == fsm.Duplicate:
		return verdict == fsm.Accepted
	}
	// The state may be missing a destination, a switchover or the feature level, so its rejection is unreliable. It is
	// certain only if the batch's epoch is older than the state's.
	_, epoch, _ := s.state.Current(b.Group)
	return b.Epoch >= epoch
}

// destination returns the named destination, and creates it if needed. A destination that is missing from the exact
// state may have been registered by the first lost entry, so its backlog starts there.
func (s *survey) destination(name string) *fsm.Destination {
	if s.destinations[name] == nil {
		s.destinations[name] = &fsm.Destination{Name: name, Cursor: s.exactTo}
	}
	return s.destinations[name]
}

// changeDestination applies a command about a destination that follows a lost entry. The default case is pause or
// resume.
func (s *survey) changeDestination(o *fsm.DestinationOp) {
	switch o.Op {
	case fsm.OpForget:
		delete(s.destinations, o.Name)
	case fsm.OpRegister:
		s.destination(o.Name).URL = o.URL
	default:
		s.destination(o.Name).Paused = o.Op == fsm.OpPause
	}
}

// This file works out what to tell the operator about lost entries. It does not affect what is sent.

// samplePeriod has the oldest and the newest timestamp of a batch. It is zero if there is no such batch.
type samplePeriod struct{ oldest, newest time.Time }

// lostRun is a run of lost entries, with the accepted batches on both sides of it.
type lostRun struct {
	span
	before, after samplePeriod
}

// recordLostRun records a run of lost entries, with the timestamps of the last accepted batch before it. The run may be
// empty; readDir removes those at the end.
func (s *survey) recordLostRun(lost span) {
	s.lost = append(s.lost, lostRun{span: lost, before: s.newest})
}

// recordBatch remembers the timestamps of an accepted batch. It also gives them to the preceding runs of lost entries
// that have no later batch yet, so that the missing period can be estimated from both sides.
func (s *survey) recordBatch(b *fsm.Batch) {
	if b.Counts.Samples() == 0 {
		return
	}
	// A sender may write any timestamp, and JSON has only the years 0 to 9999.
	believable := func(ms int64) time.Time { return time.UnixMilli(min(max(ms, 1), b.Time)).UTC() }
	s.newest = samplePeriod{believable(b.Counts.MinTime), believable(b.Counts.MaxTime)}
	for i := len(s.lost) - 1; i >= 0 && s.lost[i].after.newest.IsZero(); i-- {
		s.lost[i].after = s.newest
	}
}

// progress is a destination's progress according to the readable commands after a lost entry.
type progress struct {
	cursor   uint64
	hasLanes bool
}

// recordMove notes how far a cursor command that follows a lost entry has moved a destination. It serves only to
// estimate the loss. If the command moves a lane (Apart) or defers batches to one, the main cursor no longer shows what
// was delivered, so the destination's later commands are ignored.
func (s *survey) recordMove(d *fsm.Destination, move *fsm.CursorMove) {
	if !move.Lane.IsCommon() || len(move.Deferred) > 0 {
		s.recordLane(d)
		return
	}
	r := s.reached[d.Name]
	r.cursor = max(r.cursor, move.To)
	s.reached[d.Name] = r
}

// recordLane notes that a destination has delivered out of order since the lost entry, so that deliveredTo ignores its
// later cursor commands.
func (s *survey) recordLane(d *fsm.Destination) { s.reached[d.Name] = progress{hasLanes: true} }

// deliveredTo returns the index up to which a destination had received the log. Lost entries up to that index cost it
// no samples. Cursor commands after a lost entry count only if the destination has no lanes, because its main cursor
// may have left batches to a lane.
func (s *survey) deliveredTo(d *fsm.Destination) uint64 {
	lowest, _ := d.LowestCursor()
	if r := s.reached[d.Name]; !r.hasLanes && len(d.Tenants) == 0 {
		return max(lowest.Cursor, r.cursor)
	}
	return lowest.Cursor
}

// describeLoss returns the number of all lost entries, and the part of them that costs samples: the entries that at
// least one destination had not passed yet. The period of that loss reaches from the intact batch before those entries
// to the intact batch after them.
func (s *survey) describeLoss(now time.Time) (all uint64, loss datadir.Loss) {
	for _, lost := range s.lost {
		all += lost.to - lost.from
		passed := lost.to
		for _, d := range s.destinations {
			passed = min(passed, s.deliveredTo(d))
		}
		if passed == lost.to {
			continue
		}
		loss = joinLosses(loss, datadir.Loss{
			Repaired: now.UTC(), Entries: lost.to - max(lost.from, passed), From: lost.before.oldest, To: lost.after.newest,
		})
	}
	return all, loss
}

// joinLosses returns a loss whose period encloses both. If either has an unknown start or end, so does the result.
func joinLosses(earlier, later datadir.Loss) datadir.Loss {
	if earlier.Entries == 0 {
		return later
	}
	later.Entries += earlier.Entries
	if earlier.From.Before(later.From) {
		later.From = earlier.From
	}
	if !later.To.IsZero() && (earlier.To.IsZero() || earlier.To.After(later.To)) {
		later.To = earlier.To
	}
	return later
}
