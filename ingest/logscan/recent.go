// Package logscan answers questions that only the batches in the Raft log can answer:
//
//   - Reader: which samples of a group does the log have from the last minutes?
//   - Unlogged: which samples of buffered requests are missing from the log?
//   - Undelivered: from which periods may this cluster still deliver samples?
//
// Many groups may need a Reader at the same time, for example after an election. They share one pass over the log,
// whose batches are decoded on all cores. A group that uses up its quota of bytes leaves the pass, and continues in a
// pass with a larger quota. So a small group never waits for a large one to be decoded.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - job: a request for the batches of one group.
//   - pass: one read through the log, which serves several jobs.
//   - cut: a job has used up its quota, and has left its pass.
//   - cursor: the position of a pass in the log.
//   - item: one request in the standby buffer.
//   - search: one comparison of some buffered requests with the recent log. Its result is Samples.
package logscan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/internal/wire"
)

// State is the part of the replicated state that a Reader uses.
type State interface {
	Applied() uint64
	NotAccepted(index uint64) bool
}

// quotas are the bytes per group that its first, second and third pass may decode. The first quota takes about 50 ms.
var quotas = [...]int{8 << 20, 64 << 20, math.MaxInt}

// Reader reads the log for all groups.
type Reader struct {
	log    fsm.Log
	state  State
	queues [len(quotas)]queue
}

// queue has the jobs that wait for the next pass with one of the quotas.
type queue struct {
	passing chan struct{} // a lock, held during a pass

	mu   sync.Mutex
	jobs []*Job
}

// NewReader returns a Reader. It starts no goroutine: each pass is run by one of the callers of Wait.
func NewReader(log fsm.Log, state State) *Reader {
	r := &Reader{log: log, state: state}
	for i := range r.queues {
		r.queues[i].passing = make(chan struct{}, 1)
	}
	return r
}

// First returns the first index of the log.
func (r *Reader) First() uint64 { return r.log.First() }

// Entry is a batch in the log that is accepted, or has fsm.FlagPostponed.
type Entry struct {
	fsm.Batch
	Index uint64
	Late  *fsm.LateBatch // not nil for a late batch
}

// Decoded is an Entry with its series.
type Decoded struct {
	Entry
	Scan   *wire.Request
	Hashes []uint64 // from wire.Request.AppendHashes
	Err    error    // the body cannot be decoded, so no destination gets its samples either
}

// Job requests the batches of one group, from an index up to the last applied entry. Its callbacks are never called
// concurrently, and each is called in log order. Their arguments are valid only during the call.
type Job struct {
	Group    fsm.GroupID
	From     uint64 // if the log begins later, so does the job
	Labels   wire.Labels
	WithLate bool // the job is offered late batches too
	// Begin is called with the first entry, whichever group it belongs to. The entries that the job does not see were
	// proposed before that entry's time.
	Begin func(*Entry)
	// Wants reports whether an entry of the group must be decoded for Use. It may run some entries ahead of Use.
	Wants func(*Entry) bool
	Use   func(*Decoded)

	level    int           // position in quotas
	passed   chan struct{} // closed when the pass of this level has ended
	hasBegun bool
	bytes    int  // decoded in this pass
	isCut    bool // it has had its quota, and goes on at From
	err      error
}

// Add queues a job for the next pass. The caller must then call Wait. Jobs that are added before any Wait share a pass.
func (r *Reader) Add(j *Job) {
	j.passed = make(chan struct{})
	j.bytes = 0
	j.isCut = false
	q := &r.queues[j.level]
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, j)
}

// Wait returns when the job has received all its batches, or has failed. The contexts of all callers must be cancelled
// together, because one caller runs the pass for the others. A job that is cut is queued again with the next larger
// quota.
func (r *Reader) Wait(ctx context.Context, j *Job) error {
	for {
		q := &r.queues[j.level]
		select {
		case <-j.passed:
		case q.passing <- struct{}{}:
			r.passIfWaiting(ctx, q, j)
		}
		if j.err != nil || !j.isCut {
			return j.err
		}
		j.level++
		r.Add(j)
	}
}

// passIfWaiting runs a pass for all jobs in q, unless another caller's pass has already served own. It unlocks
// q.passing.
func (r *Reader) passIfWaiting(ctx context.Context, q *queue, own *Job) {
	defer func() { <-q.passing }()
	select {
	case <-own.passed:
		return
	default:
	}
	q.mu.Lock()
	jobs := q.jobs
	q.jobs = nil
	q.mu.Unlock()
	err := r.pass(ctx, jobs, quotas[own.level])
	for _, j := range jobs {
		j.err = err
		close(j.passed)
	}
}

// Each calls use for each batch from index from on, except late batches. It does not decode their bodies.
func (r *Reader) Each(ctx context.Context, from uint64, use func(*Entry)) error {
	c := r.open(max(from, r.log.First()))
	defer c.reader.Close()
	for c.next(ctx) {
		if c.entry.Late == nil {
			use(&c.entry)
		}
	}
	return c.err
}

// cursor iterates over the batches up to the entry that was the last applied one when the cursor was opened.
type cursor struct {
	reader      fsm.LogReader
	state       State
	from, limit uint64
	entry       Entry
	err         error
}

// open returns a cursor over the batches from index from up to the last applied entry. The caller closes its reader.
func (r *Reader) open(from uint64) *cursor {
	return &cursor{reader: r.log.Reader(from), state: r.state, from: from, limit: r.state.Applied()}
}

// next advances to the next Entry. It returns false at the end or after an error. It skips entries that are not
// batches, and batches that were not accepted. Copies of postponed samples (fsm.FlagPostponed) are never accepted, but
// a new leader needs them, so they are returned.
func (c *cursor) next(ctx context.Context) bool {
	for ctx.Err() == nil {
		index, data, err := c.reader.Next(c.limit)
		if errors.Is(err, io.EOF) {
			return false
		}
		if err != nil {
			c.err = fmt.Errorf("read the log from index %d on: %w", c.from, err)
			return false
		}
		kind, err := fsm.PeekKind(data)
		if err != nil || kind != fsm.KindBatch && kind != fsm.KindLateBatch {
			continue
		}
		c.entry.Index = index
		if err := c.entry.decode(kind, data); err != nil {
			c.err = fmt.Errorf("entry %d: %w", index, err)
			return false
		}
		if c.entry.Flags&fsm.FlagPostponed != 0 || !c.state.NotAccepted(index) {
			return true
		}
	}
	c.err = context.Cause(ctx)
	return false
}

// decode sets e from a log entry that is a batch or a late batch. The body stays compressed.
func (e *Entry) decode(kind fsm.Kind, data []byte) (err error) {
	e.Late = nil
	if kind == fsm.KindBatch {
		e.Batch, err = fsm.DecodeBatch(data)
		return err
	}
	_, command, err := fsm.Decode(data)
	if late, is := command.(*fsm.LateBatch); is {
		e.Late = late
		e.Batch = late.Batch
	}
	return err
}

// pass is one pass over the log.
type pass struct {
	*cursor
	quota   int
	byGroup map[fsm.GroupID][]*Job
	ahead   []*Job // the jobs that have not begun, sorted by From
	uncut   int    // number of jobs that are within their quota
	offered []*Job // the jobs to which the cursor's entry has yet to be offered
	slots   []slot
}

// slot has an entry while it is decoded.
type slot struct {
	Decoded
	job       *Job
	scan      wire.Request
	body, raw []byte
}

// pass reads the log once for all jobs, from the lowest index that any of them needs. It decodes the wanted batches in
// parallel, and gives them to their jobs in log order. A job is cut after quota bytes, and the pass ends early if all
// jobs are cut.
func (r *Reader) pass(ctx context.Context, jobs []*Job, quota int) error {
	p := pass{quota: quota, byGroup: make(map[fsm.GroupID][]*Job), uncut: len(jobs), slots: make([]slot, decode.Slots())}
	for _, j := range jobs {
		if !j.hasBegun { // otherwise it is an error if the log has lost its next entry
			j.From = max(j.From, r.log.First())
		}
	}
	slices.SortFunc(jobs, func(a, b *Job) int { return cmp.Compare(a.From, b.From) })
	for _, j := range jobs {
		p.byGroup[j.Group] = append(p.byGroup[j.Group], j)
		if !j.hasBegun {
			p.ahead = append(p.ahead, j)
		}
	}
	p.cursor = r.open(jobs[0].From)
	defer p.reader.Close()
	use := func(at int) error {
		p.slots[at].job.Use(&p.slots[at].Decoded)
		return nil
	}
	err := decode.InOrder(len(p.slots), func(at int) bool { return p.load(ctx, &p.slots[at]) }, func(at int) { p.slots[at].decode() }, use)
	return cmp.Or(err, p.err)
}

// load copies the next entry that a job wants into a slot. It returns false if there is none. An entry is offered to
// each job of its group in turn, so it may be loaded several times. The body is copied because the cursor moves on
// while the slot is decoded.
func (p *pass) load(ctx context.Context, s *slot) bool {
	for p.uncut > 0 {
		if len(p.offered) == 0 {
			if !p.next(ctx) {
				return false
			}
			if p.entry.Late == nil {
				p.beginJobs()
			}
			p.offered = p.byGroup[p.entry.Group]
			continue
		}
		j := p.offered[0]
		p.offered = p.offered[1:]
		if p.offer(j) {
			s.job, s.Entry = j, p.entry
			s.body = append(s.body[:0], p.entry.Body...)
			s.Body = s.body
			return true
		}
	}
	return false
}

// beginJobs calls Begin for each job whose first index the cursor has now reached.
func (p *pass) beginJobs() {
	for ; len(p.ahead) > 0 && p.ahead[0].From <= p.entry.Index; p.ahead = p.ahead[1:] {
		p.ahead[0].hasBegun = true
		p.ahead[0].Begin(&p.entry)
	}
}

// offer reports whether the cursor's entry must be decoded for j. If j has used up its quota, offer removes it from
// this pass and records where it continues.
func (p *pass) offer(j *Job) bool {
	switch {
	case j.isCut, p.entry.Index < j.From, p.entry.Late != nil && !j.WithLate:
		return false
	case j.bytes >= p.quota:
		j.isCut = true
		j.From = p.entry.Index
		p.uncut--
		return false
	case !j.Wants(&p.entry):
		return false
	}
	j.bytes += len(p.entry.Body)
	return true
}

// decode decompresses and scans the slot's batch, and hashes its series. A failure is left in s.Err for the job to
// handle.
func (s *slot) decode() {
	s.Scan = &s.scan
	s.scan.MaxStored = wire.Unbounded
	if s.raw, s.Err = s.Decompress(s.raw); s.Err != nil {
		return
	}
	if s.Err = s.scan.Scan(s.raw, s.Protocol, s.job.Labels); s.Err == nil {
		s.Hashes = s.scan.AppendHashes(s.Hashes[:0], s.job.Labels)
	}
}
