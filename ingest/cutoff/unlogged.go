package cutoff

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

// A series that is missing from the last minutes of the log has no cutoff of its own. There are two possible causes. If
// the series ended earlier or belongs to a slow job, the former source has delivered its older samples. If it comes
// from an exporter of cloud metrics, for example, its samples are new although their timestamps are old. Only the
// request as a whole shows which case applies.

const (
	// shardSkew is how far one shard of a source is expected to be behind another.
	shardSkew = 15 * time.Second
	// backlogPause is how long a source must send no old `up` sample before its backlog counts as sent.
	backlogPause = time.Minute
)

// PathChange describes a switchover between two paths of one server. Its times are sample times.
type PathChange struct {
	TookOverAt int64 // the newest sample of the server that was current before this one; 0 if there was none
	// Delivered is the sample time that the slowest shard of the former path is known to have reached.
	Delivered int64
}

// cutoffOfUnlogged returns the cutoff for the series of a request that the log lacks. Usually that is the default
// cutoff, c.others. It is lower if the former source cannot be assumed to have delivered the request: its samples were
// scraped later than their timestamps suggest, or the former path had not got that far.
func (c *Cutoffs) cutoffOfUnlogged(r Request) int64 {
	switch {
	case c.path != nil && !c.hasFormerPathPassed(r):
		return min(c.others, c.copiesAfter())
	case c.path == nil && c.isScrapedAfterOthers(r):
		return none
	}
	return c.others
}

// copiesAfter returns the cutoff for samples that are delivered although the log may have them already. After a
// switchover between two paths of one server, that is the time at which the server became current: later samples can
// only be exact copies of those in the log, which are harmless, but another server may have delivered earlier ones with
// its own timestamps. After any other switchover, it returns none.
func (c *Cutoffs) copiesAfter() int64 {
	if c.path == nil {
		return none
	}
	return c.path.TookOverAt
}

// hasFormerPathPassed reports whether the former path has delivered all samples of a request. A repeat is harmless,
// since both paths send the same samples, so the answer is no when in doubt. The request must have been scraped at
// least shardSkew before both the default cutoff and the time that the former path's slowest shard had reached.
func (c *Cutoffs) hasFormerPathPassed(r Request) bool {
	return c.scrapedBy(r) <= min(c.others, c.path.Delivered)-shardSkew.Milliseconds()
}

// scrapedBy returns a time by which all samples of a request had been scraped. An exporter may give its samples
// timestamps from long before the scrape, so the request's newest timestamp is not always such a time. It is one if the
// request also has a series that carries the real scrape time: `up`, or a series whose newest sample in the log is
// after the default cutoff, which shows that its timestamps do not lag. Otherwise the only bound is the time at which
// the request was buffered. A live request has no bound, and gets math.MaxInt64.
func (c *Cutoffs) scrapedBy(r Request) int64 {
	for i := range r.Series {
		n := c.series.get(r.Hashes[i])
		if r.Series[i].IsUp() || n.has(isLogged) && n.time() > c.others {
			return r.Counts.MaxTime
		}
	}
	if r.BufferedAt == 0 {
		return math.MaxInt64
	}
	return max(r.BufferedAt, r.Counts.MaxTime)
}

// isScrapedAfterOthers reports whether a request was scraped after the default cutoff, c.others, even if its timestamps
// are older, as with an exporter of cloud metrics. The former source then cannot be assumed to have delivered its
// unlogged series. The request itself, or else all shards of the new source, must be past that time. The request must
// also have no sample up to that time in a series whose logged timestamps are recent: such a series does not lag, so its
// old sample shows that the request is old. The result is false once the log is no longer kept for this switchover.
func (c *Cutoffs) isScrapedAfterOthers(r Request) bool {
	// A sender does not mix new scrapes into the requests of its backlog.
	isFresh := r.Counts.MaxTime > c.others+shardSkew.Milliseconds() && !hasUpAtOrBefore(r, c.others)
	if !c.state.HoldsLog() || !isFresh && !c.progress.hasPassed(c.others) {
		return false
	}
	for i := range r.Series {
		s := &r.Series[i]
		if s.Counts.Samples() > 0 && s.Counts.MinTime <= c.others && c.cutoffOf(c.series.get(r.Hashes[i])) > c.others {
			return false
		}
	}
	return true
}

// progress tracks how far the new source has got. vmagent sends new samples ahead of its backlog, so its newest sample
// does not show that the backlog has been sent. A minute without an old `up` sample does show it.
type progress struct {
	mayHaveBacklog bool

	mu           sync.Mutex
	reached      int64 // its newest sample time
	backlogUntil int64 // it may still send a backlog until it has reached this time
}

// NoteRequest records how far the new source has got. ForRequest calls it too. If the source may have a backlog, its
// first request, and each old `up` that follows newer samples, start a wait of backlogPause in sample time before the
// backlog counts as sent.
func (c *Cutoffs) NoteRequest(r Request) {
	p := &c.progress
	hasOldUp := p.mayHaveBacklog && hasUpAtOrBefore(r, c.others)
	p.mu.Lock()
	defer p.mu.Unlock()
	isFirst := p.reached == none
	p.reached = max(p.reached, r.Counts.MaxTime)
	goesBack := hasOldUp && p.reached > c.others+shardSkew.Milliseconds()
	if p.mayHaveBacklog && (isFirst || goesBack) {
		p.backlogUntil = p.reached + backlogPause.Milliseconds()
	}
}

// hasUpAtOrBefore reports whether a request has a sample of `up` at or before a time. `up` always has the real time of
// its scrape, so the request then contains a scrape that old.
func hasUpAtOrBefore(r Request, at int64) bool {
	for i := 0; r.Counts.MinTime <= at && i < len(r.Series); i++ {
		if s := &r.Series[i]; s.IsUp() && s.Counts.Samples() > 0 && s.Counts.MinTime <= at {
			return true
		}
	}
	return false
}

// hasPassed reports whether all shards of the new source can be assumed to be past a sample time, with no backlog left
// to send.
func (p *progress) hasPassed(at int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reached > max(at+shardSkew.Milliseconds(), p.backlogUntil)
}

// Suppose that the former source got a new external label, and its replica missed that change. None of the replica's
// series is then in the log, although the log has the same scrapes under other labels. Such series get their cutoff by
// job and instance.

// renamedTargets has the newest scrape in the log of each job and instance, by holes.Address.Hash.
type renamedTargets struct {
	logged    map[uint64]int64 // it does not change once the cutoffs are built
	intervals map[uint64]int64 // of the targets, by the hash of their `up`; it does not change either

	mu      sync.Mutex
	renamed map[uint64]bool // the new source has sent an `up` with this address that the log has not continued
}

// addScrape keeps the time of the newest scrape in the log for the hash of a job and instance.
func (t *renamedTargets) addScrape(address uint64, at int64) {
	if t.logged == nil {
		t.logged = map[uint64]int64{}
	}
	t.logged[address] = max(t.logged[address], at)
}

// addInterval records the interval of the target with this `up`. It ignores values that are not positive.
func (t *renamedTargets) addInterval(up uint64, interval int64) {
	if interval <= 0 {
		return
	}
	if t.intervals == nil {
		t.intervals = map[uint64]int64{}
	}
	t.intervals[up] = interval
}

const (
	// usualDistanceMax is how far apart the last scrapes of two targets with one address can be at usual intervals.
	usualDistanceMax = holes.PresumedInterval * 3 / 2
	// slowestInterval is assumed for a target of which the log has only one scrape.
	slowestInterval = 5 * holes.PresumedInterval
	// fillLag is how many intervals a target that is being filled can be behind the others, because fills are written
	// only once the current source is overdue.
	fillLag = 3
)

// distanceMaxOf returns how far a target's last `up` can be behind another target's, if both are still being scraped.
func (c *Cutoffs) distanceMaxOf(up uint64) int64 {
	if c.series.get(up).has(isEnded) {
		return usualDistanceMax
	}
	return max(usualDistanceMax, cmp.Or(c.targets.intervals[up], slowestInterval)*9/8)
}

// addressOf returns the hash of a series' job and instance.
func addressOf(r *wire.Request, series int) uint64 {
	var room [32]wire.Label
	_, address := holes.Describe(&r.Series[series], r.Labels(series, room[:0]))
	return address.Hash()
}

// cutoffsOfRenamed returns the cutoffs for the series of a request whose targets the log has under other labels. A job
// and instance count as renamed once the new source sends an `up` for them that is missing from their newest scrapes in
// the log. Their series that are missing too are cut off at the time of the newest such scrape, plus the guard.
func (c *Cutoffs) cutoffsOfRenamed(r Request) (byHash map[uint64]int64) {
	t := &c.targets
	if len(t.logged) == 0 || r.Counts.MinTime > c.highest {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range r.Series {
		// A marker alone may end a pod whose address has been reused.
		if s := &r.Series[i]; !s.IsUp() || s.HasStaleMarker() && s.Counts.Samples() == 1 {
			continue
		}
		if address, isBehind := c.isBehindItsAddress(r, i, c.distanceMaxOf(r.Hashes[i])); isBehind {
			t.renamed = with(t.renamed, address)
		}
	}
	for i := 0; len(t.renamed) > 0 && i < len(r.Series); i++ {
		if address, isBehind := c.isBehindItsAddress(r, i, usualDistanceMax); isBehind && t.renamed[address] {
			if byHash == nil {
				byHash = map[uint64]int64{}
			}
			byHash[r.Hashes[i]] = t.logged[address] + c.guard
		}
	}
	return byHash
}

// isBehindItsAddress reports whether the log has later scrapes of the series' job and instance that do not contain the
// series. If so, the log may have the series under other labels. address is the hash of the job and instance, and is
// valid only if the result is true. A series that is at most distanceMax behind does not count.
func (c *Cutoffs) isBehindItsAddress(r Request, series int, distanceMax int64) (address uint64, is bool) {
	n := c.series.get(r.Hashes[series])
	if r.Series[series].Reason != "" || n.time() >= c.highest-distanceMax && n.has(isLogged) {
		return 0, false
	}
	address = addressOf(r.Request, series)
	scraped, isScraped := c.targets.logged[address]
	return address, isScraped && (!n.has(isLogged) || n.time() < scraped-distanceMax)
}
