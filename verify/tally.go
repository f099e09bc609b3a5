package verify

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

const (
	// periodsMax limits the periods of one kind during a run, and shownMax limits them in the report. Above the limit,
	// the two nearest periods are merged.
	periodsMax = 200
	shownMax   = 5
)

// tally adds up the results of a group.
type tally struct {
	group     *replicas.Group
	walk      *walk
	countsUps bool // `up` is counted separately from the other series

	mu          sync.Mutex
	periods     map[compare.Kind][]*period // by time
	checked     Checked
	scraped     compare.Period
	scrapedIn   []compare.Period
	sampled     compare.Period // encloses the samples of the checked series
	hasScraped  []bool         // by server
	targets     map[uint64]bool
	instances   map[string]bool
	isInStorage bool
	example     string // a series that the storage should have
	metrics     map[compare.JobMetric]bool
	missing     map[string]struct{ ups, others int } // by job
}

// period has the findings of one kind that follow each other closely.
type period struct {
	compare.Period
	samples   int
	jobs      map[string]int
	instances map[uint64]struct{}
	example   string
	reasons   Reasons
	delay     int64
}

func newTally(g *replicas.Group, w *walk, countsUps bool) *tally {
	return &tally{
		group: g, walk: w, countsUps: countsUps,
		periods: map[compare.Kind][]*period{}, checked: Checked{IsEverySeries: true},
		hasScraped: make([]bool, len(g.Servers)), targets: map[uint64]bool{}, instances: map[string]bool{},
		metrics: map[compare.JobMetric]bool{}, missing: map[string]struct{ ups, others int }{},
	}
}

// recordServers records which servers have scraped in a window, and when. The report names the servers without any
// scrape, and only time with scrapes counts as verified.
func (t *tally) recordServers(w *window) {
	t.scrapedIn = append(t.scrapedIn, w.Site.Scraped()...)
	for server, list := range w.Ups {
		for i := range list {
			samples := compare.Within(list[i].Samples, w.Period)
			if len(samples) == 0 {
				continue
			}
			t.hasScraped[server] = true
			t.scraped.From = min(cmp.Or(t.scraped.From, samples[0].T), samples[0].T)
			t.scraped.To = max(t.scraped.To, samples[len(samples)-1].T)
		}
	}
}

// use adds the result of a slice to the tally: its findings, and the samples, targets, metrics and instances that were
// checked. It also notes whether the storage has any of the series, and keeps one as an example for the error if it has
// none. It may be called concurrently.
func (t *tally) use(_ context.Context, result compare.Result) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, checked := range result.Checked {
		series := checked.Series
		t.sampled = t.sampled.Union(compare.SpanOf(series.Samples))
		t.isInStorage = t.isInStorage || checked.IsStored
		if t.example == "" {
			t.example = series.Labels.String()
		}
		if series.IsUp() && t.countsUps {
			t.targets[series.Labels.Hash()] = true
			t.checked.UpSamples += checked.Samples
			continue
		}
		t.checked.OtherSamples += checked.Samples
		t.metrics[series.JobMetric()] = true
		if series.Instance() != "" {
			t.instances[series.Instance()] = true
		}
	}
	t.addFindings(result.Findings)
	return nil
}

// estimateMissing estimates the number of missing samples, including those of series that were not checked. If only a
// sample of the series was checked, it scales each job's count by the size of the job.
func (t *tally) estimateMissing() (total int) {
	for job, found := range t.missing {
		others := found.others
		if !t.checked.IsEverySeries {
			others = t.walk.extrapolate(job, found.ups, found.others)
		}
		total += found.ups + others
	}
	return total
}

// addFindings adds findings to the periods of their kinds, and counts the missing samples per job for the estimate. It
// ignores duplicates and false resets if the storage keeps every replica, where they are normal. The caller must hold
// mu.
func (t *tally) addFindings(findings []compare.Finding) {
	for _, f := range findings {
		if t.group.KeepsReplicas && (f.Kind == compare.Twice || f.Kind == compare.FalseReset) {
			continue
		}
		if f.Kind == compare.Missing {
			found := t.missing[f.Series.Job()]
			if f.Series.IsUp() {
				found.ups += f.Count
			} else {
				found.others += f.Count
			}
			t.missing[f.Series.Job()] = found
		}
		p := t.periodFor(f)
		p.samples += f.Count
		p.reasons.add(f)
		p.delay = max(p.delay, f.Series.Delay.Max)
		p.jobs[f.Series.Job()] += f.Count
		if instance := f.Series.Instance(); instance != "" {
			p.instances[xxh3.HashString(instance)] = struct{}{}
		}
	}
}

// periodFor returns the period in which to count a finding. It extends one that is at most a minute away, or adds one.
// To bound memory, it first merges the two nearest periods if the kind has too many.
func (t *tally) periodFor(f compare.Finding) *period {
	list := t.periods[f.Kind]
	near := f.Period.Widen(minute)
	i, _ := slices.BinarySearchFunc(list, near.From, func(p *period, from int64) int { return cmp.Compare(p.To, from) })
	if i == len(list) || list[i].From > near.To {
		limit := periodsMax
		if !f.Kind.IsFault() {
			limit = 2
		}
		if len(list) >= limit {
			t.periods[f.Kind] = mergeNearest(list, limit-1)
			return t.periodFor(f)
		}
		list = slices.Insert(list, i, &period{
			Period: f.Period, jobs: map[string]int{}, instances: map[uint64]struct{}{}, example: f.Series.Labels.String(),
		})
	}
	p := list[i]
	p.From, p.To = min(p.From, f.Period.From), max(p.To, f.Period.To)
	for i+1 < len(list) && list[i+1].From <= p.To+minute {
		list = mergeWithNext(list, i)
	}
	t.periods[f.Kind] = list
	return p
}

// mergeWithNext merges list[i+1], with its counts, into list[i], and returns the shortened list.
func mergeWithNext(list []*period, i int) []*period {
	p, next := list[i], list[i+1]
	p.To = max(p.To, next.To)
	p.samples += next.samples
	p.reasons.Merge(next.reasons...)
	p.delay = max(p.delay, next.delay)
	maps.Copy(p.instances, next.instances)
	for job, count := range next.jobs {
		p.jobs[job] += count
	}
	return slices.Delete(list, i+1, i+2)
}

// mergeNearest merges the two periods that are closest to each other until at most limit are left. list must be sorted
// by time.
func mergeNearest(list []*period, limit int) []*period {
	for len(list) > limit {
		nearest := 0
		for i := range len(list) - 1 {
			if list[i+1].From-list[i].To < list[nearest+1].From-list[nearest].To {
				nearest = i
			}
		}
		list = mergeWithNext(list, nearest)
	}
	return list
}

// report returns the group's report: what was checked, the servers that have no scrapes or that use remote_read, and
// the findings. For display, it merges the faults into at most shownMax periods per kind, and each other kind into one
// Difference. The periods with missing samples are copied before that, for Plan. storedInstead is an example of a
// series that is stored under other labels, or empty. The tally must not be used afterwards.
func (t *tally) report(scope Scope, storedInstead string) *GroupReport {
	g := t.group
	r := &GroupReport{
		Tenant: g.Tenant, Name: g.Name, Checked: t.checked, Findings: []Finding{}, Differences: []Finding{},
		AddedLabels: g.AddedLabels(), DifferingLabels: g.Differing, ConvertedHistograms: g.ConvertedHistograms(),
		MissingEstimate: t.estimateMissing(), StoredInstead: storedInstead, seen: t.seen(scope),
		MergingLabels: g.MergingLabels(), Servers: g.ServerNames(), IsPartlyRead: g.IsPartlyRead,
	}
	r.Checked.Targets, r.Checked.Instances = len(t.targets), len(t.instances)
	if t.scraped.To > 0 {
		r.Checked.From, r.Checked.To = timeOf(t.scraped.From), timeOf(t.scraped.To)
	}
	r.Checked.Metrics = len(t.metrics)
	for i, s := range g.Servers {
		if !t.hasScraped[i] {
			r.EmptyServers = append(r.EmptyServers, s.Name())
		}
		if len(s.Config.RemoteRead) > 0 {
			r.ReadingServers = append(r.ReadingServers, s.Name())
		}
	}
	for _, p := range t.periods[compare.Missing] {
		r.missing = append(r.missing, p.Period)
	}
	for kind, list := range t.periods {
		if kind.IsFault() {
			r.Findings = append(r.Findings, findingsOf(kind, mergeNearest(list, shownMax))...)
		} else {
			r.Differences = append(r.Differences, findingsOf(kind, mergeNearest(list, 1))...)
		}
	}
	byTime := func(a, b Finding) int { return cmp.Or(a.From.Compare(b.From), cmp.Compare(a.Kind, b.Kind)) }
	slices.SortFunc(r.Findings, byTime)
	slices.SortFunc(r.Differences, byTime)
	r.Result = judge(r.Findings, g.IsPartlyRead)
	return r
}

// findingsOf converts the tally's periods of one kind into the entries of a report.
func findingsOf(kind compare.Kind, list []*period) (findings []Finding) {
	for _, p := range list {
		findings = append(findings, Finding{
			Kind: kind, From: timeOf(p.From), To: timeOf(p.To), Samples: p.samples, Instances: len(p.instances),
			Jobs: byCount(p.jobs), Example: p.example, Reasons: p.reasons, delay: p.delay,
		})
	}
	return findings
}

// isAllWaiting reports whether samples are missing, and all of them are still in transit.
func (t *tally) isAllWaiting() bool {
	for kind := range t.periods {
		if kind.IsFault() && kind != compare.Waiting {
			return false
		}
	}
	return len(t.periods[compare.Waiting]) > 0
}

// ReasonCount counts the samples that are not sent for one reason.
type ReasonCount struct {
	Reason  compare.Reason `json:"reason"`
	Samples int            `json:"samples"`
	Example string         `json:"example"`
}

// Reasons has one entry per reason. The entry with the most samples is first.
type Reasons []ReasonCount

// Merge adds the counts of others.
func (rs *Reasons) Merge(others ...ReasonCount) {
	for _, other := range others {
		if i := rs.indexOf(other.Reason); i >= 0 {
			(*rs)[i].Samples += other.Samples
		} else {
			*rs = append(*rs, other)
		}
	}
	slices.SortFunc(*rs, func(a, b ReasonCount) int { return cmp.Or(b.Samples-a.Samples, cmp.Compare(a.Reason, b.Reason)) })
}

func (rs *Reasons) indexOf(reason compare.Reason) int {
	return slices.IndexFunc(*rs, func(c ReasonCount) bool { return c.Reason == reason })
}

// add counts a finding, if it has a reason.
func (rs *Reasons) add(f compare.Finding) {
	if f.Reason == "" {
		return
	}
	count := ReasonCount{Reason: f.Reason, Samples: f.Count}
	if rs.indexOf(f.Reason) < 0 {
		count.Example = f.Series.Labels.String()
	}
	rs.Merge(count)
}
