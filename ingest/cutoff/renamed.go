package cutoff

import (
	"cmp"
	"sync"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/internal/wire"
)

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
		if !r.Series[i].IsUp() {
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
