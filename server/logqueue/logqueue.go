// Package logqueue keeps a node working while nobody reads its log lines, as when journald or a container runtime
// stalls. Every part of a node logs, some of them under a lock, so a blocked write would stop them all.
package logqueue

import (
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	// patience is how long Write waits for its line to be written, so that a line usually gets out before a crash.
	patience = 100 * time.Millisecond
	// flushPatience is how long a process that exits waits for its last lines.
	flushPatience = time.Second
	// bytesMax bounds the lines that wait. Later ones are dropped and counted.
	bytesMax = 4 << 20
)

// Queue is a writer that never blocks for longer than patience. It is safe for concurrent use.
type Queue struct {
	out io.Writer

	mu        sync.Mutex
	lines     [][]byte
	bytes     int
	drained   chan struct{} // closed when all lines are written; nil if none waits
	isStalled bool          // a Write has timed out, so no Write waits until the queue is drained
	dropped   int
	logger    *slog.Logger
}

// New returns a queue that writes to out.
func New(out io.Writer) *Queue { return &Queue{out: out} }

// ReportDrops sets the logger that reports how many lines were dropped, once the output is being read again.
func (q *Queue) ReportDrops(logger *slog.Logger) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.logger = logger
}

// Write adds a line. It never fails: there is nowhere to report that the log cannot be written. It waits up to patience
// until the queue is drained. After one such wait has timed out, later calls do not wait until the output has caught
// up.
func (q *Queue) Write(line []byte) (int, error) {
	drained := q.add(line)
	if drained == nil || await(drained, patience) {
		return len(line), nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drained == drained {
		q.isStalled = true
	}
	return len(line), nil
}

// add queues a line, or drops it if the queue is full. It returns a channel that is closed when the queue is drained,
// or nil if the caller should not wait.
func (q *Queue) add(line []byte) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes >= bytesMax {
		q.dropped++
		return nil
	}
	q.lines = append(q.lines, slices.Clone(line))
	q.bytes += len(line)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.drain()
	}
	if q.isStalled {
		return nil
	}
	return q.drained
}

// drain writes lines until none waits. A line that cannot be written counts as dropped.
func (q *Queue) drain() {
	var err error
	q.mu.Lock()
	for len(q.lines) > 0 {
		line := q.lines[0]
		q.lines = q.lines[1:]
		q.bytes -= len(line)
		q.mu.Unlock()
		_, err = q.out.Write(line)
		q.mu.Lock()
		if err != nil {
			q.dropped++
		}
	}
	close(q.drained)
	dropped := q.dropped
	logger := q.logger
	q.lines = nil
	q.drained = nil
	q.isStalled = false
	if err != nil { // the report would be lost too, so keep the count until a write succeeds
		q.mu.Unlock()
		return
	}
	q.dropped = 0
	q.mu.Unlock()
	if dropped > 0 && logger != nil {
		logger.Warn("log lines were dropped, because nothing read the output of this process", "lines", dropped)
	}
}

// Flush waits until all lines are written, for at most flushPatience.
func (q *Queue) Flush() {
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	if drained != nil {
		await(drained, flushPatience)
	}
}

// await reports whether done is closed within limit.
func await(done <-chan struct{}, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
