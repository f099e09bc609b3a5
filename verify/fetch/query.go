package fetch

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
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

// alternativesBytesMax bounds the lists of values in one selector. VictoriaMetrics accepts a query of 16 KiB, and
// quoting doubles each backslash.
const alternativesBytesMax = 10 << 10

// mainLabels are enough to distinguish the series of most queries from all others.
var mainLabels = []string{model.MetricNameLabel, model.JobLabel, model.InstanceLabel}

// MatchersOf returns matchers that select the series in list, and few others. They match the labels that the series
// have in common, and list their metric names, jobs and instances. With isNarrow, they list the values of all labels.
func MatchersOf(list []labels.Labels, isNarrow bool) (matchers []*labels.Matcher) {
	values := ValuesOf(list)
	var listed []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch {
		case !model.LegacyValidation.IsValidLabelName(name): // not every storage can parse it
		case len(values[name]) == 1 && len(values[name][0]) > 1<<10: // the response is filtered anyway
		case len(values[name]) == 1:
			matchers = append(matchers, OneOf(name, values[name]...))
		case isNarrow || slices.Contains(mainLabels, name):
			listed = append(listed, name)
		}
	}
	slices.SortStableFunc(listed, func(a, b string) int { return len(values[a]) - len(values[b]) })
	room := alternativesBytesMax
	for i, name := range listed {
		pattern := patternOf(values[name], room/(len(listed)-i))
		room -= len(pattern)
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchRegexp, name, pattern))
	}
	return matchers
}

// ValuesOf returns the sorted values of each label, including "" if a series lacks the label.
func ValuesOf(list []labels.Labels) map[string][]string {
	values := map[string][]string{}
	for _, set := range list {
		set.Range(func(l labels.Label) { values[l.Name] = append(values[l.Name], l.Value) })
	}
	for name, all := range values {
		if len(all) < len(list) {
			all = append(all, "")
		}
		slices.Sort(all)
		values[name] = slices.Compact(all)
	}
	return values
}

// patternOf returns a regular expression that matches the sorted values. If it would exceed bytesMax, it matches their
// prefixes instead.
func patternOf(values []string, bytesMax int) string {
	pattern := anyOf(values)
	const prefixMax = 48
	for length := prefixMax; len(pattern) > bytesMax && length >= 0; length-- {
		var parts []string
		for _, value := range values {
			if len(value) <= length {
				parts = append(parts, anyOf([]string{value}))
			} else {
				parts = append(parts, regexp.QuoteMeta(strings.ToValidUTF8(value[:length], ""))+".+")
			}
		}
		pattern = "(?s:" + strings.Join(slices.Compact(parts), "|") + ")"
	}
	return pattern
}

// OneOf returns a matcher for exactly these values of a label.
func OneOf(name string, values ...string) *labels.Matcher {
	if len(values) == 1 {
		return labels.MustNewMatcher(labels.MatchEqual, name, values[0])
	}
	return labels.MustNewMatcher(labels.MatchRegexp, name, anyOf(values))
}

// Matches reports whether a series satisfies all matchers.
func Matches(set labels.Labels, matchers []*labels.Matcher) bool {
	return !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches(set.Get(m.Name)) })
}

// IsUp matches the series `up`.
var IsUp = OneOf(model.MetricNameLabel, "up")

// HasName matches every series.
var HasName = labels.MustNewMatcher(labels.MatchNotEqual, model.MetricNameLabel, "")

// SelectorOf formats matchers as a PromQL selector. PromQL requires a matcher that does not match the empty string, so
// it adds one if needed.
func SelectorOf(matchers []*labels.Matcher) string {
	var parts []string
	for _, m := range matchers {
		parts = append(parts, strings.ReplaceAll(m.String(), "\ufffd", `\ufffd`)) // PromQL accepts it only as an escape
	}
	if Matches(labels.EmptyLabels(), matchers) {
		parts = append(parts, HasName.String())
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// anyOf returns a regular expression that matches exactly these values.
func anyOf(values []string) string {
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = regexp.QuoteMeta(string([]rune(value))) // a pattern must be valid UTF-8
	}
	return strings.Join(quoted, "|")
}
