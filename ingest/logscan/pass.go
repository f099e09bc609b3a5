package logscan

import (
	"cmp"
	"context"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/internal/wire"
)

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
