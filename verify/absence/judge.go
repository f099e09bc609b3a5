package absence

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Times are in milliseconds.
const minute = 60_000

// Reader reads the servers of one group and their storage. Stored series come without the labels that the storage adds.
type Reader interface {
	// Query returns all stored series that a query selects.
	Query(ctx context.Context, q fetch.Query) ([]compare.Series, error)
	// QueryStored returns the stored samples of the series in list. The labels named in unknown may have any value.
	QueryStored(ctx context.Context, q fetch.Query, list []compare.Series, unknown ...string) ([]compare.Series, error)
	// ReadSparse reads the series in list from all servers and from the storage. A weightMax of 0 means no limit.
	ReadSparse(ctx context.Context, list []compare.Series, p compare.Period, weightMax int) (*compare.View, error)
	// List visits the matching series that each server sends, without their samples.
	List(ctx context.Context, p compare.Period, matchers []*labels.Matcher, visit func(server int, s *compare.Series)) error
	// Scan visits the matching series that one server sends, with their samples.
	Scan(ctx context.Context, server int, p compare.Period, matchers []*labels.Matcher, visit func(compare.Series)) error
	// LabelValues returns the values that a label has on any server.
	LabelValues(ctx context.Context, name string, p compare.Period, matchers ...*labels.Matcher) ([]string, error)
}

// queryLast returns the last stored sample in p of each series in list, keyed by label hash.
func queryLast(ctx context.Context, reader Reader, p compare.Period, list []compare.Series) (map[uint64][]compare.Sample, error) {
	stored, err := reader.QueryStored(ctx, fetch.Query{Form: fetch.Last, Period: p, IsNarrow: true}, list)
	return compare.ByLabels(stored), err
}

// Facts are what is known of a group before its first comparison.
type Facts struct {
	Common   []labels.Labels // by server, the labels that are added to all its series before they are stored
	Oldest   int64           // no server has an older sample
	StoredIn compare.Period  // a few minutes in which the group is stored, as recent as possible
	Now      func() time.Time
	// AreRulesUnchanged is set if the operator has stated that no filter explains an absence.
	AreRulesUnchanged bool
}

// Judge decides the verdicts for one group, and caches what it reads. Several comparisons may run concurrently.
type Judge struct {
	reader Reader
	facts  *Facts
	search *search
	jobs   *jobIndex
	survey *survey
	gaps   Gaps

	mu           sync.Mutex
	earliestLoss int64 // of the named gap, if it is before the period that was asked for
}

// NewJudge returns a judge that has read nothing yet.
func NewJudge(reader Reader, facts Facts) *Judge {
	j := &Judge{reader: reader, facts: &facts, jobs: newJobIndex(reader, &facts)}
	j.search = newSearch(reader, j.facts, j.jobs)
	j.survey = newSurvey(reader, j.facts, j.jobs, &j.gaps)
	return j
}

// SetGaps sets the known gaps. Sides that were not found before are searched for again. It must not be called while a
// comparison is running.
func (j *Judge) SetGaps(gaps Gaps) {
	j.gaps = gaps
	j.survey.forgetMissingSides()
}

// GapsWithoutSide returns the gaps for which no side was found since the last call of SetGaps. Nothing shows which
// series belong in such a gap, so a refill leaves it open.
func (j *Judge) GapsWithoutSide() []compare.Period { return j.survey.gapsWithoutSide() }

// EarliestLoss returns the earliest time at which comparisons have shown the loss of the named gap to start, or 0.
func (j *Judge) EarliestLoss() int64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.earliestLoss
}

// StoredInstead returns an example of a substitute, or "" if none was found.
func (j *Judge) StoredInstead() string {
	j.search.mu.Lock()
	defer j.search.mu.Unlock()
	return j.search.storedInstead
}

// RecordRefill must be called before fills are sent, so that they are not taken as evidence about past filters.
func (j *Judge) RecordRefill(fills []compare.Fill) { j.jobs.recordRefill(fills) }

// Compare compares a view, and repeats the comparison as long as its absences lead to new substitutes. site is called
// for each round, because substitutes can change which server seems to have been current. The result has no verdicts
// yet: pass it to Decide.
func (j *Judge) Compare(ctx context.Context, v *compare.View, site func() *compare.Site) (compare.Result, error) {
	v.WantsPushed = j.facts.AreRulesUnchanged
	for {
		known := j.search.known()
		var err error
		if v.Substitutes, err = j.search.querySubstitutes(ctx, v, known); err != nil {
			return compare.Result{}, err
		}
		result := site().Compare(*v)
		if err := j.search.run(ctx, result.Absences, v.Seen); err != nil {
			return compare.Result{}, err
		}
		if len(j.search.known()) == len(known) {
			return result, nil
		}
	}
}

// Decide finds a verdict for each absence in the result of Compare, and compares the view again if any verdict
// withholds samples. The returned result contains only the fills that certainly belong in the storage. The checks run
// in order of precedence: other labels, the requested period, skipped gaps, respelled buckets, the sides of listed
// gaps, and filters elsewhere.
func (j *Judge) Decide(ctx context.Context, v *compare.View, site *compare.Site, result compare.Result) (compare.Result, error) {
	out, relabelled := verdicts{}, j.search.known()
	var absences []*compare.Absence
	for i := range result.Absences {
		if a := &result.Absences[i]; relabelled.encloses(a) {
			out.add(a, compare.Verdict{Period: a.Lacking, Kind: compare.MissingUnderOtherLabels, Reason: compare.LabelsChanged})
		} else {
			absences = append(absences, a)
		}
	}
	if err := j.decideUnrelated(ctx, absences, v.Period, site.Interval(), out); err != nil {
		return compare.Result{}, err
	}
	j.decideSkipped(absences, site.Interval(), out)
	if err := j.decideRespelled(ctx, out.undecided(absences, v.Period), site.Interval(), out); err != nil {
		return compare.Result{}, err
	}
	if !j.facts.AreRulesUnchanged {
		if err := j.decideInGaps(ctx, out.undecided(absences, v.Period), site.Interval(), out); err != nil {
			return compare.Result{}, err
		}
		f := &filters{reader: j.reader, facts: j.facts, jobs: j.jobs, interval: site.Interval(), sendsUp: site.SendsUp}
		dropped, err := f.findDroppedByMode(ctx, out.undecided(absences, v.Period))
		if err != nil {
			return compare.Result{}, err
		}
		for _, a := range dropped {
			out.add(a, compare.Verdict{Period: a.Lacking, Kind: compare.DroppedByMode})
		}
		never, err := f.findNeverStored(ctx, out.undecided(absences, v.Period), v.Seen.From)
		if err != nil {
			return compare.Result{}, err
		}
		for _, a := range never {
			verdict := compare.Verdict{Period: a.Lacking, Kind: compare.Absent, Reason: compare.NotStoredBefore}
			if a.Series.MayBeDroppedByMode {
				verdict = compare.Verdict{Period: a.Lacking, Kind: compare.DroppedByMode}
			}
			out.add(a, verdict)
		}
	}
	if !out.areAllMissing() {
		v.Verdicts = out
		result = site.Compare(*v)
	}
	return result, reviseBucketsOfUnread(ctx, j.reader, result.Findings)
}

// verdicts holds the verdicts of a view by label hash. If several cover the same time, the first one applies.
type verdicts map[uint64][]compare.Verdict

// add records a verdict for the part of an absence that lies in the verdict's period.
func (vs verdicts) add(a *compare.Absence, v compare.Verdict) {
	if a.Lacking.Overlaps(v.Period) {
		key := a.Series.Labels.Hash()
		v.Period = compare.Clip(a.Lacking, v.Period)
		vs[key] = append(vs[key], v)
	}
}

// undecided returns the absences that no verdict covers within the judged period.
func (vs verdicts) undecided(absences []*compare.Absence, judged compare.Period) []*compare.Absence {
	return slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool {
		covers := func(v compare.Verdict) bool { return v.Period.Contains(compare.Clip(a.Lacking, judged)) }
		return slices.ContainsFunc(vs[a.Series.Labels.Hash()], covers)
	})
}

// areAllMissing reports whether no verdict withholds anything. A comparison with the verdicts would then send the same
// fills.
func (vs verdicts) areAllMissing() bool {
	for _, list := range vs {
		if slices.ContainsFunc(list, func(v compare.Verdict) bool { return v.Kind != compare.Missing }) {
			return false
		}
	}
	return true
}
