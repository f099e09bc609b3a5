package fsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// ErrFeatureLevel is the error of a command that the cluster's feature level does not allow.
var ErrFeatureLevel = errors.New("the cluster has not agreed on that level yet")

// needsLevel wraps ErrFeatureLevel with the name of a command and the level that it requires.
func needsLevel(command string, level int) error {
	return fmt.Errorf("%s needs feature level %d: %w", command, level, ErrFeatureLevel)
}

// Operations of ReplayOp.
const (
	OpStart  = "start"
	OpCancel = "cancel"
	OpGiveUp = "give_up"
)

// Reasons under which a replay's unsent samples are counted when it is stopped early.
const (
	DroppedReplayCancelled = "skipped" // requested by an operator, like skipping a backlog
	DroppedReplayNoRoom    = "replay_no_room"
)

// ReplayOp is an operator's command about sending retained entries again. It needs Level2. Op is one of
//
//   - start: the batches above From, up to To, go into the backlog again, as the lane ReplayLane;
//   - cancel: the running replay ends, and the rest of its backlog is dropped;
//   - give_up: the holds that wait for a replay end.
type ReplayOp struct {
	Op          string          `json:"op"`
	Destination string          `json:"destination"`
	From        uint64          `json:"from,omitempty"`
	To          uint64          `json:"to,omitempty"`
	Except      map[Lane]uint64 `json:"except,omitempty"` // see Replay.Except
	Backlog     Backlog         `json:"backlog"`          // the accepted batches that the replay carries
	Time        int64           `json:"time"`
}

func (o *ReplayOp) encodeOrDecode(c *codec) {
	c.operation(&o.Op, OpStart, OpCancel, OpGiveUp)
	c.names(&o.Destination)
	c.require(o.Destination != "", "no destination")
	c.uints(&o.From, &o.To)
	codeMapByLane(c, &o.Except, codeCount)
	c.require(len(o.Except) <= GroupsMax, "too many lanes")
	o.Backlog.encodeOrDecode(c)
	c.ints(&o.Time)
}

// Replay is the running replay of a destination, or its last one. While it runs, its cursor and the rest of its backlog
// are in Destination.Tenants.
type Replay struct {
	Index uint64 // the entry that started it; 0 if the destination never had a replay
	To    uint64 // the index at which it ends
	// Except has the cursor of each lane when the replay started. The replay skips a lane's batches above that index,
	// because the lane delivers them itself.
	Except  map[Lane]uint64
	Total   Backlog
	Started int64 // Unix milliseconds
	// The outcomes of the replay's samples so far. The destination's counters include them.
	Delivered  uint64
	DeadLetter uint64
	Dropped    map[string]uint64
}

func (r *Replay) encodeOrDecode(c *codec) {
	c.uints(&r.Index, &r.To, &r.Delivered, &r.DeadLetter)
	codeMapByLane(c, &r.Except, codeCount)
	r.Total.encodeOrDecode(c)
	c.ints(&r.Started)
	c.countsByName(&r.Dropped)
}

// Carries reports whether the replay sends the group's batch at index, which must be accepted and within the replay's
// range. It does not if another lane had yet to deliver the batch when the replay started, because that lane sends it.
func (r *Replay) Carries(id GroupID, index uint64, isLate bool) bool {
	if cursor, wasWaiting := r.Except[LateLane]; isLate && wasWaiting && index > cursor {
		return false
	}
	cursor, apart := r.Except[TenantLane(id.Tenant)]
	if !apart {
		cursor, apart = r.Except[GroupLane(id)]
	}
	return !apart || index <= cursor
}

// ReplayCursor returns the cursor of the running replay, which sends delivered entries again, and the rest of its
// backlog. Despite its name, d.Tenants holds that cursor too.
func (d *Destination) ReplayCursor() (at TenantCursor, running bool) {
	at, running = d.Tenants[ReplayLane]
	return at, running
}

// WithoutReplay returns a copy of the destination without the cursor and the backlog of its running replay, which sends
// delivered samples again. Backlog limits and alerts apply to this copy. Its counters do not add up as FSM-2 requires.
func (d *Destination) WithoutReplay() Destination {
	live := *d
	if at, running := d.ReplayCursor(); running {
		live.Tenants = maps.Clone(d.Tenants)
		delete(live.Tenants, ReplayLane)
		live.Backlog, _ = d.Backlog.minus(at.Backlog)
	}
	return live
}

// applyTo starts or cancels a replay, which sends delivered entries again, or gives up the holds that keep refused
// samples in the log for one. Entries that are then no longer needed are released.
func (o *ReplayOp) applyTo(s *state, index uint64) error {
	d := s.destinations[o.Destination]
	switch {
	case s.featureLevel < Level2:
		return needsLevel("replay", Level2)
	case d == nil:
		return fmt.Errorf("replay: %w", s.unknownDestination(o.Destination))
	case o.Op == OpCancel:
		s.dropReplay(d, DroppedReplayCancelled)
	case o.Op == OpGiveUp:
		d.removeHolds(func(h Hold) bool { return !h.Replaying })
	case len(o.Except) > lanesMax(s.featureLevel):
		return fmt.Errorf("replay for %q: %w: %d lanes", o.Destination, ErrLimit, len(o.Except))
	case d.Replay.Index > 0 && d.Replay.Started == o.Time && d.Replay.To == o.To:
		return nil // the same command was proposed again
	default:
		if err := o.checkStart(d, s.retained.lowestIndex()); err != nil {
			return fmt.Errorf("replay for %q from %d to %d: %w", o.Destination, o.From, o.To, err)
		}
		d.startReplay(o, index)
	}
	s.forgetBelowFloor()
	return nil
}

// checkStart returns an error unless a replay of the entries in (o.From, o.To] can start: no other replay is running,
// and the entries are both delivered and still in the log. A tenant or group with a cursor of its own (a lane) may not
// have delivered all of them yet. o.Except must then exclude the rest, or both cursors would send it.
func (o *ReplayOp) checkStart(d *Destination, retainedFrom uint64) error {
	switch _, running := d.ReplayCursor(); {
	case running:
		return fmt.Errorf("%w: another replay is running", ErrInUse)
	case o.From >= o.To || o.To > d.Cursor:
		return fmt.Errorf("%w: the destination is at %d", ErrCursor, d.Cursor)
	case o.From+1 < retainedFrom:
		return fmt.Errorf("%w: the log no longer retains entry %d", ErrCursor, o.From+1)
	case o.Backlog.Entries == 0 || o.Backlog.Entries > o.To-o.From:
		return fmt.Errorf("%w: %d batches", ErrUnbalanced, o.Backlog.Entries)
	}
	for _, lane := range slices.SortedFunc(maps.Keys(d.Tenants), Lane.Compare) {
		except, named := o.Except[lane]
		if cursor := d.Tenants[lane].Cursor; cursor < o.To && (!named || except > cursor) {
			return fmt.Errorf("%w: lane %q has yet to deliver the batches above %d", ErrCursor, lane.StoredKey(), cursor)
		}
	}
	return nil
}

// startReplay begins to send the delivered entries in (o.From, o.To] again. It gives the replay a cursor of its own,
// and adds its samples to the backlog and to Accepted. Ranges of the log that are kept for their refused samples
// (holds) are split at both ends of the replay, and the parts within it are marked as Replaying.
func (d *Destination) startReplay(o *ReplayOp, index uint64) {
	d.Replay = Replay{Index: index, To: o.To, Except: o.Except, Total: o.Backlog, Started: o.Time}
	d.Tenants = cloneMap(d.Tenants)
	d.Tenants[ReplayLane] = TenantCursor{o.From, o.Backlog}
	d.Backlog = d.Backlog.Plus(o.Backlog)
	d.Accepted += o.Backlog.Samples
	d.Replayed += o.Backlog.Samples
	var holds []Hold
	for _, after := range d.Holds {
		before, within := after.cutUpTo(o.From), after.cutUpTo(o.To)
		within.Replaying = true
		holds = append(holds, before, within, after)
	}
	d.Holds = holds
	d.removeHolds(Hold.isEmpty)
}

// noteReplayMove updates a replay, which sends delivered entries again, after its cursor has moved. It adds the
// outcomes to the replay's counters. Passed entries need no longer be kept for their refused samples, so they are cut
// from d.Holds. Dead letters from passed entries are now counted, so they lose the mark AheadOfReplay, which would get
// them deleted if the replay were cancelled.
func (s *state) noteReplayMove(d *Destination, c *CursorMove, dropped map[string]uint64) {
	d.Replay.Delivered += c.Delivered
	d.Replay.DeadLetter += c.DeadLetter
	for reason, n := range dropped {
		addToCount(&d.Replay.Dropped, reason, n)
	}
	passed := c.To
	if _, running := d.ReplayCursor(); !running {
		passed = d.Replay.To
	}
	for i := range d.Holds {
		if d.Holds[i].Replaying {
			d.Holds[i].cutUpTo(passed)
		}
	}
	d.removeHolds(Hold.isEmpty)
	for _, l := range s.deadLetters {
		if l.Destination == d.Name && l.Index <= passed {
			l.AheadOfReplay = false
		}
	}
}

// dropReplay stops the running replay, a second delivery of a range of the log, and counts its unsent samples as
// dropped for reason. Unsent entries with refused samples (holds) stay in the log for another replay. Dead letters from
// entries that its cursor has not passed yet are removed, because their samples are among those counted as dropped.
func (s *state) dropReplay(d *Destination, reason string) {
	at, running := d.ReplayCursor()
	if !running {
		return
	}
	delete(d.Tenants, ReplayLane)
	d.Backlog, _ = d.Backlog.minus(at.Backlog)
	addToCount(&d.Dropped, reason, at.Backlog.Samples)
	addToCount(&d.Replay.Dropped, reason, at.Backlog.Samples)
	for i := range d.Holds {
		d.Holds[i].Replaying = false
	}
	for _, l := range s.deadLetters {
		if l.Destination == d.Name && l.AheadOfReplay {
			s.removeLetter(l)
		}
	}
}

// endReplaysWithoutRoom stops each replay, a second delivery of old entries, that keeps the log more than a third above
// Retention.MaxBytes. A replay may continue if a backlog keeps its entries in the log anyway. The extra third lets a
// replay start at the oldest entry of a log that is already at MaxBytes.
func (s *state) endReplaysWithoutRoom() {
	for _, d := range s.destinations {
		at, running := d.ReplayCursor()
		if !running || at.Cursor >= s.lowestLiveCursor() {
			continue
		}
		if r := &s.retained; r.bytes-r.markOf(at.Cursor+1).bytes > r.MaxBytes+r.MaxBytes/3 {
			s.dropReplay(d, DroppedReplayNoRoom)
		}
	}
}
