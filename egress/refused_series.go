package egress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
)

const (
	// refusedMax bounds the series that are remembered as refused.
	refusedMax = 100_000
	// searchAgain is after how long refused series are searched again, for those that are accepted by now.
	searchAgain = time.Minute
	// goneAfter is how long the log must have no samples of a refused series until the series is forgotten.
	goneAfter = 5 * time.Minute
)

// class says what is known about the series of a request. Each class travels in requests of its own, so that the
// others are confirmed. No series is withheld.
type class uint8

const (
	unknownSeries class = iota
	suspectSeries       // they were refused together, and the search has ended before it knew which of them
	lateSeries          // refused for the time of their samples
	badSeries           // refused for another reason
	classes
)

func classOf(a client.Answer) class {
	if a.Reason.AboutTime() {
		return lateSeries
	}
	return badSeries
}

// refusedSeries remembers the series that the destination has refused, until it accepts them. Only the leader remembers
// them; the next leader finds them again.
type refusedSeries struct {
	now func() time.Time

	mu      sync.Mutex
	tenants map[string]map[uint64]*refusedEntry // by tenant and the hash of the labels
	count   int
	version int // grows with each new entry
}

type refusedEntry struct {
	class       class
	job, answer string
	came        time.Time // when the series was last refused
	searchAt    time.Time
}

// RefusedJob says how many series of a job a destination refuses, with its answer.
type RefusedJob struct {
	Tenant, Job string
	Series      int
	Answer      string
}

// String describes the refusal for people.
func (r RefusedJob) String() string {
	return fmt.Sprintf("refuses %d series of job %q: %s", r.Series, r.Job, r.Answer)
}

// remember notes that series, sorted by job, are refused. It returns true if none was before.
func (r *refusedSeries) remember(tenant string, list []series, c class, a client.Answer) (isFirst bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, job, known := r.now(), "", r.tenants[tenant]
	if isFirst = r.count == 0; known == nil {
		known = map[uint64]*refusedEntry{}
		r.tenants[tenant] = known
	}
	for _, s := range list {
		e := known[s.hash]
		if e == nil && r.count < refusedMax {
			if s.job != job {
				job = strings.Clone(s.job)
			}
			e = &refusedEntry{job: job}
			known[s.hash], r.count, r.version = e, r.count+1, r.version+1
		}
		if e == nil {
			continue
		}
		if e.class, e.answer, e.came = c, a.Text, now; !now.Before(e.searchAt) {
			e.searchAt = now.Add(searchAgain)
		}
	}
	return isFirst && len(list) > 0
}

// classify divides series by their classes, which it takes from fixed or adds there. isDue says for which classes a new
// search is due.
func (r *refusedSeries) classify(tenant string, list []series, fixed map[uint64]class) (by [classes][]series, isDue [classes]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, known := r.now(), r.tenants[tenant]
	for _, s := range list {
		c, isFixed := fixed[s.hash]
		if e := known[s.hash]; e != nil && !isFixed {
			c, isDue[e.class] = e.class, isDue[e.class] || !now.Before(e.searchAt)
		}
		by[c], fixed[s.hash] = append(by[c], s), c
	}
	return by, isDue
}

// versionOf returns a number that changes with each new refused series. It is zero if the tenant has none.
func (r *refusedSeries) versionOf(tenant string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(len(r.tenants[tenant]), 1) * r.version
}

func (r *refusedSeries) forget(tenant string, list []series) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.tenants[tenant]
	r.count -= len(known)
	for _, s := range list {
		delete(known, s.hash)
	}
	r.count += len(known)
}

// forgetEnded forgets the series that were not refused for goneAfter.
func (r *refusedSeries) forgetEnded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	r.count = 0
	for tenant, known := range r.tenants {
		maps.DeleteFunc(known, func(_ uint64, e *refusedEntry) bool { return now.Sub(e.came) >= goneAfter })
		if r.count += len(known); len(known) == 0 {
			delete(r.tenants, tenant)
		}
	}
}

// listJobs returns the jobs whose series become dead letters, the one with most series first.
func (r *refusedSeries) listJobs() (list []RefusedJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tenant, known := range r.tenants {
		at := map[string]int{}
		for _, e := range known {
			if e.class != badSeries {
				continue
			}
			if _, isListed := at[e.job]; !isListed {
				at[e.job], list = len(list), append(list, RefusedJob{Tenant: tenant, Job: e.job, Answer: e.answer})
			}
			job := &list[at[e.job]]
			job.Series, job.Answer = job.Series+1, min(job.Answer, e.answer) // the same response at each call
		}
	}
	slices.SortFunc(list, func(a, b RefusedJob) int {
		return cmp.Or(b.Series-a.Series, cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Job, b.Job))
	})
	return list
}

// divideByClass takes the series that are known to be refused out of a request, into requests of their own.
func (s *session) divideByClass(r *request) (d division, must bool) {
	version := s.refused.versionOf(r.tenant)
	if r.class != unknownSeries || version == 0 || version == r.classified {
		return d, false
	}
	r.classified = version
	var parts [classes]request
	for c := range classes {
		parts[c] = *r.with()
		parts[c].class = c
	}
	fixed := map[uint64]class{} // a series keeps its class for all pieces, whatever other requests find meanwhile
	for _, p := range r.pieces {
		c := s.decode(r, p)
		if c == nil {
			continue
		}
		by, isDue := s.refused.classify(r.tenant, c.series, fixed)
		for class, list := range by {
			part := &parts[class]
			switch part.isSearchDue = part.isSearchDue || isDue[class]; {
			case len(list) == 0:
			case len(list) == len(c.series):
				part.pieces = append(part.pieces, p)
			default:
				part.pieces = append(part.pieces, c.takeSeries(list, class == int(unknownSeries)))
			}
		}
	}
	for c := range classes {
		d.parts = append(d.parts, &parts[c])
	}
	return d, true
}

// forgetRefused forgets that the series of an accepted request were refused.
func (s *session) forgetRefused(r *request) {
	for i := 0; r.class != unknownSeries && i < len(r.pieces); i++ {
		if c, err := decodePiece(r.pieces[i], r.protocol); err == nil {
			s.refused.forget(r.tenant, c.series)
		}
	}
}
