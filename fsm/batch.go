package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
)

// Limits of batches.
const (
	BatchOverheadMax = 8 << 10                          // bytes for the fields of a batch or dead letter besides its body
	MaxBodyBytes     = MaxEntryBytes - BatchOverheadMax // the largest body of a batch; a larger request becomes several batches
	PartsMax         = 4096                             // the most batches that one request is divided into
)

// FutureMax is how far a sample may be ahead of the leader's clock. The time of a later sample is not believed: it does not count as the
// newest sample of its group, and sets no cutoff. The sample is accepted all the same.
const FutureMax = time.Minute

// RequestID identifies a write request, so that a request that comes twice is recognised. It is a hash of tenant, group, source and
// received body. For a request of several batches, their sizes count as well.
type RequestID [16]byte

// Batch is an accepted request of one source, or a part of that request. It is one entry of the log.
type Batch struct {
	Group     GroupID
	Source    string
	Epoch     uint64 // epoch of the group in which the source was current
	RequestID RequestID
	Part      uint32 // number of this batch within its request, from 1 to Parts
	Parts     uint32
	Protocol  wire.Protocol
	Counts    wire.Counts // numbers of samples and other items in Body, with the oldest and newest sample time
	Time      int64       // when the leader proposed the batch, Unix milliseconds; corrected if the leader's clock is behind the group's samples
	Flags     BatchFlags
	Body      []byte // at most MaxBodyBytes: a snappy block, or from Level2 on also zstd, from Level6 on columns; read it with Decompress or Snappy
}

// BatchFlags say how a batch came into the log.
type BatchFlags uint8

// The flags of a batch.
const (
	// FlagWithoutSource marks a batch that needs no current source. It has metadata without a source, or series whose source is
	// unidentified (`unidentified: pass`).
	FlagWithoutSource BatchFlags = 1 << iota
	// FlagBackfill marks a batch that a switchover took from the standby buffer.
	FlagBackfill
	// FlagFill marks samples of a standby, which Source names, for which the current source has none. It needs Level2.
	FlagFill
	// FlagPostponed marks a copy of series whose stale markers or `up` = 0 wait for a standby's evidence. It is there for
	// the next leader, and is neither accepted nor counted. It needs Level4.
	FlagPostponed
	// FlagAhead marks a batch with samples that are ahead of Time, although the scrapes of its source are not: a pushing
	// application or an exporter has a wrong clock. The group has then come only as far as Time. It needs Level7.
	FlagAhead
)

func (b *Batch) encodeOrDecode(c *codec) {
	c.names(&b.Group.Tenant, &b.Group.Name, &b.Source)
	c.uints(&b.Epoch)
	c.fixedBytes(b.RequestID[:])
	codeSmallNumbers(c, &b.Part, &b.Parts)
	codeSmallNumbers(c, &b.Protocol)
	c.require(b.Part >= 1 && b.Part <= b.Parts && b.Parts <= PartsMax && b.Protocol != 0, "no such part of a request, or no protocol")
	codeSmallNumbers(c, &b.Counts.Series, &b.Counts.Floats, &b.Counts.Histograms, &b.Counts.Exemplars, &b.Counts.Metadata)
	c.uints(&b.Counts.Texts)
	c.ints(&b.Counts.MinTime, &b.Counts.MaxTime, &b.Time)
	codeSmallNumbers(c, &b.Flags)
	c.remainingBytes(&b.Body)
}

// Append appends the batch to dst as an entry of the log. It panics if the batch is invalid, because an entry that no node can decode would
// stop every node. Names must be valid UTF-8 of at most NameBytesMax.
func (b *Batch) Append(dst []byte) []byte {
	const numbersMax = 154 // the most bytes that all fields besides names and body take
	dst = slices.Grow(dst, numbersMax+len(b.Group.Tenant)+len(b.Group.Name)+len(b.Source)+len(b.Body))
	c := newWriter(append(dst, Version, byte(KindBatch)))
	b.encodeOrDecode(&c)
	if c.err != nil {
		panic("BUG: " + c.err.Error())
	}
	return c.data[:c.at]
}

// DecodeBatch reads a batch from an entry of the log. The body of the batch is a part of the entry, not a copy.
func DecodeBatch(entry []byte) (b Batch, err error) {
	kind, err := PeekKind(entry)
	if err != nil {
		return b, err
	}
	if kind != KindBatch {
		return b, fmt.Errorf("%w: want a batch, got kind %d", ErrKind, kind)
	}
	err = b.decode(entry, false)
	return b, err
}

// decode reads the batch from an entry of kind KindBatch. With borrows, the names of the batch are parts of the entry, not copies, and
// nothing is allocated.
func (b *Batch) decode(entry []byte, borrows bool) error {
	c := newEntryReader(entry)
	c.borrows = borrows
	b.encodeOrDecode(&c)
	return c.checkEntryEnd(KindBatch)
}

// Verdict is the answer of Apply for a batch: accepted, or why not.
type Verdict uint8

// The verdicts about a batch.
const (
	Accepted      Verdict = 1 // the batch is counted and will be delivered
	Duplicate     Verdict = 2 // this part of the request was accepted before; the source gets the same answer as then
	NotCurrent    Verdict = 3 // the source is not current in the epoch of the batch; ingest routes the request again
	NoDestination Verdict = 4 // no destination is registered yet
	Noted         Verdict = 5 // the batch has FlagPostponed, and is not delivered
)

// applyBatch decides whether a batch is accepted, and counts its samples. The names in b are parts of the entry, so the state copies the
// names that it keeps.
func (s *state) applyBatch(index uint64, entryBytes int, b *Batch) Verdict {
	s.followClockJump(b.Time)
	marked := s.marks.addBatch(index, b.Time, entryBytes)
	verdict := Duplicate // a request that was accepted before stays a duplicate, even if its source is no longer current
	if !s.requests.hasPart(b.RequestID, b.Part) {
		verdict = s.verdictOf(b)
	}
	if verdict != Accepted {
		s.notAccepted = append(s.notAccepted, index)
	}
	if verdict == Accepted || verdict == Duplicate {
		s.countBatch(index, b, verdict)
	}
	if marked {
		s.forgetBelowFloor()
	}
	return verdict
}

// verdictOf returns the verdict for a batch that is no duplicate. Only a batch of the group's current source is accepted, or one with
// FlagWithoutSource or FlagFill.
func (s *state) verdictOf(b *Batch) Verdict {
	if len(s.destinations) == 0 {
		return NoDestination
	}
	if b.Flags&FlagPostponed != 0 && s.featureLevel >= Level4 {
		return Noted
	}
	if b.Flags&FlagWithoutSource != 0 {
		return Accepted
	}
	if b.Flags&FlagFill != 0 {
		return s.verdictOfFill(b)
	}
	if g := s.groups.find(b.Group); g.Current == "" || g.Epoch != b.Epoch || g.Current != b.Source {
		return NotCurrent
	}
	return Accepted
}

func (s *state) countBatch(index uint64, b *Batch, verdict Verdict) {
	g := s.groups.findOrCreate(b.Group)
	g.noteActivity(b.Time)
	from := s.groups.findOrAddSource(g, b.Source)
	n := b.Counts.Samples()
	from.Received += n
	g.Samples.Received += n
	if verdict == Duplicate {
		g.Samples.Duplicate += n
		return
	}
	g.Samples.Accepted += n
	if b.Flags&FlagFill != 0 {
		g.countFill(from, b)
	} else if reached, isBelieved := b.Counts.BelievedTime(b.Time + FutureMax.Milliseconds()); n > 0 && isBelieved {
		if b.Flags&FlagAhead != 0 {
			reached = min(reached, b.Time)
		}
		from.Newest = max(from.Newest, reached)
		if b.Flags&FlagWithoutSource == 0 {
			g.NewestAccepted = max(g.NewestAccepted, reached)
		}
	}
	bytes := uint64(len(b.Body))
	s.usage.addBatch(index, g.ID, bytes)
	s.requests.addPart(b.RequestID, b.Part)
	for _, d := range s.destinations {
		d.Accepted += n
		d.Backlog = d.Backlog.Plus(Backlog{1, n, bytes})
	}
}
