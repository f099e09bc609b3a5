package standby

import (
	"math"
	"sync/atomic"

	"github.com/highlander-io/highlander/fsm"
)

// The replicated counters say what has become of each standby's requests: requests = buffered + discarded + backfilled. TakeCounts returns
// what the leader must add to these counters. For that, the leader counts two events. It gets the other numbers by a comparison of the
// buffer with the replicated counters:
//
//	requests     counted when a request arrives
//	backfilled   counted when a request has left the buffer for the log
//	buffered     the requests in the buffer now, less those in the replicated counters
//	discarded    all other requests
//
// So a new leader needs no counts of the old leader. A request that is lost with a node counts as discarded.

// requestCounts counts the requests of one standby.
type requestCounts struct {
	arrived, backfilled     int64 // numbers of requests since the last call of TakeCounts
	buffered, bufferedBytes int64 // number and size of buffered requests in the replicated counters
}

func (l *leadership) requestCountsOf(s Source) *requestCounts {
	c := l.counts[s]
	if c == nil {
		c = new(requestCounts)
		l.counts[s] = c
	}
	return c
}

// TakeCounts returns how the counts of each source have changed since the last call. The first call compares with the counts given to Lead.
// The caller must commit each change once.
func (b *Buffer) TakeCounts() map[Source]fsm.StandbyCounters {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lead == nil {
		return nil
	}
	for s := range b.index.queues {
		b.lead.requestCountsOf(s) // another node may have sent requests of a source that is not counted yet
	}
	changes := make(map[Source]fsm.StandbyCounters)
	for s, c := range b.lead.counts {
		now := requestCounts{}
		if q := b.index.queues[s]; q != nil {
			now.buffered, now.bufferedBytes = int64(len(q.items)), q.bytes
		} else {
			delete(b.lead.counts, s)
		}
		// The buffer may have requests that no leader has counted: they arrived at an earlier leader, which died, and were copied from
		// another node.
		found := now.buffered - c.buffered + c.backfilled
		arrived := max(c.arrived, found)
		change := fsm.StandbyCounters{
			Requests: uint64(arrived), Buffered: now.buffered - c.buffered, BufferedBytes: now.bufferedBytes - c.bufferedBytes,
			Discarded: uint64(arrived - found), Backfilled: uint64(c.backfilled),
		}
		if change != (fsm.StandbyCounters{}) {
			changes[s] = change
		}
		*c = now
	}
	return changes
}

// Outcome is what happened to a standby's sample.
type Outcome uint8

// The outcomes.
const (
	Stored  Outcome = iota // as a fill, in a backfill, or in a late batch
	Covered                // the log has its series, with no hole at that time

	// Withheld: the sample is missing from the log, but storing it could produce wrong data.

	RenamedTarget // the current source scrapes its target under other labels
	OnlyOnStandby // both scrape its target, and the current source does not have the series
	RuleOrAlert   // only the current source's rule results and alerts are used
	FailedScrape  // only the standby could not scrape the target
	UnsafeFill    // its scrape is incomplete or too close to another, a counter would fall, or a clock is wrong
	TooLate       // it fits a hole, but the log already has newer samples
	OldBacklog    // it is older than the table, and its source may be a replica

	// Unexamined: the sample was not compared with the log.

	FillsOff
	Pinned
	TableFull
	TooOld    // it is older than what the table knows
	NotJudged // its request has left the buffer before its turn

	outcomes
)

// outcomeNames are the reasons in the status and the metrics.
var outcomeNames = [outcomes]string{
	Stored: "stored", Covered: "covered",
	RenamedTarget: "renamed_target", OnlyOnStandby: "only_on_standby", RuleOrAlert: "rule_or_alert",
	FailedScrape: "failed_scrape", UnsafeFill: "unsafe_fill", TooLate: "too_late", OldBacklog: "old_backlog",
	FillsOff: "fills_off", Pinned: "pinned", TableFull: "table_full", TooOld: "too_old", NotJudged: "not_judged",
}

// String returns the name of the outcome in the status and the metrics.
func (o Outcome) String() string { return outcomeNames[o] }

// IsWithheld reports whether the outcome is a reason to withhold a sample. A withheld sample is missing from the log,
// but was deliberately not stored, because it could produce wrong data.
func (o Outcome) IsWithheld() bool { return o >= RenamedTarget && o <= OldBacklog }

// Outcomes counts samples by their outcome.
type Outcomes [outcomes]uint64

// Tally counts the outcomes of a buffered request's samples on the leader. It is safe for concurrent use.
type Tally struct {
	isRead  atomic.Bool
	samples atomic.Uint32
	counts  [outcomes]atomic.Uint32
	// storedApart counts samples that are in the log, but not included in counts[Stored].
	storedApart atomic.Uint32
	// committed counts the committed fills. counts[Stored] also includes fills whose proposal failed.
	committed atomic.Uint32
	isLogged  atomic.Bool
}

// Begin resets the outcomes before the leader compares a request, which has this many samples, with the log. A request
// may be compared again. The samples that were stored the first time will then look covered, so their number moves to
// storedApart, and Close still counts them as stored.
func (t *Tally) Begin(samples uint64) {
	t.samples.Store(uint32(samples))
	t.isRead.Store(true)
	t.storedApart.Add(t.counts[Stored].Load())
	for o := range t.counts {
		t.counts[o].Store(0)
	}
}

// Add records that this many of the request's samples have the outcome o.
func (t *Tally) Add(o Outcome, samples uint64) { t.counts[o].Add(uint32(samples)) }

// Has reports whether any sample of the request has the outcome o.
func (t *Tally) Has(o Outcome) bool { return t.counts[o].Load() > 0 }

// AddStoredApart counts samples that were stored in a backfill or out of order, rather than as fills of the current
// source's holes. In Close, that overrides their earlier outcomes.
func (t *Tally) AddStoredApart(samples uint64) { t.storedApart.Add(uint32(samples)) }

// AddCommitted counts samples that the log has taken as fills of the current source's holes. Once that is all of the
// request's samples, IsLogged is true.
func (t *Tally) AddCommitted(samples int) { t.committed.Add(uint32(samples)) }

// SetLogged records that the request has been compared with the log, and that its missing samples are written.
func (t *Tally) SetLogged() { t.isLogged.Store(true) }

// IsLogged reports whether this leader knows that nothing is left to store from the request. It stays true after the
// log has deleted the request's batches.
func (t *Tally) IsLogged() bool {
	return t.isLogged.Load() || t.isRead.Load() && t.committed.Load() >= t.samples.Load()
}

// Close returns the final outcomes of a request with the given number of samples. Samples without an outcome are
// counted as rest, or as Covered if IsLogged is true. The samples that AddStoredApart has counted are not known
// individually. They are moved to Stored first from those without an outcome, then from those that were too old or too
// late for a fill, and then from the others.
func (t *Tally) Close(samples uint64, rest Outcome) (result Outcomes) {
	open := samples
	for o := range t.counts {
		result[o] = min(open, uint64(t.counts[o].Load()))
		open -= result[o]
	}
	apart := uint64(t.storedApart.Load())
	overrule := func(count *uint64) {
		moved := min(apart, *count)
		apart -= moved
		*count -= moved
		result[Stored] += moved
	}
	overrule(&open)
	overrule(&result[OldBacklog])
	overrule(&result[TooLate])
	for o := Covered; o < outcomes; o++ {
		overrule(&result[o])
	}
	if t.IsLogged() {
		rest = Covered
		open += result[OldBacklog]
		result[OldBacklog] = 0
	}
	result[rest] += open
	return result
}

// EstimateSamples returns the number of samples in the request: exact if it has been read, and otherwise its size times
// perByte. It returns 0 for a copy, which the current source's own server has sent through another remote_write entry:
// those are not a standby's samples.
func (it *Item) EstimateSamples(perByte float64) uint64 {
	if it.IsCopy {
		return 0
	}
	if it.Tally.isRead.Load() {
		return uint64(it.Tally.samples.Load())
	}
	return uint64(math.Round(perByte * float64(it.Size())))
}

// EstimateSamples adds up Item.EstimateSamples for the buffered requests of a source.
func (b *Buffer) EstimateSamples(s Source, perByte float64) (samples uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if q := b.index.queues[s]; q != nil {
		for _, it := range q.items {
			samples += it.EstimateSamples(perByte)
		}
	}
	return samples
}
