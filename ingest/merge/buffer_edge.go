package merge

import (
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// The shards of a standby send one scrape in several requests, so the standby buffer may have dropped only the first of
// them. Usually the log has later samples of that target, and the cutoffs remove the rest. If the job is slow, it does
// not, and a backfill of the rest would give a histogram buckets from two servers.

// edgeLength is how long after its start a scrape is expected to have arrived completely. It allows for the default
// scrape_timeout and batch_send_deadline, and for the error of the tracker's estimate. Old samples in later requests
// are from exporters with delayed timestamps, and the log may lack them.
const edgeLength = 30 * time.Second

// bufferEdge describes the oldest requests in a standby's buffer, which may have the rest of a dropped scrape.
type bufferEdge struct {
	arrivedBefore int64 // of these requests, in Unix microseconds
	scrapedUpTo   int64 // no dropped request has a later sample time
}

// edgeAfterDrop returns the edge that remains when the requests that the current source has passed are dropped. It
// ends where the table's requests begin, because their samples may be missing from the log. Without fills, or with a
// full table, that is true of all requests, and there is no edge.
func (m *Merger) edgeAfterDrop(s standby.Source, n bufferNeeds) bufferEdge {
	_, epoch, _ := m.deps.State.Current(s.Group)
	reached, isKnown := m.deps.Tracker.DeliveredUpTo(s.Group, epoch)
	holdsMissing := m.tables.isFilling(s.Group) && !m.tables.isFull(s.Group)
	if !isKnown || !holdsMissing || n.isForgotten || m.deps.Tracker.IsSpare(s.Group, s.Name) {
		return bufferEdge{}
	}
	return bufferEdge{
		arrivedBefore: min(n.delivered+edgeLength.Microseconds(), n.tableFrom, n.latest+1),
		scrapedUpTo:   reached - m.deps.Options().Margin.Milliseconds(),
	}
}

// edgeOf returns the edge of a source's buffer. It is zero until this leader knows how far the current source is.
func (m *Merger) edgeOf(s standby.Source) bufferEdge {
	if edges := m.edges.Load(); edges != nil {
		return (*edges)[s]
	}
	return bufferEdge{}
}

// droppedUpTo returns the sample time up to which a buffered request may have incomplete scrapes, or 0.
func (e bufferEdge) droppedUpTo(it *standby.Item) int64 {
	if it.Arrived < e.arrivedBefore {
		return e.scrapedUpTo
	}
	return 0
}

// isFull reports whether a group's table is out of memory, so that it does not hold all samples that the log lacks.
func (f *tables) isFull(id fsm.GroupID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	g := f.groups[id]
	return g != nil && g.status.IsFull
}
