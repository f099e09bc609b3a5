package absence_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

const (
	minute   = 60_000
	interval = 15_000
	began    = 1_800_000_000_000
	end      = 120 // a past lasts so many minutes
)

// minutes returns the periods between each two minutes of a past.
func minutes(edges ...float64) (periods []compare.Period) {
	for pair := range slices.Chunk(edges, 2) {
		periods = append(periods, compare.Period{From: began + int64(pair[0]*minute), To: began + int64(pair[1]*minute)})
	}
	return periods
}

var always = minutes(0, end)

// line is a series, with the periods in which the server has it and in which the storage does.
type line struct {
	series          string // "metric job instance", and pairs of other labels
	scraped, stored []compare.Period
}

func (l line) during(periods []compare.Period, within compare.Period) compare.Series {
	words := strings.Fields(l.series)
	set := labels.FromStrings(append([]string{"__name__", words[0], "job", words[1], "instance", words[2]}, words[3:]...)...)
	s := compare.Series{Own: set, Sent: set, Labels: set}
	for _, p := range periods {
		for t := p.From; t < p.To; t += interval {
			if within.Has(t) {
				s.Samples = append(s.Samples, compare.Sample{T: t, V: float64(t - began + 1)})
			}
		}
	}
	return s
}

// past is an absence.Reader for one server without rules.
type past []line

func (p past) read(within compare.Period, matchers ...*labels.Matcher) (scraped, stored []compare.Series) {
	for _, l := range p {
		scraped = append(scraped, l.during(l.scraped, within))
		stored = append(stored, l.during(l.stored, within))
	}
	isOther := func(s compare.Series) bool { return len(s.Samples) == 0 || !fetch.Matches(s.Labels, matchers) }
	return slices.DeleteFunc(scraped, isOther), slices.DeleteFunc(stored, isOther)
}

func (p past) Query(_ context.Context, q fetch.Query) ([]compare.Series, error) {
	matchers := fetch.MatchersOf(q.Series, true)
	for _, name := range q.Without {
		matchers = append(matchers, fetch.OneOf(name, ""))
	}
	_, stored := p.read(q.Period, matchers...)
	return slices.DeleteFunc(stored, func(s compare.Series) bool { return len(q.Series) == 0 || q.Keep != nil && !q.Keep(s) }), nil
}

func (p past) QueryStored(ctx context.Context, q fetch.Query, list []compare.Series, _ ...string) ([]compare.Series, error) {
	q.Series = compare.LabelsOf(list)
	return p.Query(ctx, q)
}

func (p past) ReadSparse(_ context.Context, list []compare.Series, within compare.Period, _ int) (*compare.View, error) {
	scraped, stored := p.read(within, fetch.MatchersOf(compare.LabelsOf(list), true)...)
	return &compare.View{Period: within, Seen: within, Servers: [][]compare.Series{scraped}, Stored: stored}, nil
}

func (p past) List(_ context.Context, within compare.Period, matchers []*labels.Matcher, visit func(int, *compare.Series)) error {
	scraped, _ := p.read(within, matchers...)
	for i := range scraped {
		visit(0, &scraped[i])
	}
	return nil
}

func (p past) Scan(ctx context.Context, _ int, within compare.Period, matchers []*labels.Matcher, visit func(compare.Series)) error {
	return p.List(ctx, within, matchers, func(_ int, s *compare.Series) { visit(*s) })
}

func (p past) LabelValues(_ context.Context, name string, within compare.Period, matchers ...*labels.Matcher) ([]string, error) {
	scraped, _ := p.read(within, matchers...)
	return fetch.ValuesOf(compare.LabelsOf(scraped))[name], nil
}

// verdict returns what a judge finds with the last line, from minute 55 to minute 65.
func (p past) verdict(t *testing.T, facts absence.Facts, gaps absence.Gaps) string {
	facts.Common = []labels.Labels{labels.EmptyLabels()}
	facts.Oldest = began
	facts.StoredIn = minutes(end-5, end)[0]
	facts.Now = func() time.Time { return time.UnixMilli(always[0].To) }
	judge := absence.NewJudge(p, facts)
	judge.SetGaps(gaps)

	v := expect.Value(p.ReadSparse(t.Context(), nil, minutes(53, 67)[0], 0))
	v.Period = minutes(55, 65)[0]
	ups, stored := p.read(v.Seen, fetch.IsUp)
	site := compare.NewSite(compare.Ups{Period: v.Seen, Servers: [][]compare.Series{ups}, Stored: stored})
	result := expect.Value(judge.Compare(t.Context(), v, func() *compare.Site { return site }))
	result = expect.Value(judge.Decide(t.Context(), v, site, result))

	judged := p[len(p)-1].during(nil, v.Seen).Labels
	var kinds []string
	for _, f := range result.Findings {
		if labels.Equal(f.Series.Labels, judged) {
			kinds = append(kinds, string(f.Kind))
		}
	}
	isFilled := slices.ContainsFunc(result.Fills, func(f compare.Fill) bool { return labels.Equal(f.Series.Labels, judged) })
	expect.Equal(t, "whether it is filled", isFilled, slices.Contains(kinds, string(compare.Missing)))
	return strings.Join(slices.Compact(kinds), " ")
}
