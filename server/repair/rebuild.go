package repair

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/wal"
)

const (
	// reasonRepair is the reason of the switchovers that a repair inserts to make each batch's source current.
	reasonRepair = "repair"
	// commitBytes is the approximate size of a group commit in the new log.
	commitBytes = 4 << 20
)

// builder writes the new log. It applies each entry to a state of its own, as the node will.
type builder struct {
	old     *survey
	log     *wal.WAL
	state   *fsm.FSM
	now     int64
	term    uint64
	last    uint64 // index of the last entry
	pending []*raft.Log
	bytes   int // size of pending
	cursors []*cursor
	batches uint64
	late    []*fsm.LateBatch
	changes []fsm.Change // those of the old state that are not written yet
	err     error        // the first error, after which nothing is written
}

// rebuild writes the new log, which begins with the entry first. It writes the settings and destinations, then every
// accepted batch of the old log with the cursor moves that pass it, and finally the sources, late batches, sites
// and gaps.
func rebuild(
	ctx context.Context, old *survey, log *wal.WAL, first *raft.Log, now int64, loss datadir.Loss, node string,
) (*builder, error) {
	b := &builder{old: old, log: log, now: now, term: first.Term, last: first.Index, pending: []*raft.Log{first}}
	b.state = fsm.New(fsm.Options{Fatal: func(err error) { b.err = cmp.Or(b.err, err) }})
	b.changes = old.state.Changes()
	b.writeSettings()
	b.writeTenants()
	b.writeDestinations()
	_, _, err := wal.Salvage(old.logDir, func(e wal.Entry) error {
		b.writeChanges(e.Index)
		if batch, err := fsm.DecodeBatch(e.Data); err == nil && e.Type == raft.LogCommand && !old.notAccepted[e.Index] {
			b.writeBatch(e.Index, &batch)
		} else if e.Type == raft.LogCommand && !old.notAccepted[e.Index] {
			b.keepLate(e.Index, e.Data)
		}
		return cmp.Or(b.err, ctx.Err())
	})
	b.writeChanges(math.MaxUint64)
	for _, c := range b.cursors {
		b.moveCursor(c)
		b.writeEntry(&c.old)
	}
	b.writeSources()
	b.writeLate()
	b.writeSites()
	b.writeGaps(loss, node)
	b.commit()
	return b, cmp.Or(err, b.err)
}

// write appends an entry, and returns the state's response to it.
func (b *builder) write(command any) any {
	data, err := fsm.Encode(command)
	if b.err = cmp.Or(b.err, err); b.err != nil {
		return nil
	}
	b.last++
	entry := &raft.Log{Index: b.last, Term: b.term, Type: raft.LogCommand, Data: data}
	b.pending, b.bytes = append(b.pending, entry), b.bytes+len(data)
	if b.bytes >= commitBytes {
		b.commit()
	}
	return b.state.Apply(entry)
}

// require writes a command, and fails the repair if the state declines it.
func (b *builder) require(command any) {
	if err, isDeclined := b.write(command).(error); isDeclined {
		b.err = cmp.Or(b.err, fmt.Errorf("entry %d of the new log: %w", b.last, err))
	}
}

// commit writes the pending entries to the new log, unless an error has occurred.
func (b *builder) commit() {
	if b.err == nil {
		b.err = b.log.StoreLogs(b.pending)
	}
	b.pending, b.bytes = nil, 0
}

// writeSettings restores the feature level and the retention. They come first, because later entries depend on them.
func (b *builder) writeSettings() {
	if b.old.level > 0 {
		b.require(&fsm.ClusterOp{FeatureLevel: b.old.level, Time: b.now})
	}
	if r := b.old.retention; b.old.level >= fsm.Level2 {
		b.require(&fsm.Retention{Duration: r.Duration, MaxBytes: r.MaxBytes, Time: b.now})
	}
}

// writeTenants restores which HTTP headers name each tenant, so that its samples are delivered with the same headers as
// before. A tenant that uses only X-Scope-OrgID, the default, needs no entry.
func (b *builder) writeTenants() {
	tenants := maps.Clone(b.old.tenants)
	for _, g := range b.old.state.Groups() {
		tenants[g.ID.Tenant] = true
	}
	for _, tenant := range slices.Sorted(maps.Keys(tenants)) {
		if headers := b.old.state.TenantHeaders(tenant); !slices.Equal(headers, []string{fsm.UsualTenantHeader}) {
			for _, header := range headers {
				b.require(&fsm.TenantOp{Tenant: tenant, Header: header, Time: b.now})
			}
		}
	}
}

// registeredAt returns the time for the entry that registers a destination again. From feature level 9 on, the state
// records when a destination was added, and does not hold it responsible for gaps from before that time. So the
// original time must be kept. Below that level, the time of the repair is used.
func (b *builder) registeredAt(d *fsm.Destination) int64 {
	if b.old.level < fsm.Level9 {
		return b.now
	}
	return d.Added
}

// writeDestinations registers each destination in the new log, and restores its pause, its history of outages and its
// dead letters. This precedes all batches, so each batch enters every backlog until a cursor passes it.
func (b *builder) writeDestinations() {
	for _, name := range slices.Sorted(maps.Keys(b.old.destinations)) {
		d := b.old.destinations[name]
		b.require(&fsm.DestinationOp{Op: fsm.OpRegister, Name: name, URL: d.URL, Time: b.registeredAt(d)})
		c := newCursor(d, b.last)
		b.cursors = append(b.cursors, c)
		change := &fsm.DestinationOp{Op: fsm.OpResume, Name: name, Time: b.now}
		if d.Paused {
			change.Op = fsm.OpPause
		}
		b.require(change)
		if history := b.old.state.DeliveryHistory(name); history.Since != 0 {
			b.require(&fsm.HistoryOp{Destination: name, DeliveryHistory: history})
		}
		b.writeLetters(c, b.last)
	}
}

// writeLetters restores the dead letters of a destination, and attaches them to the entry at index, which its cursor is
// about to pass. It omits the dead letters of batches that will be sent again.
func (b *builder) writeLetters(c *cursor, index uint64) {
	for _, l := range b.old.state.DeadLetters() {
		if l.Destination == c.old.Name && c.debts.HasPassed(l.Group, l.Index) {
			l.Index = index
			b.require(&l.DeadLetter)
			c.letters, c.next.To = c.letters+l.Samples, index
		}
	}
}

// writeBatch appends a batch to the new log. index is its index in the old log. The state accepts only the current
// source's batches and fills, so it inserts a switchover whenever the source changes, and gives the batch the new log's
// epoch. A fill that precedes its group's first source is written without a source.
func (b *builder) writeBatch(index uint64, batch *fsm.Batch) {
	current, _, hasSource := b.state.Current(batch.Group)
	switch isFill := batch.Flags&fsm.FlagFill != 0; {
	case batch.Flags&fsm.FlagWithoutSource != 0:
	case isFill && !hasSource: // the group's first batch is to come
		batch.Flags |= fsm.FlagWithoutSource
	case !isFill && current != batch.Source:
		b.switchOver(batch.Group, batch.Source, batch.Time)
	}
	_, batch.Epoch, _ = b.state.Current(batch.Group)
	switch verdict := b.write(batch); verdict {
	case fsm.Accepted:
		b.batches++
		for _, c := range b.cursors {
			b.passBatch(c, index, batch)
		}
	case fsm.Duplicate:
	default:
		b.err = cmp.Or(b.err, fmt.Errorf("the new log does not accept entry %d of the old one: verdict %v", index, verdict))
	}
}

// switchOver writes a switchover that makes to the current source of a group.
func (b *builder) switchOver(group fsm.GroupID, to string, at int64) {
	_, epoch, hasSource := b.state.Current(group)
	reason := fsm.ReasonFirst
	if hasSource {
		reason = reasonRepair
	}
	b.require(&fsm.Switchover{Group: group, FromEpoch: epoch, To: to, Reason: reason, Time: at})
}

// passBatch restores a destination's progress for the batch that was just written. index is the batch's index in the
// old log. If the destination's main cursor had passed it there, the batch is added to the pending move, c.next. If its
// lane had not passed it yet (isOwed), the move defers it to that lane again. Otherwise its samples count as held, as
// dead letters or as delivered, so that the new counters add up.
func (b *builder) passBatch(c *cursor, index uint64, batch *fsm.Batch) {
	if index > c.old.Cursor {
		return
	}
	lane := c.old.LaneOf(batch.Group)
	isOwed := !c.debts.HasPassed(batch.Group, index)
	isHeld := c.isHeld(index)
	if isOwed && !c.apart[lane] || isHeld != c.inHold {
		b.moveCursor(c) // a lane and a hold begin where their command does
	}
	samples, move := batch.Counts.Samples(), &c.next
	c.inHold, move.To = isHeld, b.last
	if isOwed {
		c.apart[lane] = true
		move.Deferred[lane] = move.Deferred[lane].Plus(fsm.Backlog{Entries: 1, Samples: samples, Bytes: uint64(len(batch.Body))})
		return
	}
	held := c.takeHeld(index, samples)
	letters := min(c.letters, samples-held)
	c.letters -= letters
	if held > 0 {
		move.Dropped[fsm.DroppedTooOld] += held
	}
	move.Entries, move.Samples, move.Bytes = move.Entries+1, move.Samples+samples, move.Bytes+uint64(len(batch.Body))
	move.DeadLetter, move.Delivered = move.DeadLetter+letters, move.Delivered+samples-held-letters
}

// moveCursor writes the move that has accumulated in c.next to the new log, unless it is empty, and begins the next
// move where that one ends.
func (b *builder) moveCursor(c *cursor) {
	if c.next.To > c.next.From {
		c.next.Time = b.now
		b.require(&c.next)
	}
	c.next = newMove(c.next.Destination, c.next.To)
}

// newMove returns an empty cursor move that starts at the index at.
func newMove(destination string, at uint64) fsm.CursorMove {
	return fsm.CursorMove{
		Destination: destination, From: at, To: at, Deferred: map[fsm.Lane]fsm.Backlog{}, Dropped: map[string]uint64{},
	}
}

// writeSources restores the current sources, weights and pins. Only a switchover makes a source known to the state, so
// a source that has a weight or a pin, but no batch in the log, is made current briefly. If entries were lost, the old
// state may have missed a switchover, so the source of the group's last batch stays current.
func (b *builder) writeSources() {
	for _, old := range b.old.state.Groups() {
		current, _, _ := b.state.Current(old.ID)
		if b.old.isExact || current == "" {
			current = old.Current
		}
		if current == "" {
			continue
		}
		for _, source := range old.Sources {
			if source.AdminWeight != nil {
				b.introduce(old.ID, source.Name)
				b.require(&fsm.SourceOp{Op: fsm.OpWeight, Group: old.ID, Source: source.Name, Weight: *source.AdminWeight, Time: b.now})
			}
		}
		b.introduce(old.ID, old.Pinned)
		b.introduce(old.ID, old.Promoted)
		if now, _, _ := b.state.Current(old.ID); now != current {
			b.switchOver(old.ID, current, b.now)
		}
		if old.Pinned != "" {
			b.require(&fsm.SourceOp{Op: fsm.OpPin, Group: old.ID, Source: old.Pinned, Time: b.now})
		} else if old.Promoted != "" {
			b.require(&fsm.SourceOp{Op: fsm.OpPromote, Group: old.ID, Source: old.Promoted, Time: b.now})
		}
	}
}

// writeSites restores which groups are sites.
func (b *builder) writeSites() {
	sites := b.old.state.Sites()
	for _, g := range b.state.Groups() {
		if isSite, isRecorded := sites[g.ID]; isRecorded {
			b.require(&fsm.SiteOp{Group: g.ID, IsSite: isSite, Time: b.now})
		}
	}
}

// introduce makes a source known to the new state, so that a later command can name it. The only way to do that is a
// switchover to it, so the caller must restore the current source afterwards. It does nothing for an empty name or a
// known source.
func (b *builder) introduce(id fsm.GroupID, source string) {
	if group, _ := b.state.Group(id); source != "" && group.FindSource(source) == nil {
		b.switchOver(id, source, b.now)
	}
}

// cursor advances a destination's cursor through the new log, up to the position that the old state recorded.
type cursor struct {
	old     fsm.Destination   // with the indexes of the old log
	debts   fsm.Debts         // of old
	next    fsm.CursorMove    // passes the batches since the last command
	inHold  bool              // the batches of next are within a hold
	apart   map[fsm.Lane]bool // the lanes that have begun
	letters uint64            // samples of dead letters that no command has counted yet
}

// newCursor returns the cursor with which the rebuild restores the progress of a destination. old is the destination in
// the old state, and registered is the index of the entry that registers it in the new log, where the cursor starts. A
// running replay is left out.
func newCursor(old *fsm.Destination, registered uint64) *cursor {
	c := &cursor{old: old.WithoutReplay(), next: newMove(old.Name, registered), apart: map[fsm.Lane]bool{}}
	c.old.Holds = slices.Clone(old.Holds)
	// The new log delivers in order from the first overtaken part on, so the samples that overtook it are sent again.
	for _, part := range old.Overtaken() {
		c.old.Cursor = min(c.old.Cursor, part.Cursor)
	}
	c.debts = c.old.Debts()
	return c
}

// isHeld reports whether the batch at this index of the old log is within a hold, so that the new log must keep it for
// a replay too.
func (c *cursor) isHeld(index uint64) bool {
	return slices.ContainsFunc(c.old.Holds, func(h fsm.Hold) bool { return span{h.From, h.To}.has(index) })
}

// takeHeld returns how many samples of the batch at this index of the old log count as refused for their age, and
// subtracts them from the count of their hold. A hold records only how many samples were refused, and not which, so
// they are attributed to its first batches.
func (c *cursor) takeHeld(index, samples uint64) uint64 {
	for i := range c.old.Holds {
		if h := &c.old.Holds[i]; (span{h.From, h.To}).has(index) && h.Samples > 0 {
			n := min(samples, h.Samples)
			h.Samples -= n
			return n
		}
	}
	return 0
}

// writeGaps restores the list of gaps, and adds a gap for what the repair of this node has lost. It also restores each
// group's usual scrape interval (GapWatch), by which later gaps are detected. It omits gaps without an ID, which are
// provisional because their samples may still arrive. Below feature level 5, the state has no list of gaps.
func (b *builder) writeGaps(loss datadir.Loss, node string) {
	if b.old.level < fsm.Level5 {
		return
	}
	gaps, _ := b.old.state.Gaps()
	gaps = slices.DeleteFunc(gaps, func(g fsm.GapRecord) bool { return g.ID == 0 })
	if loss.Entries > 0 {
		gaps = append(gaps, loss.Gap(node))
	}
	for some := range slices.Chunk(gaps, fsm.GapsPerCommand) {
		b.require(&fsm.GapOp{Op: fsm.OpAdd, Gaps: some, Time: b.now})
	}
	for _, g := range b.state.Groups() {
		if watch, _ := b.old.state.GapWatch(g.ID); watch.Interval > 0 {
			b.require(&watch)
		}
	}
}

// Late batches need no particular order, so undelivered ones are appended to the end of the new log, once for each
// destination that has not received them.

// keepLate saves an entry of the old log for writeLate if it is an undelivered late batch. It saves one copy for each
// destination that the batch is meant for and that had not passed it. A destination without a lane for late batches had
// received all of them up to known, the last index at which the old state is exact.
func (b *builder) keepLate(index uint64, entry []byte) {
	if kind, err := fsm.PeekKind(entry); err != nil || kind != fsm.KindLateBatch {
		return
	}
	known := b.old.exactTo
	if b.old.isExact {
		known = b.old.state.Applied()
	}
	for _, c := range b.cursors {
		passed := known // without a lane, the destination had received all late batches
		if lane, waits := c.old.Tenants[fsm.LateLane]; waits {
			passed = lane.Cursor
		}
		if index <= passed {
			continue
		}
		_, command, err := fsm.Decode(slices.Clone(entry))
		late, isLate := command.(*fsm.LateBatch)
		if err != nil || !isLate {
			return
		}
		if late.Destination = b.old.state.PresentName(late.Destination, index); late.IsFor(c.old.Name) {
			late.Destination = c.old.Name
			late.RequestID = fsm.RequestID{} // the copy for another destination must not count as a duplicate
			late.Closes = nil                // writeGaps restores the gap, which already accounts for this batch
			b.late = append(b.late, late)
		}
	}
}

// writeLate appends the late batches that keepLate has saved.
func (b *builder) writeLate() {
	for i, late := range b.late {
		if _, exists := b.state.Group(late.Group); !exists { // an empty Counters command creates the group
			b.require(&fsm.Counters{Origin: reasonRepair, Seq: uint64(i + 1), Groups: []fsm.GroupCounters{{Group: late.Group}}, Time: b.now})
		}
		b.require(late)
		b.batches++
	}
}
