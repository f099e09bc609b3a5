package fsm

import (
	"cmp"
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
	found := Retained{Retention: r.Retention, From: r.from, Since: r.marks[0].time}
	if needed := f.state.lowestLiveCursor() + 1; needed > r.from {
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
