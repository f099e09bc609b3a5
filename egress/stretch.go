package egress

import (
	"bytes"
	"math"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	// stretchBytesMax bounds the bodies that a stretch holds, besides those that are regrouped.
	stretchBytesMax = 4 << 20
	// stretchEntriesMax bounds the batches of a stretch of the log, with those that are dropped unread.
	stretchEntriesMax = 1 << 14
	// stretchTimeMax bounds how far a stretch moves the newest sample time on. A Prometheus head accepts nothing that is an
	// hour older than its newest sample, and requests may overtake each other.
	stretchTimeMax = 15 * time.Minute
	// batchWeightMin is how many bytes a batch counts at least, for the memory of its account.
	batchWeightMin = 256
	// bookkeepingMax is how many bytes of entries without samples are worth a cursor command.
	bookkeepingMax = 4 << 20
)

// stretch is the part of the log that is planned at once: the entries behind the index after, up to the index to.
type stretch struct {
	after, to uint64
	bytesMax  int64
	isFull    bool // it takes no more batches
	isBehind  bool // much of the log follows it
	begin     int64

	accounts []*account
	plain    []plainPiece
	groups   map[fsm.GroupID]*groupPart
	window   *window // nil unless batches are regrouped

	weight      int64 // about the memory of plain and accounts
	entries     int   // number of batches, with those that the FSM has not accepted
	bookkeeping int   // bytes of all entries that are no batches
}

// plainPiece is a batch that is sent without regrouping.
type plainPiece struct {
	piece
	protocol wire.Protocol
	hashes   []uint64 // of its series; nil while it is not decoded
}

// groupPart is what a stretch has of one group.
type groupPart struct {
	protocol       wire.Protocol
	oldest, newest int64         // times of its samples
	first          int64         // time of the newest sample of its first batch
	span           time.Duration // it is regrouped over at most this time; zero: not at all
	batches        int           // those with samples that are not regrouped
	isDecoded      bool          // the series of one of them are known
	size           size
	regrouped      *regroupedGroup
}

// timeSpan returns the time from the oldest to the newest sample of the batches that are not regrouped, up to an hour.
func (g *groupPart) timeSpan() time.Duration {
	if g.batches == 0 || isLater(g.newest, g.oldest, time.Hour) {
		return time.Hour
	}
	return time.Duration(g.newest-g.oldest) * time.Millisecond
}

// isWorthSending says whether the stretch may be handed out although it has room. At the end, a command moves the cursor behind it, and
// that command is an entry of the log as well. So a stretch without batches must wait: otherwise each command would cause another one.
func (s *stretch) isWorthSending() bool { return s.entries > 0 || s.bookkeeping >= bookkeepingMax }

// believedTime returns the time of a batch's newest sample, unless that lies in the future. A batch without samples has
// the lowest time.
func (b *batch) believedTime() int64 {
	if b.Counts.Samples() == 0 {
		return math.MinInt64
	}
	return min(b.Counts.MaxTime, b.Time+fsm.FutureMax.Milliseconds())
}

// isLater says whether a time is more than a span behind another one.
func isLater(at, than int64, span time.Duration) bool {
	return at > than && uint64(at-than) > uint64(span.Milliseconds())
}

// hasRoomFor says whether the stretch takes one more batch. A window that an earlier leader has begun takes all.
func (p *planner) hasRoomFor(next *stretch, b *batch) bool {
	part, at := next.groups[b.Group], b.believedTime()
	switch {
	case len(next.accounts) == 0:
		return true
	case part != nil && part.protocol != p.protocolFor(b):
		return false
	case next.window.isResumed():
		return true
	case next.weight >= next.bytesMax, next.window.isFull():
		return false
	case part != nil && part.span > 0 && isLater(at, part.first, part.span):
		return false
	}
	return next.begin == math.MinInt64 || !isLater(at, next.begin, stretchTimeMax)
}

// addBatch adds a batch to a stretch. A batch that is too old or damaged is dropped.
func (p *planner) addBatch(next *stretch, b *batch) {
	if p.newest = max(p.newest, b.believedTime()); next.begin == math.MinInt64 {
		next.begin = p.newest
	}
	a := newAccount(b)
	a.mayBeRepeat = p.repeatZone.covers(b)
	var err error
	switch _, newest := b.timeRange(); {
	case p.lanes.takes(a):
	case newest < p.oldestAllowedTime():
		a.tally.dropSamples(p.ageLimitReason(), a.backlog.Samples)
	case p.partOf(next, b).span > 0:
		if err = p.regroupBatch(next, b, a); err == nil {
			return
		}
	default:
		err = p.addPlainBatch(next, b, a)
	}
	if err != nil {
		p.logUnsendable(b.index, a.backlog.Samples, err)
		a.tally = tally{}
		a.tally.dropSamples(DroppedUnsendable, a.backlog.Samples)
	}
	next.accounts, next.weight = append(next.accounts, a), next.weight+batchWeightMin
}

func (p *planner) partOf(next *stretch, b *batch) *groupPart {
	part := next.groups[b.Group]
	if part == nil {
		part = &groupPart{protocol: p.protocolFor(b), oldest: math.MaxInt64, newest: math.MinInt64, first: math.MinInt64}
		if next.window.isResumed() {
			part.span = stretchTimeMax
		} else if next.isBehind && time.Now().After(p.regroupAgain) {
			part.span = p.repeats.spanOf(b.Group.Tenant)
		}
		next.groups[b.Group] = part
	}
	if part.first == math.MinInt64 {
		part.first = b.believedTime()
	}
	return part
}

// addPlainBatch adds a batch as one piece. It decodes the batch only if that must be changed, or is sure to be decoded later.
func (p *planner) addPlainBatch(next *stretch, b *batch, a *account) (err error) {
	one := plainPiece{piece: piece{account: a}, protocol: p.protocolFor(b)}
	if ahead := p.sentAhead[b.Group]; next.isBehind || b.IsZstd() || p.decoder.mustDecode(b) || b.index <= ahead.upTo {
		if a.tally, err = p.decoder.decode(b); err == nil && b.index <= ahead.upTo {
			a.tally.Delivered, err = p.decoder.leaveOutSeries(ahead.hash)
		}
		one.Part, one.hashes = p.decoder.compress(b), p.decoder.hashes()
	} else {
		_, err = b.DecodedLen()
		one.Part = wire.Part{Body: bytes.Clone(b.Body), Counts: b.Counts}
	}
	if err != nil || one.Counts.Series+one.Counts.Metadata == 0 {
		return err
	}
	next.plain, next.weight = append(next.plain, one), next.weight+int64(len(one.Body))
	if part := next.groups[b.Group]; one.Counts.Samples() > 0 {
		part.oldest, part.newest = min(part.oldest, one.Counts.MinTime), max(part.newest, one.Counts.MaxTime)
		part.isDecoded = part.isDecoded || one.hashes != nil
		part.batches, part.size = part.batches+1, addSizes(part.size, sizeOf([]piece{one.piece}))
	}
	return nil
}

// steps divides a stretch whose pieces have their tasks. The cursor may stop behind each batch, but not within a window.
func (s *stretch) steps(tasks map[*account][]*task) (list []*step) {
	if s.window != nil || len(s.accounts) == 0 {
		whole := &step{after: s.after, to: s.to, accounts: s.accounts}
		for _, a := range s.accounts {
			whole.tasks = append(whole.tasks, tasks[a]...)
		}
		if s.window != nil {
			whole.weight = windowWeight
		}
		if len(s.plain) == 0 {
			whole.window = s.window
		}
		return []*step{whole}
	}
	after := s.after
	for i, a := range s.accounts {
		weight := max(int64(a.backlog.Bytes), batchWeightMin)
		list = append(list, &step{after: after, to: a.index, accounts: s.accounts[i : i+1], tasks: tasks[a], weight: weight})
		after = a.index
	}
	list[len(list)-1].to = s.to
	return list
}
