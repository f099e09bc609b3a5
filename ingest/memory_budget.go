package ingest

import (
	"container/list"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

var errOverloaded = errors.New("too many bytes in flight; try again")

// budget limits the memory of all requests in flight: received bodies, decoded bodies and the results of scanning them.
type budget struct {
	used  atomic.Int64
	max   atomic.Int64
	large atomic.Int32 // number of scans that take more than largeScanBytes

	mu       sync.Mutex
	arriving list.List // bodies that are being read (type arrivingBody), in the order in which they began
}

func (b *budget) isHalfFree() bool { return b.used.Load() < b.max.Load()/2 }

// arrivalMin is the time that every body gets to arrive. If memory is short after that, highlander stops reading the body.
const arrivalMin = time.Second

// arrivingBody is a body that is being read.
type arrivingBody struct {
	began time.Time
	conn  *http.ResponseController
}

func (b *budget) addArrivingBody(conn *http.ResponseController) (end func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.arriving.PushBack(arrivingBody{time.Now(), conn})
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.arriving.Remove(e)
	}
}

// stopSlowBodies stops the reading of bodies that have been arriving for longer than arrivalMin. Otherwise a few clients could use up the
// memory with bodies that they never complete.
func (b *budget) stopSlowBodies() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for e := b.arriving.Front(); e != nil && now.Sub(e.Value.(arrivingBody).began) >= arrivalMin; e = b.arriving.Front() {
		_ = e.Value.(arrivingBody).conn.SetReadDeadline(now) // an error means that the connection is closed
		b.arriving.Remove(e)
	}
}

// bufferPooledMax is the size of the largest buffer that is kept for another request. Larger buffers are freed.
const bufferPooledMax = 4 << 20

var buffers = sync.Pool{New: func() any { return new(buffer) }}

// buffer is memory for a body, and counts against a budget. It has one owner at a time, who must release it.
type buffer struct {
	b       []byte
	budget  *budget
	charged int64
	wanted  int64 // number of bytes that the buffer last needed, when the budget had no room
}

func newBuffer(b *budget) *buffer {
	buf := buffers.Get().(*buffer)
	buf.b, buf.budget, buf.charged, buf.wanted = buf.b[:0], b, 0, 0
	return buf
}

// A usual request takes less than 1/usualShare of the budget. Only if such a request finds no memory, stopSlowBodies is called.
const usualShare = 8

// reserveMemory reserves memory in the budget before the memory is allocated. Afterwards the buffer has reserved at least n bytes in total.
// It returns false if the budget has no room.
func (buf *buffer) reserveMemory(n int64) bool {
	more := n - buf.charged
	if more <= 0 {
		return true
	}
	if most := buf.budget.max.Load(); buf.budget.used.Add(more) > most {
		buf.budget.used.Add(-more)
		buf.wanted = n
		if n <= most/usualShare {
			buf.budget.stopSlowBodies()
		}
		return false
	}
	buf.charged = n
	return true
}

func (buf *buffer) release() {
	buf.budget.used.Add(-buf.charged)
	if cap(buf.b) > bufferPooledMax {
		buf.b = nil
	}
	buffers.Put(buf)
}
