package holes_test

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDistancesBetweenScrapes(t *testing.T) {
	for _, tt := range []struct {
		distance            int64
		isSameRound, isHole bool
	}{
		{-1, true, false}, {7_499, true, false}, {7_500, false, false}, {22_500, false, false}, {22_501, false, true},
	} {
		expect.Equal(t, fmt.Sprint("the same round at ", tt.distance), holes.IsSameRound(tt.distance, 15_000), tt.isSameRound)
		expect.Equal(t, fmt.Sprint("a hole at ", tt.distance), holes.IsHole(tt.distance, 15_000), tt.isHole)
	}
}

func TestFallsWithinOneServer(t *testing.T) {
	for _, tt := range []struct {
		from, to         float64
		isReset, isGauge bool
	}{
		{100, 100, false, false}, {100, 50, false, true}, {100, 49, true, false}, {100, 0, true, false},
		{5, -1, false, true}, {-10, -12, false, true}, {-10, -8, false, false},
	} {
		expect.Equal(t, fmt.Sprint("a reset: ", tt), holes.LooksLikeReset(tt.from, tt.to), tt.isReset)
		expect.Equal(t, fmt.Sprint("a gauge: ", tt), holes.ShowsGauge(tt.from, tt.to), tt.isGauge)
	}
}

func TestNothingLiesWithinAReset(t *testing.T) {
	const total = "requests_total:1m_by_job_total"
	for _, tt := range []struct {
		name                 string
		before, value, after float64
		want                 bool
	}{
		{total, 100, 150, 200, true},
		{total, 100, 90, 80, true},
		{total, 100, 100, 5, true},
		{total, 1, 0, 0, true},
		{total, 100, 90, 5, false},
		{total + "_prometheus", 100, 90, 5, false},
		{"requests_total", 100, 90, 5, false},
		{"job:requests_total:rate5m", 100, 90, 5, true},
		{"container_memory_rss", 100, 90, 5, true},
	} {
		traits := holes.Metric{Name: tt.name}.Traits()
		expect.Equal(t, fmt.Sprint(tt), holes.IsPlausible(traits, tt.value, tt.before, tt.after), tt.want)
	}
}

func TestWhatIsClosed(t *testing.T) {
	periods := func(edges ...int64) (list []fsm.Period) {
		for i := 0; i < len(edges); i += 2 {
			list = append(list, fsm.Period{From: edges[i], To: edges[i+1]})
		}
		return list
	}
	for name, tt := range map[string]struct{ scraped, lacking, want []fsm.Period }{
		"nothing to compare":        {},
		"single moments":            {scraped: periods(10, 10, 90, 90)},
		"nothing is lacking":        {periods(50, 90, 10, 60), nil, periods(10, 90)},
		"a target lacks everything": {periods(10, 90), periods(0, 100), nil},
		"targets lack parts":        {periods(10, 90), periods(80, 95, 30, 40, 35, 50), periods(10, 30, 50, 80)},
	} {
		expect.Equal(t, name, fmt.Sprint(holes.Closed(tt.scraped, tt.lacking)), fmt.Sprint(tt.want))
	}
}
