package egress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/refusal"
)

const (
	// refusedMax bounds the series that are remembered as refused.
	refusedMax = 100_000
	// askAgainFirst and askAgainMax bound the pauses after which refused series are sent again.
	askAgainFirst = time.Second
	askAgainMax   = time.Minute
	// goneAfter is how long the log must have no samples of a refused series until the series is forgotten.
	goneAfter = 5 * time.Minute
)

// refusedSeries remembers the series that the destination refuses, so that they stay out of the requests of the other series. Only the
// leader remembers them; the next leader finds them again.
type refusedSeries struct {
	now func() time.Time

	mu      sync.Mutex
	series  map[uint64]*refusedEntry // refused series, by hash of tenant and labels
	causes  map[causeID]*cause
	changes int // number of changes; requests that were built before the last change must be built again

	// In each round of retries, each cause is tried once.
	round int
	began time.Time     // when the present round began
	pause time.Duration // time from the beginning of this round to the next one
}

type refusedEntry struct {
	*cause
	came time.Time // when the log last had samples of the series
}

// cause is the reason for which series of one job are refused. Answers often name a single series, so the first answer stands for the whole
// job.
type cause struct {
	causeID
	answer string
	series int // number of series that are refused for this cause
	round  int // the round of retries in which the cause was found, or last tried

	// isSentApart says that the destination stores the good samples of a refused request. Then the series are still sent, in requests of
	// their own, because a search may have taken good series for refused ones. Otherwise they are withheld.
	isSentApart bool
}

type causeID struct {
	tenant, job string
	status      int
}

func newRefusedSeries(now func() time.Time) *refusedSeries {
	return &refusedSeries{now: now, series: map[uint64]*refusedEntry{}, causes: map[causeID]*cause{}, changes: 1}
}

// version returns a number that grows with each change of the remembered series.
func (r *refusedSeries) version() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changes
}

func (r *refusedSeries) countSeries() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.series)
}

// hasTenant says whether series of a tenant are refused.
func (r *refusedSeries) hasTenant(tenant string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.causes {
		if c.tenant == tenant {
			return true
		}
	}
	return false
}

func seriesKey(tenant string, series uint64) uint64 { return series ^ xxh3.HashString(tenant) }

// lockSeries returns a function that returns why a series is refused, or nil. The function may be called until unlockSeries.
func (r *refusedSeries) lockSeries(tenant string) (causeOf func(series uint64) *cause) {
	r.mu.Lock()
	if len(r.series) == 0 {
		return func(uint64) *cause { return nil }
	}
	now, salt := r.now(), seriesKey(tenant, 0)
	return func(series uint64) *cause {
		one := r.series[series^salt]
		if one == nil {
			return nil
		}
		one.came = now
		return one.cause
	}
}

func (r *refusedSeries) unlockSeries() { r.mu.Unlock() }

// rememberRefused remembers the series of refused records as refused.
func (r *refusedSeries) rememberRefused(from *request, p refusal.Part) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	for _, i := range p.Records {
		key := seriesKey(from.tenant.name, from.records[i].Series)
		if r.series[key] != nil || len(r.series) >= refusedMax {
			continue
		}
		id := causeID{from.tenant.name, strings.Clone(from.labelValue(i, "job")), p.Answer.Status}
		c := r.causes[id]
		if c == nil {
			c = &cause{causeID: id, answer: p.Answer.Text, round: r.round, isSentApart: p.Answer.Partial}
			r.causes[id] = c
		}
		c.series++
		r.series[key] = &refusedEntry{c, now}
		r.changes++
	}
	if now.Sub(r.began) > r.pause+askAgainMax { // nothing was refused for a long time, so the pauses begin anew
		r.began, r.pause = now, askAgainFirst
	}
}

// forgetCauses forgets all series with these causes, because the destination accepts them again.
func (r *refusedSeries) forgetCauses(ended []*cause) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, one := range r.series {
		if slices.Contains(ended, one.cause) {
			r.removeSeries(key)
		}
	}
}

// forgetDelivered forgets the series of some records, which the destination has accepted. The other series with their causes may be
// accepted too, so their retry is due at once.
func (r *refusedSeries) forgetDelivered(from *request, records []int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range records {
		key := seriesKey(from.tenant.name, from.records[i].Series)
		if one := r.series[key]; one != nil {
			one.round = r.round - 1
			r.removeSeries(key)
		}
	}
}

// removeSeries forgets a series. The caller holds the lock.
func (r *refusedSeries) removeSeries(key uint64) {
	one := r.series[key]
	if one == nil {
		return
	}
	delete(r.series, key)
	r.changes++
	if one.series--; one.series == 0 {
		delete(r.causes, one.causeID)
	}
}

// isRetryDue says whether a series with this cause should be sent again. It returns true once in each round. With many causes a round is
// longer, so that the retries take little of the time.
func (r *refusedSeries) isRetryDue(c *cause) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.now().Sub(r.began) >= r.pause {
		r.round++
		r.began, r.pause = r.now(), max(min(2*r.pause, askAgainMax), time.Duration(len(r.causes))*askAgainFirst)
	}
	isDue := c.round < r.round
	c.round = r.round
	return isDue
}

// isAnyRetryDue says whether isRetryDue would return true for some cause.
func (r *refusedSeries) isAnyRetryDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.causes {
		if c.round < r.round {
			return true
		}
	}
	return r.now().Sub(r.began) >= r.pause
}

// retrySoon ends the pause after which refused series are sent again: the destination has just accepted a dead letter.
func (r *refusedSeries) retrySoon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began, r.pause = time.Time{}, askAgainFirst
}

// knownPart has the records of a request whose series are known to be refused for one cause.
type knownPart struct {
	refusal.Part
	cause *cause
}

// partsByCause divides a request of refused series into one part for each cause.
func (r *refusedSeries) partsByCause(from *request) (parts []knownPart) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, unknown := map[*cause]int{}, &refusedEntry{cause: &cause{}}
	for _, i := range from.validRecords() {
		one := cmp.Or(r.series[seriesKey(from.tenant.name, from.records[i].Series)], unknown)
		n, known := at[one.cause]
		if !known {
			n = len(parts)
			at[one.cause] = n
			answer := client.Answer{Outcome: client.Refused, Reason: client.Other, Status: one.status, Text: one.answer}
			parts = append(parts, knownPart{refusal.Part{Answer: answer}, one.cause})
		}
		parts[n].Records = append(parts[n].Records, i)
	}
	return parts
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

// forgetEndedSeries forgets series of which the log had no samples for goneAfter. Call it between two stretches: a stretch that is being
// delivered needs the causes of its series.
func (r *refusedSeries) forgetEndedSeries() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	for key, one := range r.series {
		if now.Sub(one.came) >= goneAfter {
			r.removeSeries(key)
		}
	}
}

// listCauses returns the refused series by cause, the most frequent first.
func (r *refusedSeries) listCauses() (list []RefusedJob) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.causes {
		list = append(list, RefusedJob{c.tenant, c.job, c.series, c.answer})
	}
	slices.SortFunc(list, func(a, b RefusedJob) int {
		return cmp.Or(b.Series-a.Series, cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Job, b.Job))
	})
	return list
}
