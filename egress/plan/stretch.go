package plan

import (
	"math"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// stretchBytesMax bounds the bodies that a stretch holds, besides those that are regrouped.
	stretchBytesMax = 4 << 20
	// stretchEntriesMax limits the batches in a stretch, including those that are dropped without being decoded.
	// Regrouped batches do not count, because they share one account.
	stretchEntriesMax = 1 << 14
	// stretchTimeMax limits how far one stretch advances the newest sample time, because requests may overtake each
	// other.
	stretchTimeMax = profile.SpanMax
	// testAheadMax limits the sample time that is planned while a test may soon show that repeats are accepted. Until
	// then, each scrape costs a round trip.
	testAheadMax = 30 * time.Second
	// headTime is how far behind its newest sample a Prometheus head without an out-of-order window still accepts
	// samples.
	headTime = time.Hour
	// batchWeightMin is the least number of bytes that a batch counts as. It covers the memory of the batch's account.
	batchWeightMin = 256
	// bookkeepingMax is how many bytes of entries without samples are worth a cursor command.
	bookkeepingMax = 4 << 20
)

// stretch is the part of the log that is planned at once: the index range (after, to].
type stretch struct {
	// delaysRefill is set if a refill's batch cannot be sent before this stretch, which then ignores its deadline.
	delaysRefill bool

	situation situation // in which the planner has begun to read it

	after, to uint64
	bytesMax  int64
	isFull    bool  // it takes no more batches
	isLate    bool  // its batches are late ones, which a replay does not mix with the others
	begin     int64 // the newest sample time at its beginning
	until     int64 // no newer sample may be sent before it has ended
	// aheadMax is the most time from begin to until.
	aheadMax time.Duration
	// due gets a value at the deadline of its first batch. It is nil without a deadline, or if that has passed.
	due <-chan time.Time

	accounts  []*payload.Account
	plain     []payload.Piece // the batches that are sent without regrouping
	groups    map[fsm.GroupID]*groupPart
	regrouped *regroupedRange // nil unless batches are regrouped

	weight      int64  // about the memory of plain and accounts
	entries     int    // number of batches, with those that the FSM has not accepted
	bookkeeping int    // bytes of all entries that are not batches
	samples     uint64 // what its batches have for the destination, after relabelling
}

// groupPart is what a stretch has of one group.
type groupPart struct {
	protocol wire.Protocol
	plain    plainBatches

	span      time.Duration // it is regrouped over at most this time; zero: not at all
	first     int64         // time of the newest sample of its first batch
	regrouper *wire.Regrouper
	account   *payload.Account // of all that is regrouped
}

// plainBatches sums up a group's batches with samples that are not regrouped.
type plainBatches struct {
	count          int
	oldest, newest int64
	isDecoded      bool // the series of one of them are known
	size           payload.Size
}

// timeSpan returns the time from the oldest to the newest sample, but at most an hour.
func (b plainBatches) timeSpan() time.Duration {
	if backlog.IsLater(b.newest, b.oldest, time.Hour) {
		return time.Hour
	}
	return time.Duration(b.newest-b.oldest) * time.Millisecond
}

// isWorthSending reports whether a stretch that is not full may be started. Each stretch ends with a cursor command,
// which is itself a log entry. So a stretch without batches must wait, or each cursor command would cause another one.
func (s *stretch) isWorthSending() bool { return s.entries > 0 || s.bookkeeping >= bookkeepingMax }

// hasTooManyEntries reports whether the entries outside the stretch's regrouped range have reached their limit. The
// stretch must then end. There is one limit on the number of batches, and one on the bytes of bookkeeping.
func (s *stretch) hasTooManyEntries() bool {
	entries := s.entries
	if s.regrouped != nil {
		entries -= s.regrouped.batches
	}
	return entries >= stretchEntriesMax || s.bookkeeping >= bookkeepingMax
}

// tryAddBatch adds a batch to a stretch, and returns false if the batch does not fit. The first batch always fits. A
// later one does not if it mixes late and other batches, changes its group's protocol, or exceeds a limit on memory or
// sample time. A resumed range must reach its recorded end, so it ignores the limits on memory and time
// until it needs 1.5 times the usual memory.
func (p *planner) tryAddBatch(next *stretch, b *backlog.Batch) bool {
	part, at := next.groups[b.Group], b.BelievedTime()
	switch {
	case len(next.accounts) == 0:
	case next.isLate != (b.Late != nil):
		return false
	case part != nil && part.protocol != p.Filter.ProtocolFor(b.Protocol):
		return false
	case next.regrouped.isResumed() && next.regrouped.memory < p.Budget.regroupMemory()*3/2:
	case next.weight >= next.bytesMax, next.regrouped.isFull(p.Budget.regroupMemory()), at > next.until:
		return false
	case part != nil && part.span > 0 && backlog.IsLater(at, part.first, part.span):
		return false
	case next.begin > math.MinInt64 && backlog.IsLater(at, next.begin, stretchTimeMax):
		return false
	}
	next.isLate = b.Late != nil
	p.recordTimes(next, b)
	p.addBatch(next, b)
	return true
}

// recordTimes updates the newest sample time from batch b, and next.until, the newest sample time that may be sent
// before this stretch has finished. until starts at the stretch's beginning plus aheadMax. It is lowered if the storage
// would then refuse b's samples as too old, with either the configured out-of-order window or, in case that is wrong,
// the hour that a Prometheus head allows (headTime).
func (p *planner) recordTimes(next *stretch, b *backlog.Batch) {
	if b.Counts.Samples() == 0 {
		return
	}
	p.newest = max(p.newest, b.BelievedTime())
	if next.begin == math.MinInt64 {
		next.begin, next.until = p.newest, p.newest+next.aheadMax.Milliseconds()
	}
	for _, accepted := range [...]time.Duration{headTime, max(headTime, p.OutOfOrderWindow)} {
		for _, at := range [...]int64{b.Counts.MinTime, b.Counts.MaxTime} {
			if at < p.newest && !backlog.IsLater(p.newest, at, accepted) {
				next.until = min(next.until, at+accepted.Milliseconds())
			}
		}
	}
}

// addBatch adds a batch to a stretch, regrouped or plain. It leaves the batch to its isolated lane if there is one, and
// counts it as dropped if it is too old or damaged.
func (p *planner) addBatch(next *stretch, b *backlog.Batch) {
	a := payload.NewAccount(b)
	a.MayBeRepeat = p.repeatZone.covers(b)
	var err error
	switch _, newest := b.TimeRange(); {
	case p.Lanes.Takes(a):
	case newest < p.Filter.OldestAllowed():
		a.Tally.Drop(p.Filter.AgeReason(), a.Backlog.Samples)
	case newest <= p.AgeFloor(b.Group):
		a.Tally.Drop(fsm.DroppedTooOld, a.Backlog.Samples)
	case p.partOf(next, b).span > 0:
		if err = p.regroupBatch(next, b, a); err == nil {
			return
		}
	default:
		err = p.addPlainBatch(next, b, a)
	}
	if err != nil {
		a.DropUnsendable(a.Backlog.Samples, err)
	}
	next.accounts, next.weight = append(next.accounts, a), next.weight+batchWeightMin
}

// partOf returns the stretch's groupPart for b's group. At the group's first batch it creates the part, and asks decide
// whether to regroup.
func (p *planner) partOf(next *stretch, b *backlog.Batch) *groupPart {
	part := next.groups[b.Group]
	if part == nil {
		s := next.situation
		s.repeatSpan, s.mayTestRepeats = p.Repeats.Span(b.Group.Tenant)
		s.isResumed = next.regrouped.isResumed()
		s.isRegroupingPaused = !time.Now().After(p.regroupAgain) || p.Share.isOversubscribed()
		m := p.decide(s)
		if m.testsRepeats {
			p.Repeats.Want(b.Group.Tenant, p.Lane)
		}
		part = &groupPart{protocol: p.Filter.ProtocolFor(b.Protocol), span: m.span, first: math.MinInt64}
		part.plain = plainBatches{oldest: math.MaxInt64, newest: math.MinInt64}
		next.groups[b.Group] = part
	}
	if part.first == math.MinInt64 {
		part.first = b.BelievedTime()
	}
	return part
}

// addPlainBatch adds a batch to the stretch as one piece, without regrouping it. It decodes the batch only if the body
// must be changed, or if it is part of a backlog on a link that is not fast, because its series are then needed anyway.
func (p *planner) addPlainBatch(next *stretch, b *backlog.Batch, a *payload.Account) (err error) {
	one, s := payload.Piece{Account: a}, &next.situation
	// With a witness, live batches are in columns. Batch.Snappy would make their requests up to 50 % larger.
	isLiveColumns := b.IsColumns() && !s.isBacklog
	if (s.isBacklog || b.IsZstd()) && !s.isFastLink || isLiveColumns || p.decoder.MustDecode(b) {
		a.Tally, err = p.decoder.Decode(b)
		one.Part, one.Hashes = p.decoder.Compress(b), p.decoder.Hashes()
		a.Damage = p.decoder.Damage
		if err == nil {
			p.Filter.PrepareClassic(&one, next.groups[b.Group].protocol)
		}
	} else {
		one.Body, err = b.Snappy()
		one.Counts = b.Counts
	}
	if err != nil || one.Counts.Series+one.Counts.Metadata == 0 {
		return err
	}
	next.plain, next.weight = append(next.plain, one), next.weight+int64(one.Size().Stored)
	next.samples += one.Counts.Samples()
	if sum := &next.groups[b.Group].plain; one.Counts.Samples() > 0 {
		sum.oldest, sum.newest = min(sum.oldest, one.Counts.MinTime), max(sum.newest, one.Counts.MaxTime)
		sum.isDecoded = sum.isDecoded || one.Hashes != nil
		sum.count, sum.size = sum.count+1, sum.size.Plus(one.Size())
	}
	return nil
}

// steps divides a planned stretch into the steps of the cursor. The cursor may stop after any batch, but not within a
// regrouped range. tasks has the tasks that carry each account's samples. Only a regrouped range without plain batches
// gets a record of its progress, from which the next leader can resume it.
func (s *stretch) steps(tasks map[*payload.Account][]*cursor.Task) (list []*cursor.Step) {
	if s.regrouped != nil || len(s.accounts) == 0 {
		whole := &cursor.Step{After: s.after, To: s.to, Accounts: s.accounts}
		for _, a := range s.accounts {
			whole.Tasks = append(whole.Tasks, tasks[a]...)
		}
		if s.regrouped != nil {
			whole.Weight = cursor.UncommittedMax
		}
		if s.regrouped != nil && len(s.plain) == 0 {
			whole.Progress = &s.regrouped.progress
		}
		return []*cursor.Step{whole}
	}
	after := s.after
	for i, a := range s.accounts {
		weight := max(int64(a.Backlog.Bytes), batchWeightMin)
		list = append(list, &cursor.Step{After: after, To: a.Index, Accounts: s.accounts[i : i+1], Tasks: tasks[a], Weight: weight})
		after = a.Index
	}
	list[len(list)-1].To = s.to
	return list
}
