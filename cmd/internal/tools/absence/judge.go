package absence

import (
	"context"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// Times are in milliseconds.
const minute = 60_000

// Reader reads the servers of one group and their storage. Stored series come without the labels that the storage adds.
type Reader interface {
	// Query returns all stored series that a query selects.
	Query(ctx context.Context, q fetch.Query) ([]compare.Series, error)
	// QueryStored returns what the storage has of some series, which may have any value of the labels in unknown.
	QueryStored(ctx context.Context, q fetch.Query, list []compare.Series, unknown ...string) ([]compare.Series, error)
	// ReadSparse reads some series from all servers and from the storage. A weightMax of 0 is no bound.
	ReadSparse(ctx context.Context, list []compare.Series, p compare.Period, weightMax int) (*compare.View, error)
	// List visits the matching series that each server sends, without their samples.
	List(ctx context.Context, p compare.Period, matchers []*labels.Matcher, visit func(server int, s *compare.Series)) error
	// LabelValues returns the values that a label has on any server.
	LabelValues(ctx context.Context, name string, p compare.Period, matchers ...*labels.Matcher) ([]string, error)
}

// Facts are what is known of a group before its first comparison.
type Facts struct {
	Common   []labels.Labels // by server, the labels that all its series get on their way
	Oldest   int64           // no server has an older sample
	StoredIn compare.Period  // a few minutes in which the group is stored, as recent as possible
	Now      func() time.Time
	// AreRulesUnchanged is the operator's word that no filter explains an absence.
	AreRulesUnchanged bool
}

// Judge gives the verdicts for one group, and remembers what it has read for them. Several calls may run at once.
type Judge struct {
	reader Reader
	facts  *Facts
	search *search
	jobs   *jobIndex
}

// NewJudge returns a judge that has read nothing yet.
func NewJudge(reader Reader, facts Facts) *Judge {
	jobs := newJobIndex(reader, &facts)
	return &Judge{reader: reader, facts: &facts, jobs: jobs, search: newSearch(reader, &facts, jobs)}
}

// StoredInstead returns an example of a substitute, or an empty text if none was found.
func (j *Judge) StoredInstead() string {
	j.search.mu.Lock()
	defer j.search.mu.Unlock()
	return j.search.storedInstead
}

// RecordRefill must be called before fills are sent: they say nothing about the filters of the past.
func (j *Judge) RecordRefill(fills []compare.Fill) { j.jobs.recordRefill(fills) }

// Compare compares a view, and again each time that its absences lead to more substitutes.
func (j *Judge) Compare(ctx context.Context, v *compare.View, site func() *compare.Site) (compare.Result, error) {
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

// Decide returns the result of a view again, without the fills that other labels or a filter may explain.
func (j *Judge) Decide(ctx context.Context, v *compare.View, site *compare.Site, result compare.Result) (compare.Result, error) {
	v.Verdicts = map[uint64][]compare.Verdict{}
	decide := func(a *compare.Absence, kind compare.Kind) {
		key := a.Series.Labels.Hash()
		v.Verdicts[key] = append(v.Verdicts[key], compare.Verdict{Period: a.Lacking, Kind: kind})
	}
	relabelled := j.search.known()
	var undecided []*compare.Absence
	for i := range result.Absences {
		if a := &result.Absences[i]; relabelled.encloses(a) {
			decide(a, compare.MissingUnderOtherLabels)
		} else if !j.facts.AreRulesUnchanged {
			undecided = append(undecided, a)
		}
	}
	f := &filters{reader: j.reader, facts: j.facts, jobs: j.jobs, interval: site.Interval(), sendsUp: site.SendsUp}
	never, err := f.findNeverStored(ctx, undecided, v.Seen.From)
	if err != nil {
		return compare.Result{}, err
	}
	for _, a := range never {
		decide(a, compare.Absent)
	}
	if len(v.Verdicts) == 0 {
		return result, nil
	}
	return site.Compare(*v), nil
}
