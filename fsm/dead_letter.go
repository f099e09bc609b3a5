package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/internal/wire"
)

// Operations of DeadLetterOp.
const (
	OpRetry     = "retry"
	OpDelivered = "delivered"
	OpRefused   = "refused"
	OpPurge     = "purge"
	OpTrim      = "trim"
	OpDiscard   = "discard"
)

// Reasons for samples that are dropped with their dead letter.
const (
	DroppedPurged  = "purged"
	DroppedTrimmed = "dead_letters_full" // a dead letter that made room for newer dead letters
)

// DeadLetter holds samples that a destination refused for good, with its answer. ID is made from destination, index and body, so that two
// leaders store the same refusal only once. The samples are counted when the cursor passes Index.
type DeadLetter struct {
	ID          string        `json:"id"`
	Destination string        `json:"destination"`
	Group       GroupID       `json:"group"`
	Source      string        `json:"source"`
	Index       uint64        `json:"index"` // index of the batch that held the samples
	Protocol    wire.Protocol `json:"protocol"`
	Samples     uint64        `json:"samples"`
	Status      int           `json:"status"` // HTTP status with which the destination refused the samples
	Answer      string        `json:"answer"` // the text of the destination's answer, shortened, valid UTF-8
	Time        int64         `json:"time"`
	Body        []byte        `json:"body"` // the refused samples: a remote-write body as a snappy block
}

// LetterOverhead is about the size of a dead letter without its body.
const LetterOverhead = 1 << 10

// Size returns how much of the room for dead letters this one takes.
func (l *DeadLetter) Size() int64 { return int64(len(l.Body)) + LetterOverhead }

func (l *DeadLetter) encodeOrDecode(c *codec) {
	l.codeAllButBody(c)
	c.remainingBytes(&l.Body)
}

// codeAllButBody reads or writes all fields of a dead letter but the body.
func (l *DeadLetter) codeAllButBody(c *codec) {
	c.names(&l.ID, &l.Destination, &l.Source)
	l.Group.encodeOrDecode(c)
	codeSmallNumbers(c, &l.Protocol)
	c.require(l.ID != "" && l.Destination != "" && l.Protocol != 0, "dead letter without ID, destination or protocol")
	c.uints(&l.Index, &l.Samples)
	c.ints(&l.Time)
	codeAnswer(c, &l.Status, &l.Answer)
}

func codeAnswer(c *codec, status *int, text *string) {
	n := uint64(*status)
	c.uints(&n)
	c.require(n <= StatusMax, "not an HTTP status")
	if c.reading {
		*status = int(n)
	}
	c.text("answer", text, AnswerBytesMax)
}

// DeadLetterOp changes the dead letter with the given ID, or several dead letters. Op is one of
//
//   - retry: the dead letter goes back into the backlog, to be sent again;
//   - delivered: the destination has accepted the dead letter after a retry;
//   - refused: the destination has refused the dead letter again, with Status and Answer;
//   - purge: the dead letter is dropped; without an ID, all dead letters are dropped;
//   - trim: old dead letters are dropped, until all others take at most Bytes;
//   - discard: the dead letter is removed, because a new leader sends its batch again. If the cursor has passed the batch, the dead letter
//     stays.
type DeadLetterOp struct {
	Op     string `json:"op"`
	ID     string `json:"id,omitempty"`
	Status int    `json:"status,omitempty"`
	Answer string `json:"answer,omitempty"`
	Bytes  int64  `json:"bytes,omitempty"`
	Time   int64  `json:"time"`
}

func (o *DeadLetterOp) encodeOrDecode(c *codec) {
	c.operation(&o.Op, OpRetry, OpDelivered, OpRefused, OpPurge, OpTrim, OpDiscard)
	c.names(&o.ID)
	c.require(o.ID != "" || o.Op == OpPurge || o.Op == OpTrim, "no ID")
	codeAnswer(c, &o.Status, &o.Answer)
	c.ints(&o.Bytes, &o.Time)
}

// StoredLetter is a dead letter in the state. Its body never changes.
type StoredLetter struct {
	DeadLetter
	Retrying bool   // the leader sends the dead letter to its destination again
	moved    uint64 // samples that the retry moved from the destination's count of dead letters to its backlog
	// AheadOfReplay says that a replay has stored the dead letter, and that its cursor has not passed the batch yet.
	AheadOfReplay bool
}

func (l *StoredLetter) encodeOrDecode(c *codec) {
	l.codeAllButBody(c)
	c.bool(&l.Retrying)
	c.uints(&l.moved)
	if c.level2() {
		c.bool(&l.AheadOfReplay)
	}
}

func (l *StoredLetter) backlog() Backlog { return Backlog{1, l.moved, uint64(len(l.Body))} }

// sortedLetters returns the dead letters, sorted by destination, index and ID.
func (s *state) sortedLetters() []*StoredLetter {
	return slices.SortedFunc(maps.Values(s.deadLetters), func(a, b *StoredLetter) int {
		return cmp.Or(strings.Compare(a.Destination, b.Destination), cmp.Compare(a.Index, b.Index), strings.Compare(a.ID, b.ID))
	})
}

func (s *state) removeLetter(l *StoredLetter) {
	delete(s.deadLetters, l.ID)
	s.letterBytes -= l.Size()
}

// applyTo stores the dead letter. Its samples are counted later, when the cursor of the destination passes l.Index.
func (l *DeadLetter) applyTo(s *state, index uint64) error {
	d := s.destinations[l.Destination]
	if d == nil {
		return fmt.Errorf("dead letter: %w", s.unknownDestination(l.Destination))
	}
	if s.deadLetters[l.ID] != nil {
		return nil
	}
	owing := d.Debts().LanesOwing(l.Group, l.Index, nil)
	stored := &StoredLetter{DeadLetter: *l, AheadOfReplay: slices.Contains(owing, ReplayLane)}
	if d.hasPassedLetter(stored) || l.Index >= index {
		return fmt.Errorf("dead letter %q of entry %d: %w: at %d", l.ID, l.Index, ErrCursor, d.CursorOf(d.LaneOf(l.Group)))
	}
	stored.Body = bytes.Clone(l.Body) // l.Body is a part of the entry, which belongs to the log
	s.deadLetters[l.ID] = stored
	s.letterBytes += l.Size()
	return nil
}

// hasPassedLetter says whether the destination's cursor has passed the batch of a dead letter. Only then are the samples of the dead letter
// counted.
func (d *Destination) hasPassedLetter(l *StoredLetter) bool {
	return !l.AheadOfReplay && d.Debts().HasPassed(l.Group, l.Index)
}

func (o *DeadLetterOp) applyTo(s *state, _ uint64) error {
	switch {
	case o.Op == OpTrim:
		s.trimLetters(o.Bytes)
		return nil
	case o.Op == OpPurge && o.ID == "":
		for _, l := range s.deadLetters {
			s.dropLetter(l, DroppedPurged)
		}
		return nil
	}
	l := s.deadLetters[o.ID]
	if l == nil {
		return fmt.Errorf("%s: %w", o.Op, errUnknownName(fmt.Sprintf("dead letter %q", o.ID), slices.Collect(maps.Keys(s.deadLetters))))
	}
	d := s.destinations[l.Destination]
	switch passed := d.hasPassedLetter(l); {
	case o.Op == OpDiscard && passed, o.Op == OpRetry && l.Retrying:
		// Nothing to do: the samples of the dead letter are counted, so it stays. Or the dead letter is being retried already.
	case o.Op == OpDiscard:
		s.removeLetter(l)
	case !passed:
		return fmt.Errorf("%s dead letter %q: %w: the destination has not passed entry %d yet", o.Op, o.ID, ErrInUse, l.Index)
	case o.Op == OpPurge:
		s.dropLetter(l, DroppedPurged)
	case o.Op == OpRetry:
		l.moved = d.uncountLetter(l)
		l.Retrying = true
		d.Backlog, d.retrying = d.Backlog.Plus(l.backlog()), d.retrying.Plus(l.backlog())
	case !l.Retrying:
		return fmt.Errorf("%s dead letter %q: %w: it is not being retried", o.Op, o.ID, ErrUnknown)
	case o.Op == OpDelivered:
		d.Delivered += d.uncountLetter(l)
		s.removeLetter(l)
	default: // OpRefused: the destination refused the dead letter again
		d.DeadLetter += d.uncountLetter(l)
		l.Retrying, l.moved, l.Status, l.Answer = false, 0, o.Status, o.Answer
	}
	return nil
}

// uncountLetter subtracts the samples of a dead letter from the backlog if it is being retried, else from the count of dead letters. It
// returns the number of subtracted samples.
func (d *Destination) uncountLetter(l *StoredLetter) uint64 {
	if l.Retrying {
		d.Backlog, _ = d.Backlog.minus(l.backlog())
		d.retrying, _ = d.retrying.minus(l.backlog())
		return l.moved
	}
	n := min(l.Samples, d.DeadLetter)
	d.DeadLetter -= n
	return n
}

// dropLetter removes a dead letter and counts its samples as dropped. A dead letter that no cursor has passed stays, because its samples
// are not counted yet.
func (s *state) dropLetter(l *StoredLetter, reason string) {
	if d := s.destinations[l.Destination]; d.hasPassedLetter(l) {
		addToCount(&d.Dropped, reason, d.uncountLetter(l))
		s.removeLetter(l)
	}
}

// trimLetters drops dead letters until the others take at most the given number of bytes. It begins with the oldest dead
// letters of the largest groups, so that no group pushes out the dead letters of others.
func (s *state) trimLetters(bytes int64) {
	letters := slices.SortedFunc(maps.Values(s.deadLetters), func(a, b *StoredLetter) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Index, b.Index), strings.Compare(a.ID, b.ID))
	})
	held := make(map[GroupID]int64)
	heldFrom := make(map[*StoredLetter]int64, len(letters)) // size of a dead letter and of all newer dead letters of its group
	for _, l := range slices.Backward(letters) {
		held[l.Group] += l.Size()
		heldFrom[l] = held[l.Group]
	}
	slices.SortStableFunc(letters, func(a, b *StoredLetter) int { return cmp.Compare(heldFrom[b], heldFrom[a]) })
	for _, l := range letters {
		if s.letterBytes <= bytes {
			return
		}
		s.dropLetter(l, DroppedTrimmed)
	}
}
