package decode

import (
	"container/list"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/ingest/offheap"
)

// ErrOverloaded means that the budget has no room now.
var ErrOverloaded = errors.New("too many bytes in flight; try again")

// Budget limits the memory of all requests in flight: received bodies, decoded bodies and the results of scanning them.
type Budget struct {
	used  atomic.Int64
	max   atomic.Int64
	large atomic.Int32 // number of scans that take more than largeScanBytes
	turns *turns       // see Request.DecodeInTurn

	mu       sync.Mutex
	arriving list.List // bodies that are being read (type *ArrivingBody), in the order in which they began
}

// SetMax sets the limit in bytes. The first call must precede all other uses.
func (b *Budget) SetMax(bytes int64) {
	if b.turns == nil {
		b.turns = newTurns()
	}
	b.max.Store(bytes)
}

// Used returns the bytes that are reserved.
func (b *Budget) Used() int64 { return b.used.Load() }

// IsHalfFree reports whether less than half of the budget is used. Work that can be postponed checks it first.
func (b *Budget) IsHalfFree() bool { return b.used.Load() < b.max.Load()/2 }

// arrivalMin is how long every body may take to arrive. After that, reading it is aborted if memory is short.
const arrivalMin = time.Second

// ArrivingBody is a body that is being read.
type ArrivingBody struct {
	budget         *Budget
	place          *list.Element
	conn           *http.ResponseController
	began, renewed time.Time
	isStopped      bool // guarded by budget.mu
}

// AddArrivingBody registers a connection from which a body is being read, until End is called. If memory is short and
// the body is slow, the read is aborted by setting the connection's deadline.
func (b *Budget) AddArrivingBody(conn *http.ResponseController) *ArrivingBody {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	a := &ArrivingBody{budget: b, conn: conn, began: now, renewed: now}
	a.place = b.arriving.PushBack(a)
	return a
}

// Renew is called when more of the body has arrived, and counts the timeout from now. A thin link may need minutes for one
// request. The deadline of the response moves too, or the sender would never hear that its request was stored.
func (a *ArrivingBody) Renew(timeout time.Duration) {
	now := time.Now()
	if now.Sub(a.renewed) < arrivalMin {
		return
	}
	a.renewed = now
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	if !a.isStopped { // errors mean that the connection is closed
		_ = a.conn.SetReadDeadline(now.Add(timeout))
		_ = a.conn.SetWriteDeadline(now.Add(4 * timeout))
	}
}

// End says that the body is no longer being read.
func (a *ArrivingBody) End() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.budget.arriving.Remove(a.place)
}

// stopSlowBodies stops the reading of bodies that have been arriving for longer than arrivalMin. Otherwise a few clients could use up the
// memory with bodies that they never complete.
func (b *Budget) stopSlowBodies() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for e := b.arriving.Front(); e != nil && now.Sub(e.Value.(*ArrivingBody).began) >= arrivalMin; e = b.arriving.Front() {
		a := b.arriving.Remove(e).(*ArrivingBody)
		a.isStopped = true
		_ = a.conn.SetReadDeadline(now) // an error means that the connection is closed
	}
}

// bufferPooledMax is the size of the largest buffer that is kept for another request. Larger buffers are freed.
const bufferPooledMax = 4 << 20

var buffers = sync.Pool{New: func() any { return new(Buffer) }}

// Buffer is memory for a body, and counts against a budget. It has one owner at a time, who must release it.
type Buffer struct {
	Bytes []byte
	// MayMap lets Grow map memory. Reading Bytes after Release then crashes the process.
	MayMap bool

	budget  *Budget
	charged int64
	wanted  int64 // number of bytes that the buffer last needed, when the budget had no room
	mapped  offheap.Lists
}

// NewBuffer returns an empty buffer that has reserved nothing.
func (b *Budget) NewBuffer() *Buffer {
	buf := buffers.Get().(*Buffer)
	*buf = Buffer{Bytes: buf.Bytes[:0], budget: b}
	return buf
}

// A normal request needs at most 1/usualShare of the budget. Slow bodies are aborted only to make room for such a
// request.
const usualShare = 8

// Reserve raises the buffer's reservation to at least n bytes in total. Call it before allocating the memory. It
// returns false if the budget has no room. If a request of normal size finds no room, bodies that arrive slowly are
// aborted, so that its retry can succeed.
func (buf *Buffer) Reserve(n int64) bool {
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

const (
	// burstBytesMin is the use of the budget above which new requests have to wait for their turn.
	burstBytesMin = 2 * turnBytesMax
	// mappedBodyMin is the size above which a body is worth the system calls for its own mapping.
	mappedBodyMin = 32 << 10
)

// Grow raises the capacity of Bytes to at least size, which must be reserved. In a burst, the memory is mapped outside
// the Go heap, because the garbage collector would double the size of all bodies that wait.
func (buf *Buffer) Grow(size int) {
	old := buf.Bytes
	switch {
	case cap(old) >= size:
		return
	case buf.MayMap && size > mappedBodyMin && buf.budget.Used() > burstBytesMin:
		buf.Bytes = append(offheap.Make[byte](&buf.mapped, 0, max(size, offheap.MappedMin)), old...)
	default:
		buf.Bytes = append(make([]byte, 0, size), old...)
	}
	offheap.Free(&buf.mapped, old)
}

// Release gives the memory back. The buffer must not be used afterwards.
func (buf *Buffer) Release() {
	buf.budget.used.Add(-buf.charged)
	if cap(buf.Bytes) > bufferPooledMax || !buf.mapped.IsEmpty() {
		buf.Bytes = nil
	}
	buf.mapped.FreeAll()
	buffers.Put(buf)
}
