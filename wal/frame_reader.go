package wal

import (
	"errors"
	"sync"
)

// frameReader reads entries from the segment files, in order, through one buffer. A frame is an entry as it is stored in a segment.
type frameReader struct {
	buffer  readBuffer
	segment *segment
	next    uint64 // index of the next entry, whose frame begins at off
	off     int64
	noted   int64 // offset of the last frame that was passed to segment.noteFrame
}

// readEntry reads the entry at an index. Its data is valid until the next call. The buffer stays valid when Raft replaces entries: the new
// ones are always in another segment.
func (c *frameReader) readEntry(e *extent, index uint64) (frame, error) {
	if c.segment != e.segment || c.next != index {
		c.seekEntry(e, index)
	}
	c.buffer.limit = e.end
	for {
		f, n, err := c.buffer.readFrame(e.seed, c.off)
		if err == nil && f.index != c.next {
			err = &frameError{field: "index", want: c.next, got: f.index}
		}
		if err != nil && c.next < index { // the damaged entry is not the one to read, and may have been deleted
			if f, off := c.buffer.findFrame(e.seed, c.off, c.next, index); f.index > 0 {
				c.next, c.off = f.index, off
				continue
			}
		}
		if err != nil {
			c.segment = nil // discards the data that was read ahead
			return frame{}, wrapFrameError(err, e.id, c.off, c.next)
		}
		if c.off-c.noted >= knownFrameEvery {
			e.noteFrame(c.next, c.off)
			c.noted = c.off
		}
		c.off += int64(n)
		c.next++
		if f.index == index {
			return f, nil
		}
	}
}

func (c *frameReader) seekEntry(e *extent, index uint64) {
	at, off := e.lastKnownFrameBefore(index)
	if c.segment == e.segment && c.next > at && c.next <= index {
		return // the reader is already nearer to the entry
	}
	if c.segment != e.segment {
		c.buffer.reset(e.file, e.end)
	}
	c.segment, c.next, c.off, c.noted = e.segment, at, off, off
	c.buffer.ahead = readBytesMin
}

// frameReadersIdle is how many unused frameReaders are kept: one for each follower that lags far behind, and some more.
const frameReadersIdle = 4

// frameReaderPool keeps unused frameReaders where their last read ended. So Raft, which calls GetLog for each index, also profits from
// large reads.
type frameReaderPool struct {
	mu   sync.Mutex
	idle []*frameReader // the least recently used frameReader first
}

// take removes a frameReader from the pool: the one whose next entry is index, else the least recently used one. If the pool has none to
// spare, it makes a new one.
func (p *frameReaderPool) take(index uint64) *frameReader {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := 0
	for i, c := range p.idle {
		if c.next == index && c.segment != nil {
			at = i
		}
	}
	if len(p.idle) == 0 || (len(p.idle) < frameReadersIdle && p.idle[at].next != index) {
		return &frameReader{}
	}
	c := p.idle[at]
	p.idle = append(p.idle[:at], p.idle[at+1:]...)
	return c
}

func (p *frameReaderPool) put(c *frameReader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) < frameReadersIdle {
		p.idle = append(p.idle, c)
	}
}

// wrapFrameError turns a *frameError into a *CorruptError, which says where the damage is. It returns other errors unchanged.
func wrapFrameError(err error, id uint64, off int64, index uint64) error {
	var bad *frameError
	if errors.As(err, &bad) {
		return &CorruptError{id, off, index, bad.field, bad.want, bad.got}
	}
	return err
}
