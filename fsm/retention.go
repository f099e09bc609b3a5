package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"time"
)

const (
	// retentionPrecision is the number of steps into which marks divide the retained time, or the retained bytes.
	retentionPrecision = 128
	retentionStepMin   = 16 << 10 // minimum step in bytes
	retentionMarksMax  = 1024     // beyond this number, marks are added only by bytes, not by time
	// entryOverhead is roughly how many bytes the log stores per entry in addition to its data.
	entryOverhead = 48
)

// Retention configures which delivered entries the log keeps for replays. It needs Level2. The leader commits it
// whenever its values change, and when a Hold has expired.
type Retention struct {
	Duration int64 `json:"duration_ms,omitempty"` // how long entries stay after they were accepted
	// MaxBytes is the log size, including all backlogs, above which delivered entries are released.
	MaxBytes uint64 `json:"max_bytes"`
	Time     int64  `json:"time"` // holds expire if their Until is not after this time
}

func (r *Retention) encodeOrDecode(c *codec) {
	c.ints(&r.Duration, &r.Time)
	c.uints(&r.MaxBytes)
	c.require(r.Duration >= 0 && r.MaxBytes <= math.MaxInt64, "retention out of range")
}

// applyTo sets how long delivered entries stay in the log for replays, and releases those that are no longer needed.
// The first such command starts the retention.
func (r *Retention) applyTo(s *state, index uint64) error {
	if s.featureLevel < Level2 {
		return needsLevel("retention", Level2)
	}
	if s.retained.from == 0 {
		s.startRetention(index)
	}
	s.retained.Retention = *r
	for _, d := range s.destinations {
		d.expireHolds(r.Time)
	}
	s.forgetBelowFloor()
	return nil
}

// retained is the part of the log that every node has, and that a replay may therefore read under any leader.
type retained struct {
	Retention
	from  uint64 // the first retained index; it only grows. 0 before the first Retention command
	bytes uint64 // size of all entries so far
	marks []mark // ascending; the first one is at or below from
}

func (r *retained) encodeOrDecode(c *codec) {
	r.Retention.encodeOrDecode(c)
	c.uints(&r.from, &r.bytes)
	codeList(c, &r.marks, (*mark).encodeOrDecode)
	c.require((r.from == 0) == (len(r.marks) == 0), "retention without marks")
	for i := 1; i < len(r.marks); i++ {
		a, b := r.marks[i-1], r.marks[i]
		c.require(a.index < b.index && a.time <= b.time && a.bytes <= b.bytes, "marks of retention are out of order")
	}
}

// startRetention begins keeping entries after their delivery, so that a replay can send them again. It starts at the
// first undelivered entry, with one mark: a checkpoint of index, time and size. Older entries cannot be included: some
// node may have deleted them, and NotAccepted may no longer know which of their batches were refused.
func (s *state) startRetention(index uint64) {
	from := index
	if len(s.destinations) > 0 {
		from = s.lowestCursor() + 1
	}
	s.retained = retained{from: from, bytes: s.usage.bytes, marks: []mark{{from, s.marks.clock, 0}}}
}

// countRetained adds an entry's size to the total of the log that is retained for replays. About every
// 1/retentionPrecision of the retained time or size, it records a checkpoint of index, time and size (a mark), and
// releases what is no longer needed. Entries expire by these checkpoints, so the state needs no record of each entry.
// It does nothing before retention has started (r.from is 0).
func (s *state) countRetained(index uint64, bytes int) {
	r := &s.retained
	if r.from == 0 {
		return
	}
	last := r.marks[len(r.marks)-1]
	timeStep := max(markStep.Milliseconds(), cmp.Or(r.Duration, HoldFor.Milliseconds())/retentionPrecision)
	byteStep := max(retentionStepMin, max(r.MaxBytes, r.bytes-r.marks[0].bytes)/retentionPrecision)
	isDue := r.bytes-last.bytes >= byteStep || s.marks.clock-last.time >= timeStep && len(r.marks) < retentionMarksMax
	before := r.bytes
	r.bytes += uint64(bytes) + entryOverhead
	if isDue && index > last.index {
		r.marks = append(r.marks, mark{index, max(last.time, s.marks.clock), before})
		s.forgetBelowFloor()
	}
}

// releaseRetained advances r.from, the first log index that is kept for replays. It releases delivered entries that are
// older than Duration, unless they are kept for their refused samples (holds). If the log exceeds MaxBytes, it releases
// the oldest delivered entries regardless of age and holds. Undelivered entries are never released.
func (s *state) releaseRetained() {
	r := &s.retained
	if r.from == 0 {
		return
	}
	s.endReplaysWithoutRoom()
	wanted := uint64(math.MaxUint64)
	if r.Duration > 0 {
		wanted = r.markBefore(s.marks.clock - r.Duration).index
	}
	for _, d := range s.destinations {
		for i := range d.Holds {
			wanted = min(wanted, d.Holds[i].From+1)
		}
	}
	r.from = max(r.from, min(s.lowestCursor()+1, max(wanted, r.startOfLast(r.MaxBytes))))
	for len(r.marks) > 1 && r.marks[1].index <= r.from {
		r.marks = r.marks[1:]
	}
	for _, d := range s.destinations {
		d.loseHoldsUpTo(r.from - 1)
	}
}

// startOfLast returns the index from which the rest of the log is at most bytes in size. Sizes are known only at
// checkpoints (marks), so it returns the first such checkpoint, or math.MaxUint64 if there is none.
func (r *retained) startOfLast(bytes uint64) uint64 {
	if i := slices.IndexFunc(r.marks, func(k mark) bool { return r.bytes-k.bytes <= bytes }); i >= 0 {
		return r.marks[i].index
	}
	return math.MaxUint64
}

// markBefore returns the last mark that is not later than at, or else the first mark. A mark is a checkpoint of the
// retained log: an entry's index, its time, and the bytes before it.
func (r *retained) markBefore(at int64) mark {
	return r.marks[max(0, sort.Search(len(r.marks), func(i int) bool { return r.marks[i].time > at })-1)]
}

// markOf returns the last mark at or below index, or else the first mark. A mark is a checkpoint of the retained log:
// an entry's index, its time, and the bytes before it.
func (r *retained) markOf(index uint64) mark {
	return r.marks[max(0, sort.Search(len(r.marks), func(i int) bool { return r.marks[i].index > index })-1)]
}

// lowestIndex returns the first log index that is kept for sending entries again, or math.MaxUint64 if that retention
// has not started.
func (r *retained) lowestIndex() uint64 { return cmp.Or(r.from, math.MaxUint64) }

// Retained describes the part of the log that is kept for replays.
type Retained struct {
	Retention        // the last command
	From      uint64 // the first index that a replay may send; 0 before the first Retention command
	// Bytes is the approximate size of the entries that no backlog needs, and that are released if a backlog needs the
	// space. Since is roughly when the first retained entry was accepted, in Unix milliseconds.
	Bytes uint64
	Since int64
	// WaitingSince is roughly when the oldest entry that a backlog needs was accepted, or else the newest entry.
	WaitingSince int64
}

// Retained describes the delivered entries that the log keeps so that a replay can send them again. From is the first
// of them, Since is roughly when it was accepted, and Bytes is their approximate size up to the first entry that a
// backlog still needs. The result is the zero value before retention has started.
func (f *FSM) Retained() Retained {
	f.mu.RLock()
	defer f.mu.RUnlock()
	r := &f.state.retained
	if r.from == 0 {
		return Retained{}
	}
	needed := f.state.lowestLiveCursor() + 1
	found := Retained{Retention: r.Retention, From: r.from, Since: r.marks[0].time, WaitingSince: r.markOf(needed).time}
	if i := slices.IndexFunc(r.marks, func(k mark) bool { return k.time > 0 }); i > 0 {
		found.WaitingSince = max(found.WaitingSince, r.marks[i].time) // marks before a cluster's first batch have no time
	}
	if needed > r.from {
		found.Bytes = r.markOf(needed).bytes - r.marks[0].bytes
	}
	return found
}

// RetainedSince returns the log index at which a replay must start to resend all retained samples with timestamps from
// at onwards. It starts FutureMax earlier, because a sample's timestamp may be that far ahead of its arrival. It
// returns 0 if the log retains no delivered entries.
func (f *FSM) RetainedSince(at time.Time) uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	r := &f.state.retained
	if r.from == 0 {
		return 0
	}
	return max(r.from, r.markBefore(at.Add(-FutureMax).UnixMilli()-1).index)
}

// HoldFor is how long the log keeps samples that a destination has refused as too old. The leader may wait longer.
const HoldFor = 24 * time.Hour

// Reasons in CursorMove.Dropped that the state treats specially.
const (
	// DroppedTooOld is for samples that a destination refused as too old. From Level2 on, the log holds them.
	DroppedTooOld = "too_old"
	// DroppedAgeLimit is for samples that the operator's age limit drops. They are counted as DroppedTooOld, but not
	// held. It needs Level2.
	DroppedAgeLimit = "age_limit"
)

// Hold keeps the entries in (From, To] in the log, because a destination has refused samples in them as too old and an
// operator may want to replay them. It ends at Until, when a replay has passed it, or when the log needs the space.
type Hold struct {
	From, To  uint64
	Samples   uint64 // the refused samples; an estimate after a part of the hold has ended
	Until     int64  // Unix milliseconds
	Replaying bool   // the running replay will send these entries
}

func (h *Hold) encodeOrDecode(c *codec) {
	c.uints(&h.From, &h.To, &h.Samples)
	c.ints(&h.Until)
	c.bool(&h.Replaying)
	c.require(h.From < h.To, "a hold has no entries")
}

// cutUpTo splits a hold, a range of log entries that is kept because a destination has refused samples in it. It
// removes the entries up to and including index from h, and returns them as a separate hold. The state does not know in
// which entries the refused samples are, so Samples is split in proportion to the number of entries.
func (h *Hold) cutUpTo(index uint64) Hold {
	part := *h
	if index < h.To {
		part.To = max(index, h.From)
		part.Samples = min(h.Samples, uint64(float64(h.Samples)*float64(part.To-h.From)/float64(h.To-h.From)))
	}
	h.From, h.Samples = part.To, h.Samples-part.Samples
	return part
}

// isEmpty reports whether the hold keeps no log entry: its range (From, To] is empty.
func (h Hold) isEmpty() bool { return h.From == h.To }

// Held sums up the samples that the destination has refused, and that the log keeps for a replay. Each hold is a range
// of entries with such samples. The result spans these ranges, and has their total of samples and their earliest expiry
// (Until). Holds that the running replay will send are left out.
func (d *Destination) Held() (all Hold) {
	for _, h := range d.Holds {
		switch {
		case h.Replaying:
		case all.isEmpty():
			all = h
		default:
			all.From, all.To, all.Until = min(all.From, h.From), max(all.To, h.To), min(all.Until, h.Until)
			all.Samples += h.Samples
		}
	}
	return all
}

// holdRefused keeps the entries that the cursor move c passes in the log, if the destination refused samples in them as
// too old, so that an operator can replay them. Such a range of entries is a hold. It lasts for HoldFor, or as long as
// the log retains the entries anyway.
//
// To bound the number of holds, those that begin after the same checkpoint of the log (markOf) are merged. If the log
// retains no delivered entries yet (r.from is 0), the samples are only counted, in Unheld.
func (s *state) holdRefused(d *Destination, c *CursorMove) {
	samples, r := c.heldSamples(), &s.retained
	if samples == 0 || s.featureLevel < Level2 {
		return
	}
	if r.from == 0 {
		d.Unheld += samples
		return
	}
	begin := r.markOf(c.From + 1)
	until := max(c.Time+HoldFor.Milliseconds(), begin.time+r.Duration)
	if s.featureLevel >= Level3 { // the leader's clock may be behind
		until = max(until, s.marks.clock+HoldFor.Milliseconds())
	}
	i := slices.IndexFunc(d.Holds, func(h Hold) bool { return !h.Replaying && r.markOf(h.From+1) == begin })
	if i < 0 {
		d.Holds = append(d.Holds, Hold{From: c.From, To: c.To, Samples: samples, Until: until})
		return
	}
	h := &d.Holds[i]
	h.From, h.To, h.Until = min(h.From, c.From), max(h.To, c.To), max(h.Until, until)
	h.Samples += samples
}

// foldAgeLimit returns dropped with the count of DroppedAgeLimit moved to DroppedTooOld. It does not modify dropped.
// The two reasons share a counter, and differ only in whether the log keeps the samples for a replay.
func foldAgeLimit(dropped map[string]uint64) map[string]uint64 {
	n, found := dropped[DroppedAgeLimit]
	if !found {
		return dropped
	}
	dropped = maps.Clone(dropped)
	delete(dropped, DroppedAgeLimit)
	dropped[DroppedTooOld] += n
	return dropped
}

// expireHolds removes the expired holds: ranges of the log that were kept so that refused samples could be replayed.
// Unheld counts these samples, which can no longer be replayed. Holds that the running replay will send do not expire.
func (d *Destination) expireHolds(now int64) {
	for i := range d.Holds {
		if h := &d.Holds[i]; !h.Replaying && h.Until <= now {
			d.Unheld += h.cutUpTo(h.To).Samples
		}
	}
	d.removeHolds(Hold.isEmpty)
}

// loseHoldsUpTo removes the entries up to index, which the log no longer retains, from the holds: the ranges that are
// kept so that refused samples can be replayed. Unheld counts the samples that can thus no longer be replayed.
func (d *Destination) loseHoldsUpTo(index uint64) {
	for i := range d.Holds {
		d.Unheld += d.Holds[i].cutUpTo(index).Samples
	}
	d.removeHolds(Hold.isEmpty)
}

// removeHolds deletes the holds for which ends returns true. A hold keeps refused samples in the log for a replay.
func (d *Destination) removeHolds(ends func(Hold) bool) {
	if d.Holds = slices.DeleteFunc(d.Holds, ends); len(d.Holds) == 0 {
		d.Holds = nil
	}
}

// DroppedOutdated is the reason in CursorMove.Dropped for backlog samples that a destination refused as out of order,
// because it has newer samples from elsewhere. They are counted as out_of_order, and held like DroppedTooOld. It needs
// Level5.
const DroppedOutdated = "outdated"

// foldOutdated translates the drop reason DroppedOutdated: backlog samples that the storage has refused because it has
// newer ones from elsewhere. They are counted as out of order, but stay in the log for a replay like samples that are
// too old. So counted is c.Dropped with these samples under out_of_order, and forHolds is c with them under
// DroppedTooOld. c is not modified.
func (c *CursorMove) foldOutdated() (counted map[string]uint64, forHolds *CursorMove) {
	n, found := c.Dropped[DroppedOutdated]
	if !found {
		return c.Dropped, c
	}
	countAs := func(reason string) map[string]uint64 {
		dropped := maps.Clone(c.Dropped)
		delete(dropped, DroppedOutdated)
		dropped[reason] += n
		return dropped
	}
	forHolds = new(*c)
	forHolds.Dropped = countAs(DroppedTooOld)
	return countAs("out_of_order"), forHolds
}
