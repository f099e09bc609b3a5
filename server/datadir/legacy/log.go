package legacy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/wal"
)

const (
	commitBytesMax   = 4 << 20 // entries that are written and synced at once
	progressInterval = 5 * time.Second
)

// logCopy writes the new log and snapshots of one conversion.
type logCopy struct {
	*conversion
	translator
	old       wal.Layout
	snapshots []snapshotFile // the old snapshots that the replay has not reached yet
	log       *wal.WAL

	pending      []*raft.Log // entries that are not written yet
	pendingBytes int64
	lastTerm     uint64
	reported     time.Time
	broken       error // why the state machine could not apply an entry
}

// copyLog writes the new log and snapshots, and returns the term of the last entry.
func (c *conversion) copyLog(ctx context.Context, old wal.Layout) (lastTerm uint64, err error) {
	l := &logCopy{conversion: c, old: old, reported: time.Now()}
	l.state, l.requests = fsm.New(fsm.Options{Fatal: func(err error) { l.broken = err }}), newRequests()
	if l.snapshots, err = readSnapshots(c.dir, c.Logger); err != nil {
		return 0, err
	}
	l.log, err = wal.Open(wal.Options{
		Dir: filepath.Join(c.staging, logDir), SegmentBytes: c.SegmentBytes, CacheBytes: -1,
		Fatal: func(error) {}, // the failed call returns the error too
	})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, l.log.Close()) }()
	start, replaced, err := l.restoreFirstSnapshot()
	if err != nil || replaced {
		return l.lastTerm, err
	}
	err = wal.Dump(filepath.Join(c.dir, logDir), start+1, 0, func(e wal.Entry) error {
		return errors.Join(context.Cause(ctx), l.copyEntry(e))
	})
	if err == nil {
		err = l.flush()
	}
	if err == nil {
		err = l.checkNothingLeftOut(start)
	}
	return l.lastTerm, err
}

// restoreFirstSnapshot sets the state with which the replay begins, and returns its index. That is the empty state if
// the old log still begins at index 1. Otherwise it is the oldest snapshot that the log continues without a hole, which
// is also written in the new format. replaced is true if a snapshot from the leader has replaced the log, so that there
// is nothing to replay.
func (l *logCopy) restoreFirstSnapshot() (start uint64, replaced bool, err error) {
	if n := len(l.snapshots); n > 0 {
		if replaced, err = l.replacesLog(l.snapshots[n-1]); err != nil {
			return 0, false, err
		} else if replaced {
			l.snapshots = l.snapshots[n-1:]
		}
	}
	if l.old.FirstIndex == 1 && !replaced {
		return 0, false, nil
	}
	i := slices.IndexFunc(l.snapshots, func(s snapshotFile) bool { return s.Index+1 >= l.old.FirstIndex || replaced })
	if i < 0 {
		return 0, false, fmt.Errorf("%w: the log begins at index %d, and no snapshot comes before it",
			cluster.ErrDamaged, l.old.FirstIndex)
	}
	first := l.snapshots[i]
	l.snapshots, l.lastTerm = l.snapshots[i+1:], first.Term
	if l.requests, err = restore(l.state, first); err != nil {
		return 0, false, err
	}
	return first.Index, replaced, l.writeSnapshot(first)
}

// replacesLog reports whether the log ends before a snapshot, or has another entry at its index. That happens when a
// follower has received the snapshot from its leader, and its own entries are then obsolete.
func (l *logCopy) replacesLog(s snapshotFile) (replaces bool, err error) {
	if l.old.LastIndex < s.Index {
		return true, nil
	}
	err = wal.Dump(filepath.Join(l.dir, logDir), s.Index, s.Index, func(e wal.Entry) error {
		replaces = e.Term != s.Term
		return nil
	})
	return replaces, err
}

// restore gives a state machine the state of an old snapshot. It returns the recent requests that the snapshot
// remembers, by which 0.1.0 recognized duplicate batches.
func restore(state *fsm.FSM, from snapshotFile) (*requests, error) {
	_, old, err := readSnapshot(from.path)
	if err != nil {
		return nil, err
	}
	converted, seen, err := convertState(old)
	if err == nil {
		err = state.Restore(io.NopCloser(bytes.NewReader(converted)))
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot %s: %w", from.path, err)
	}
	return seen, nil
}

// copyEntry translates an old entry, applies it, and queues it for the new log. If 0.1.0 had a snapshot at this index,
// it checks the replayed state against that snapshot, and writes a new snapshot in its place.
func (l *logCopy) copyEntry(old wal.Entry) (err error) {
	entry := &raft.Log{Index: old.Index, Term: old.Term, Type: old.Type}
	switch old.Type {
	case raft.LogCommand:
		entry.Data, err = l.translate(old.Index, old.Data)
	case raft.LogConfiguration:
		l.state.Apply(entry)
		fallthrough
	default:
		entry.Data = bytes.Clone(old.Data)
	}
	if err := errors.Join(err, l.broken); err != nil {
		return fmt.Errorf("entry %d: %w", old.Index, err)
	}
	l.pending, l.lastTerm = append(l.pending, entry), old.Term
	if l.pendingBytes += int64(len(entry.Data)) + 64; l.pendingBytes >= min(commitBytesMax, l.SegmentBytes/8) {
		if err := l.flush(); err != nil {
			return err
		}
	}
	if len(l.snapshots) == 0 || l.snapshots[0].Index != old.Index {
		return nil
	}
	reached := l.snapshots[0]
	l.snapshots = l.snapshots[1:]
	if err := l.checkState(reached); err != nil {
		return err
	}
	return l.writeSnapshot(reached)
}

// flush writes the pending entries to the new log, and logs the progress every progressInterval.
func (l *logCopy) flush() error {
	if err := l.log.StoreLogs(l.pending); err != nil {
		return err
	}
	l.pending, l.pendingBytes = nil, 0
	if time.Since(l.reported) >= progressInterval {
		l.reported = time.Now()
		done := l.log.Info()
		l.Logger.Info("converting the data directory",
			"index", done.LastIndex, "last_index", l.old.LastIndex, "bytes", done.Bytes, "all_bytes", l.old.Bytes)
	}
	return nil
}

// writeSnapshot writes the replayed state to the staging directory, with the index, term and nodes of the old snapshot.
func (l *logCopy) writeSnapshot(old snapshotFile) error {
	state, err := l.state.Snapshot()
	if err != nil {
		return err
	}
	defer state.Release()
	return cluster.WriteSnapshot(l.staging, old.SnapshotMeta, state)
}

// checkState returns an error unless the replayed state has the same cursors, backlogs and current sources as the old
// snapshot. Otherwise a node that starts from this snapshot would deliver different samples than this node.
func (l *logCopy) checkState(old snapshotFile) error {
	want := fsm.New(fsm.Options{})
	if _, err := restore(want, old); err != nil {
		return err
	}
	sameDestination := func(a, b fsm.Destination) bool {
		return a.Name == b.Name && a.Cursor == b.Cursor && a.Backlog == b.Backlog && a.Delivered == b.Delivered &&
			a.DeadLetter == b.DeadLetter && maps.Equal(a.Dropped, b.Dropped)
	}
	if got, want := l.state.Destinations(), want.Destinations(); !slices.EqualFunc(got, want, sameDestination) {
		return fmt.Errorf("the log leads to the destinations %+v, snapshot %s has %+v", got, old.path, want)
	}
	for _, g := range want.Groups() {
		if source, epoch, _ := l.state.Current(g.ID); source != g.Current || epoch != g.Epoch {
			return fmt.Errorf("the log leads to source %q in epoch %d of group %q, snapshot %s has %q in epoch %d",
				source, epoch, g.ID.Name, old.path, g.Current, g.Epoch)
		}
	}
	return nil
}

// checkNothingLeftOut returns an error if a destination needs entries of the old log that come before the first
// snapshot. That happens only if an older snapshot was lost. start is that snapshot's index; the new log has only the
// entries after it.
func (l *logCopy) checkNothingLeftOut(start uint64) error {
	for _, d := range l.state.Destinations() {
		if d.Cursor < start && l.old.FirstIndex <= start && l.old.LastIndex > start && d.Backlog.Entries > 0 {
			return fmt.Errorf("%w: destination %q is at index %d, and the oldest intact snapshot at %d",
				cluster.ErrDamaged, d.Name, d.Cursor, start)
		}
	}
	return nil
}
