package repair

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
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
