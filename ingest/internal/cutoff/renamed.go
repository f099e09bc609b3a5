package cutoff

import (
	"sync"

	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/holes"
)

// Suppose that the former source got a new external label, and its replica missed that change. None of the replica's
// series is then in the log, although the log has the same scrapes under other labels. Such series get their cutoff by
// job and instance.

// renamedTargets has the newest scrape in the log of each job and instance, by holes.Address.Hash.
type renamedTargets struct {
	logged map[uint64]int64 // it does not change once the cutoffs are built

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
		if address, isBehind := c.isBehindItsAddress(r, i); isBehind {
			t.renamed = with(t.renamed, address)
		}
	}
	for i := 0; len(t.renamed) > 0 && i < len(r.Series); i++ {
		if address, isBehind := c.isBehindItsAddress(r, i); isBehind && t.renamed[address] {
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
// valid only if the result is true.
func (c *Cutoffs) isBehindItsAddress(r Request, series int) (address uint64, is bool) {
	const usualDistanceMax = holes.PresumedInterval * 3 / 2 // between the last scrapes of two targets with one address
	n := c.series.get(r.Hashes[series])
	if r.Series[series].Reason != "" || n.time() >= c.highest-usualDistanceMax && n.has(isLogged) {
		return 0, false
	}
	address = addressOf(r.Request, series)
	scraped, isScraped := c.targets.logged[address]
	return address, isScraped && (!n.has(isLogged) || n.time() < scraped-usualDistanceMax)
}
