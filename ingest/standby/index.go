package standby

import (
	"cmp"
	"iter"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// requestIndex finds buffered requests by their id, or by their source in order of arrival. It also adds up their sizes. It has no lock,
// and does not read or write the disk.
type requestIndex struct {
	byID   map[fsm.RequestID]*Item
	queues map[Source]*queue
	used   int64 // space of all requests in the buffer
	max    int64 // largest allowed space of all requests in the buffer
}

// queue has the buffered requests of one source. It is never empty.
type queue struct {
	source Source
	items  []*Item // the source's requests in order of arrival
	bytes  int64   // size of all bodies in the queue
	used   int64   // space of all requests in the queue
}

// Item is a request in the standby buffer.
type Item struct {
	ID       fsm.RequestID
	Protocol wire.Protocol
	Arrived  int64 // when the leader got the request, in Unix microseconds; unique among the requests of one leader
	IsCopy   bool  // see Request; only the leader that got the request knows it
	Tally    Tally

	queue  *queue
	place  storedBody
	copies uint64        // one bit for each session whose voter has a copy
	copied chan struct{} // closed when a voter has a copy, or when the request leaves the buffer; nil if no call waits for a copy
}

// Size returns the size of the body in bytes.
func (it *Item) Size() int { return it.place.size }

// requestsMax limits the number of buffered requests, because the index is in memory. So each request counts as at least 1/requestsMax of
// the buffer's size.
const requestsMax = 1 << 20

func newIndex(maxBytes int64) requestIndex {
	return requestIndex{byID: make(map[fsm.RequestID]*Item), queues: make(map[Source]*queue), max: maxBytes}
}

// spaceForBody returns how much of the buffer's size limit a body uses.
func (x *requestIndex) spaceForBody(size int) int64 { return max(spaceOnDisk(size), x.max/requestsMax) }

// isNearlyFull says whether less than a quarter of the buffer is free.
func (x *requestIndex) isNearlyFull() bool { return x.used > x.max-x.max/4 }

// hasRoom says whether a source may add a body. While less than a quarter of the buffer is free, no source may have more than an equal
// share. One more share is kept for a new source.
func (x *requestIndex) hasRoom(s Source, size int) bool {
	own := x.spaceForBody(size)
	if x.used+own > x.max {
		return false
	}
	if q := x.queues[s]; q != nil {
		own += q.used
	}
	return !x.isNearlyFull() || own <= x.max/int64(len(x.queues)+1)
}

// hasRequest says whether a request is still in the buffer.
func (x *requestIndex) hasRequest(it *Item) bool { return x.byID[it.ID] == it }

// allRequests returns all buffered requests: one source after the other, each in order of arrival.
func (x *requestIndex) allRequests() iter.Seq[*Item] {
	return func(yield func(*Item) bool) {
		for _, q := range x.queues {
			for _, it := range q.items {
				if !yield(it) {
					return
				}
			}
		}
	}
}

// add adds a request to the index, which must not have a request with the same id.
func (x *requestIndex) add(s Source, it *Item) {
	q := x.queues[s]
	if q == nil {
		q = &queue{source: s}
		x.queues[s] = q
	}
	it.queue = q
	at := len(q.items)
	if at > 0 && q.items[at-1].Arrived > it.Arrived {
		at = q.countArrivedBefore(it.Arrived)
	}
	q.items = slices.Insert(q.items, at, it)
	x.byID[it.ID] = it
	x.addSizes(it, 1)
}

// addSizes adds the size of a request to the sums in its queue and in the index. If sign is -1, it subtracts the size.
func (x *requestIndex) addSizes(it *Item, sign int64) {
	space := sign * x.spaceForBody(it.Size())
	it.queue.bytes += sign * int64(it.Size())
	it.queue.used += space
	x.used += space
}

// countArrivedBefore returns how many requests in the queue arrived before a time.
func (q *queue) countArrivedBefore(arrived int64) int {
	n, _ := slices.BinarySearchFunc(q.items, arrived, func(it *Item, at int64) int { return cmp.Compare(it.Arrived, at) })
	return n
}

// remove removes a request from the index. The caller frees its disk space.
func (x *requestIndex) remove(it *Item) {
	at := it.queue.countArrivedBefore(it.Arrived)
	for it.queue.items[at] != it { // two leaders may have given the same arrival time to different requests
		at++
	}
	x.removeRange(it.queue, at, at+1)
}

// removeBefore removes the requests of a source that arrived before a time, and returns them. The caller frees their disk space.
func (x *requestIndex) removeBefore(s Source, arrived int64) []*Item {
	q := x.queues[s]
	if q == nil {
		return nil
	}
	return x.removeRange(q, 0, q.countArrivedBefore(arrived))
}

func (x *requestIndex) removeRange(q *queue, from, to int) []*Item {
	removed := slices.Clone(q.items[from:to])
	if from == 0 { // the usual case: the oldest requests are removed, and no other request has to be moved
		clear(q.items[:to])
		q.items = q.items[to:]
	} else {
		q.items = slices.Delete(q.items, from, to)
	}
	for _, it := range removed {
		delete(x.byID, it.ID)
		x.addSizes(it, -1)
	}
	if len(q.items) == 0 {
		delete(x.queues, q.source)
	}
	return removed
}
