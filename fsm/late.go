package fsm

import "fmt"

// LateBatch has samples that enter the log after newer ones of their group, so that a storage needs an out-of-order
// window for them. It needs Level5.
//
// Its entry is not of KindBatch, so that no reader mistakes it for the group's progress. It needs no current source,
// and does not advance the newest sample time of the group or of its source. A late batch whose RequestID was accepted
// before counts as a duplicate.
type LateBatch struct {
	Destination string `json:"destination,omitempty"` // the only one that gets the samples; empty: all do
	// Closes is the part of a gap of the group that the samples stand for; nil for other samples. A gap takes samples of
	// one source only. Below Level6, that part is then no longer missing. From Level6 on it only names the gap, because a
	// batch may have a single series.
	Closes *Period `json:"closes,omitempty"`
	Batch  `json:"-"`
}

func (l *LateBatch) encodeOrDecode(c *codec) {
	c.names(&l.Destination)
	codeOptional(c, &l.Closes, (*Period).encodeOrDecode)
	l.Batch.encodeOrDecode(c)
}

// IsFor reports whether a destination gets the batch. A batch that names no destination goes to all.
func (l *LateBatch) IsFor(destination string) bool {
	return l.Destination == "" || l.Destination == destination
}

// applyTo adds a batch of old samples to the backlog of its destinations. If the batch is refused or is a duplicate,
// its index goes into s.notAccepted, so that readers of the log skip it. Like any batch, it adds to the time and size
// of the log (s.marks), by which older entries are released.
func (l *LateBatch) applyTo(s *state, index uint64) error {
	err := l.check(s)
	isDuplicate := s.requests.hasPart(l.RequestID, l.Part)
	if err == nil && !isDuplicate {
		err = l.enterGap(s)
	}
	if err != nil || isDuplicate {
		s.notAccepted = append(s.notAccepted, index)
	}
	if err != nil {
		return err
	}
	l.count(s, index, isDuplicate)

	// The margin for switchovers is bounded in bytes, or it would keep any amount of delivered late batches on disk.
	s.followClockJump(l.Time)
	if isMarked := s.marks.addBatch(index, l.Time, len(l.Body)); isMarked {
		s.forgetBelowFloor()
	}
	return nil
}

// check returns an error unless the cluster can store this batch of old samples: the feature level allows it, and its
// group and its destination exist. An empty Destination means all destinations, of which there must be at least one.
func (l *LateBatch) check(s *state) error {
	if s.featureLevel < Level5 {
		return needsLevel("a late batch", Level5)
	}
	if len(s.destinations) == 0 || l.Destination != "" && s.destinations[l.Destination] == nil {
		return fmt.Errorf("late batch: %w", s.unknownDestination(l.Destination))
	}
	if s.groups.byID[l.Group] == nil {
		return fmt.Errorf("late batch: %w", s.groups.unknownGroup(l.Group))
	}
	return nil
}

// enterGap records which missing period (gap) this batch of old samples restores, so that two writers do not interleave
// their scrapes in it.
//
// A standby names the period in l.Closes. That fails if a refill, which copies samples from the Prometheus servers, is
// writing to the group, or if no gap accepts the period from this source. A batch without Closes never fails. If it has
// no Source either, it comes from a refill, and from Level7 on its period is recorded as refilled.
func (l *LateBatch) enterGap(s *state) error {
	if l.Closes == nil {
		if isOfRefill := l.Source == ""; isOfRefill && s.featureLevel >= Level7 {
			sent := Period{l.Counts.MinTime, l.Counts.MaxTime}
			s.recordRefill(l.Group, l.Destination, sent)
			s.outdateFindings(l.Destination, sent)
		}
		return nil
	}
	if s.refills.holders[l.Group] != "" {
		return fmt.Errorf("late batch of source %q: its gap is %w by a refill", l.Source, ErrInUse)
	}
	if isTaken := s.recordLateSamples(l.Group, l.Source, l.Counts.Samples(), *l.Closes); !isTaken {
		return fmt.Errorf("late batch of source %q: %w gap from %d to %d", l.Source, ErrUnknown, l.Closes.From, l.Closes.To)
	}
	return nil
}

// count adds the batch to the counters of its group and source and, unless it is a duplicate, to the backlog of each
// destination that gets it.
func (l *LateBatch) count(s *state, index uint64, isDuplicate bool) {
	added := Backlog{Entries: 1, Samples: l.Counts.Samples(), Bytes: uint64(len(l.Body))}
	g := s.groups.byID[l.Group]
	g.noteActivity(l.Time)
	s.groups.findOrAddSource(g, l.Source).Received += added.Samples
	g.Samples.Received += added.Samples
	if isDuplicate {
		g.Samples.Duplicate += added.Samples
		return
	}
	g.Samples.Accepted += added.Samples
	s.usage.addBatch(index, g.ID, added.Bytes)
	s.requests.addPart(l.RequestID, l.Part)
	for _, d := range s.destinations {
		if l.IsFor(d.Name) {
			d.addLate(index, added)
		}
	}
}

// addLate adds the batch at index, whose samples are older than ones already accepted, to the backlog. Such batches
// have a cursor of their own, d.Tenants[LateLane]. It exists only while some are waiting, and starts just before the
// first.
func (d *Destination) addLate(index uint64, added Backlog) {
	lane, exists := d.Tenants[LateLane]
	if !exists {
		lane.Cursor = index - 1
	}
	lane.Backlog = lane.Backlog.Plus(added)
	if d.Tenants == nil {
		d.Tenants = map[Lane]TenantCursor{}
	}
	d.Tenants[LateLane] = lane
	d.Backlog = d.Backlog.Plus(added)
	d.Accepted += added.Samples
}

// HasLanesInOrder reports whether a tenant, a group or a replay has a cursor of its own (a lane). Such a cursor relies
// on the main cursor to pass every batch in order, so the main cursor must not jump ahead to send new samples first.
// The cursors for backlogs that it has already jumped over, and for old samples that arrive late, do not count.
func (d *Destination) HasLanesInOrder() bool {
	for l := range d.Tenants {
		if l.IsIsolated() || l == ReplayLane {
			return true
		}
	}
	return false
}

// heldSamples returns how many of the samples that the cursor has passed must stay in the log for a replay: those that
// the storage refused as too old. Other refused samples normally become dead letters. The cursor for old samples that
// arrive late (LateLane) makes no dead letters, so its other refused samples stay too.
func (c *CursorMove) heldSamples() uint64 {
	const refused = "refused"
	if c.Lane == LateLane {
		return c.Dropped[DroppedTooOld] + c.Dropped[refused]
	}
	return c.Dropped[DroppedTooOld]
}
