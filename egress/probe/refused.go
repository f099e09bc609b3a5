package probe

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/verdict"
)

const (
	// refusedMax bounds the series that are remembered as refused.
	refusedMax = 400_000
	// crowdedFrom is the number of refused series from which a job is too large to be searched in every request.
	crowdedFrom = 1000
	// A job counts as churning once the searches for its newly refused series have taken churnSteps steps over several
	// batches, each within churnMemory of the previous one.
	churnSteps  = 24
	churnMemory = 90 * time.Second
	// searchAgain is how often refused series are searched again, to find those that the destination accepts by now.
	searchAgain = time.Minute
	// GoneAfter is how long the log must have no samples of a refused series until the series is forgotten.
	GoneAfter   = 5 * time.Minute
	forgetEvery = 10 * time.Second
)

// Refused remembers the series that the destination has refused, until it accepts them. The next leader finds them again.
type Refused struct {
	now   func() time.Time
	begin time.Time

	mu      sync.Mutex
	series  map[seriesKey]entry
	jobs    map[jobKey]*job
	version int // grows with each new series
	forgot  time.Time
	// churnUntil is the time, relative to begin, at which the last job stops counting as churning.
	churnUntil time.Duration
}

type (
	seriesKey struct {
		tenant *job // an extra job entry that counts all series of the tenant
		hash   uint64
	}
	jobKey struct {
		tenant, name string
		isTenant     bool
	}
)

type entry struct {
	job                 *job
	refusedAt, searchAt time.Duration // since begin: when it was last refused, and when it is searched again
	class               verdict.Class
	costsOthers         bool // the destination discards the whole request if it contains this series
}

type job struct {
	series, bad, costly int
	answer              string
	churn               churn
}

// churn tracks a job that keeps getting new series which the storage refuses, while it stores the other samples of the
// request. An example is a label with request IDs when the storage has reached its series limit. Searching every batch
// would flood the storage, deliver no additional sample, and say nothing about the next batch.
type churn struct {
	earlier, last int           // search steps in the current run of batches: before the last batch, and in it
	index         uint64        // of the last batch
	until         time.Duration // relative to Refused.begin: when the run ends, unless another batch follows
}

// addSearch records how much effort (steps) the search for a job's refused series in the batch at a log index has taken
// so far. If the total over consecutive batches grows large, the job keeps producing new bad series, and is no longer
// searched; see churns. The requests into which one batch is divided report a running total, so only their maximum
// counts. The count starts again if the last search was churnMemory ago.
func (c *churn) addSearch(index uint64, steps int, now time.Duration) {
	if now >= c.until {
		*c = churn{}
	}
	if index > c.index {
		*c = churn{earlier: c.earlier + c.last, index: index}
	}
	c.last = max(c.last, steps)
	c.until = now + churnMemory
}

// churns reports whether recent searches for the job's newly refused series have taken at least churnSteps steps over
// more than one batch. The whole job is then sent in one request that is not searched. j may be nil.
func (j *job) churns(now time.Duration) bool {
	if j == nil || now >= j.churn.until {
		return false
	}
	return j.churn.earlier > 0 && j.churn.earlier+j.churn.last >= churnSteps
}

// Job says how many series of a job become dead letters, with the destination's answer.
type Job struct {
	Tenant, Job string
	Series      int
	Answer      string
}

// NewRefused returns an empty Refused.
func NewRefused(now func() time.Time) *Refused {
	return &Refused{now: now, begin: now(), series: map[seriesKey]entry{}, jobs: map[jobKey]*job{}}
}

// count adds an entry to the numbers of its tenant and job, or with -1 takes it out. bad counts the series that become
// dead letters, and costly those that make the storage discard a whole request.
func (e entry) count(tenant *job, n int) {
	for _, j := range [...]*job{tenant, e.job} {
		j.series += n
		if e.class == verdict.Bad {
			j.bad += n
		}
		if e.costsOthers {
			j.costly += n
		}
	}
}

// findOrAdd returns the counters of refused series for a job or a whole tenant, and creates them if necessary. It
// copies the job's name, which may point into a large request body. The caller holds the lock.
func (r *Refused) findOrAdd(key jobKey) *job {
	if r.jobs[key] == nil {
		key.name = strings.Clone(key.name)
		r.jobs[key] = &job{}
	}
	return r.jobs[key]
}

// tenant returns the counters of a tenant's refused series over all its jobs, or nil. The caller holds the lock.
func (r *Refused) tenant(name string) *job { return r.jobs[jobKey{tenant: name, isTenant: true}] }

// Remember records all series of a piece as refused with response a, so that they are sent separately from now on.
// steps is how many steps the search for them took. isFirst reports whether no series was known as refused before.
func (r *Refused) Remember(c *payload.Contents, class verdict.Class, a client.Answer, steps int) (isFirst bool) {
	jobs, name := c.Jobs(), c.Account.Group.Tenant
	r.mu.Lock()
	defer r.mu.Unlock()
	now, tenant := r.now().Sub(r.begin), r.findOrAdd(jobKey{tenant: name, isTenant: true})
	isFirst = len(r.series) == 0 && len(jobs) > 0
	for _, list := range jobs {
		j := r.findOrAdd(jobKey{tenant: name, name: list[0].Job})
		if j.bad == 0 { // the status quotes the response with which the trouble began
			j.answer = a.Text
		}
		// When a storage has reached its series limit, a job with short-lived series has new ones refused at every
		// scrape. Searching for them never ends, and gains nothing if the storage keeps the good samples. So such
		// searches count against the job, until it is no longer searched. A piece with several jobs does not show which
		// one is to blame.
		hasNew := slices.ContainsFunc(list, func(s payload.Series) bool { return r.series[seriesKey{tenant, s.Hash}].job == nil })
		isToBlame := len(jobs) == 1 || j.churns(now)
		isLikeSeriesLimit := a.Partial && !a.Reason.AboutTime()
		if hasNew && isToBlame && isLikeSeriesLimit {
			j.churn.addSearch(c.Account.Index, steps, now)
		}
		if j.churns(now) {
			r.churnUntil = j.churn.until
		}
		refusal := entry{job: j, refusedAt: now, searchAt: now + searchAgain, class: class, costsOthers: !a.Partial}
		for _, s := range list {
			r.rememberSeries(seriesKey{tenant, s.Hash}, refusal)
		}
	}
	return isFirst
}

// rememberSeries stores the latest refusal of a series, and updates the counters of its job and tenant. A series that
// is already known keeps a pending time for its next search (searchAt). A new one changes the version, so that planned
// requests are divided again, but is ignored once refusedMax series are known. The caller holds the lock.
func (r *Refused) rememberSeries(key seriesKey, e entry) {
	old, isKnown := r.series[key]
	switch {
	case !isKnown && len(r.series) >= refusedMax:
		return
	case !isKnown:
		r.version++
	case e.job.churns(e.refusedAt): // such a job is not searched, so its refusal says nothing new about this series
		e.class = old.class
		e.searchAt = old.searchAt
	case e.refusedAt < old.searchAt: // a refusal at each scrape must not postpone the next search for ever
		e.searchAt = old.searchAt
	}
	if isKnown {
		old.count(key.tenant, -1)
	}
	e.count(key.tenant, 1)
	r.series[key] = e
}

// Of returns zero if a tenant has no refused series, and otherwise a version number that grows with each newly refused
// series. A request that was divided by Partition at this version need not be divided again. isCrowded reports whether
// at least crowdedFrom of the tenant's series make the destination discard whole requests.
func (r *Refused) Of(tenant string) (version int, isCrowded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tenant(tenant); t != nil && t.series > 0 {
		return r.version, t.costly >= crowdedFrom
	}
	return 0, false
}

// Has reports whether a tenant's series is known as refused.
func (r *Refused) Has(tenant string, s payload.Series) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, isKnown := r.series[seriesKey{r.tenant(tenant), s.Hash}]
	return isKnown
}

// Partition divides a request into one part for each verdict.Class, so that series that were refused before go in
// separate requests, and the others can get a clear 2xx. All series of a churning job count as Suspect, and the new
// series of a crowded job as Crowded. isDue reports for each class whether it is time to search its series again.
func (r *Refused) Partition(request *payload.Request) (parts []*payload.Request, isDue [verdict.Classes]bool) {
	fixed := map[uint64]verdict.Class{} // a series keeps its class for all pieces, whatever is found meanwhile
	_, isCrowded := r.Of(request.Tenant)
	goesByJob := isCrowded || r.HasChurn()
	parts = request.Partition(int(verdict.Classes), func(c *payload.Contents) [][]payload.Series {
		if goesByJob {
			c.Jobs()
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		by := make([][]payload.Series, verdict.Classes)
		now := r.now().Sub(r.begin)
		tenant := r.tenant(request.Tenant)
		for _, s := range c.Series {
			var j *job
			if goesByJob {
				j = r.jobs[jobKey{tenant: request.Tenant, name: s.Job}]
			}
			class, isFixed := fixed[s.Hash]
			e, isKnown := r.series[seriesKey{tenant, s.Hash}]
			switch {
			case isFixed:
			case j.churns(now): // all of the job goes in one request, which is not searched
				class = verdict.Suspect
			case isKnown:
				class = e.class
				isDue[class] = isDue[class] || now >= e.searchAt
			case j.isCrowded():
				class = verdict.Crowded
			}
			by[class] = append(by[class], s)
			fixed[s.Hash] = class
		}
		return by
	})
	return parts, isDue
}

// HasChurn reports whether a job of any tenant keeps getting new refused series.
func (r *Refused) HasChurn() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.now().Sub(r.begin) < r.churnUntil
}

// isCrowded reports whether so many of the job's series make the storage discard whole requests that its new series are
// sent separately too. j may be nil.
func (j *job) isCrowded() bool { return j != nil && j.costly >= crowdedFrom }

// Forget removes the series of a piece from the refused ones, because the destination has accepted the piece.
func (r *Refused) Forget(c *payload.Contents) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tenant := r.tenant(c.Account.Group.Tenant)
	for _, s := range c.Series {
		if e, known := r.series[seriesKey{tenant, s.Hash}]; known {
			e.count(tenant, -1)
			delete(r.series, seriesKey{tenant, s.Hash})
		}
	}
}

// Jobs returns the jobs whose series become dead letters, the one with most series first. From time to time it forgets
// the series that were not refused for GoneAfter.
func (r *Refused) Jobs() (list []Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.forgot) >= forgetEvery {
		r.forgot = time.Now()
		now := r.now().Sub(r.begin)
		for key, e := range r.series {
			if now-e.refusedAt >= GoneAfter {
				e.count(key.tenant, -1)
				delete(r.series, key)
			}
		}
	}
	for key, j := range r.jobs {
		if j.series == 0 {
			delete(r.jobs, key)
		} else if j.bad > 0 && !key.isTenant {
			list = append(list, Job{key.tenant, key.name, j.bad, j.answer})
		}
	}
	slices.SortFunc(list, func(a, b Job) int {
		return cmp.Or(b.Series-a.Series, cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Job, b.Job))
	})
	return list
}
