package fetch

import (
	"fmt"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
)

// Form selects what a query returns. All forms except Raw return one sample per series, at the end of the period.
type Form int

// The forms of a query.
const (
	Raw     Form = iota // the samples of the period
	Last                // the last value of each series that has a sample in the period
	Metrics             // one series, with only a name, for each metric that has a sample in the period
	Instant             // the series that a dashboard shows at the end of the period: those that no stale marker has ended
)

// resultType returns the resultType with which the Prometheus API answers a query of this form.
func (f Form) resultType() string {
	if f == Raw {
		return "matrix"
	}
	return "vector"
}

// Query says which samples to read from a storage.
type Query struct {
	Form   Form
	Period compare.Period
	// Series are the label sets to look for. They are selected with MatchersOf, so the response may
	// contain other series too.
	Series   []labels.Labels
	IsNarrow bool
	// Without names labels that the series must not have.
	Without []string
	// Name returns the labels under which to keep a series of the response, or false to skip it. It may be nil.
	Name func(labels.Labels) (labels.Labels, bool)
	// Keep is called for each series with its samples, and returns false to omit it from the result. It may be nil.
	Keep func(compare.Series) bool
}

// expression returns the PromQL of the query, to be evaluated at the end of its period. only holds additional matchers.
func (q *Query) expression(only []*labels.Matcher) string {
	matchers := MatchersOf(q.Series, q.IsNarrow)
	if len(only) > 0 && Matches(labels.EmptyLabels(), matchers) { // Thanos refuses a selector that has only its tenant
		matchers = append(matchers, HasName)
	}
	matchers = append(matchers, only...)
	for _, name := range q.Without {
		matchers = append(matchers, OneOf(name, ""))
	}
	selector, length := SelectorOf(matchers), q.Period.Length()
	switch q.Form {
	case Last: // unlike count_over_time, this function keeps the name of the metric
		return fmt.Sprintf("last_over_time(%s[%dms])", selector, length)
	case Metrics:
		return fmt.Sprintf("count by (__name__) (last_over_time(%s[%dms]))", selector, length)
	case Instant:
		return selector
	default: // storages differ in whether a range has its left edge, so it begins a little earlier
		return fmt.Sprintf("%s[%ds]", selector, length/1000+2)
	}
}
