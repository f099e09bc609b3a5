package verify

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/replicas"
)

// seriesOf returns one that is scraped between two minutes.
func seriesOf(job, instance string, from, to int64) *compare.Series {
	s := &compare.Series{Own: labels.FromStrings("__name__", "load", "job", job, "instance", instance)}
	for t := from * minute; t < to*minute; t += 15 * second {
		s.Samples = append(s.Samples, compare.Sample{T: t, V: 1})
	}
	return s
}

func TestWhichSeriesStandForAMetric(t *testing.T) {
	for _, c := range []struct {
		name      string
		lives     [][2]int64
		want      string
		isCovered bool
	}{
		{"a steady one", [][2]int64{{0, 60}, {0, 60}}, "0", true},
		{"pods in turn", [][2]int64{{0, 30}, {10, 20}, {30, 60}}, "02", true},
		{"a time without any", [][2]int64{{0, 20}, {40, 60}}, "01", false},
	} {
		cover := &cover{isChosen: map[uint64]bool{}, uncovered: map[string][]compare.Period{"load": {{To: hour}}}}
		for i, life := range c.lives {
			cover.offer(seriesOf("app", fmt.Sprint(i), life[0], life[1]))
		}
		got := ""
		for _, s := range cover.chosen {
			got += s.Instance()
		}
		expect.Equal(t, c.name, got, c.want)
		expect.Equal(t, c.name+": covered", len(cover.uncovered) == 0, c.isCovered)
	}
}

func TestWhichRunChecksEverySeries(t *testing.T) {
	for _, c := range []struct {
		series        int
		hours, oldest int64
		want          bool
	}{{300, 24, 0, true}, {300, 240, 0, true}, {8000, 24, 0, false}, {8000, 1, 0, true}, {8000, 24, 23, true}, {9000, 1, 0, false}} {
		w := &window{group: &replicas.Group{Oldest: c.oldest * hour}, size: &sliceSize{weight: sliceWeight}}
		w.sample.sizes = map[string]jobSize{"app": {targets: c.series / 100, perTarget: 99}}
		expect.Equal(t, fmt.Sprint(c), w.isSmall(compare.Period{To: c.hours * hour}), c.want)
	}
}

func TestWhichInstanceIsCheckedBehindAFilter(t *testing.T) {
	w := &window{sample: sample{sizes: map[string]jobSize{"app": {perTarget: 100}, "huge": {perTarget: behindFilterMax}}}}
	for _, c := range []struct {
		kind compare.Kind
		job  string
		want bool
	}{{compare.Absent, "app", true}, {compare.LeftOut, "app", true}, {compare.Missing, "app", false}, {compare.Absent, "huge", false}} {
		result := compare.Result{Findings: []compare.Finding{{Kind: c.kind, Series: seriesOf(c.job, "a", 0, 1)}}}
		expect.Equal(t, fmt.Sprint(c), w.instancesBehindFilter(result)["a"], c.want)
	}
}

func TestHowManyInstancesMakeTheNextSlice(t *testing.T) {
	for name, c := range map[string]struct{ instances, weight, want int }{
		"half full": {10, 500, 20}, "nearly empty": {10, 1, 40}, "too full": {10, 2500, 4},
		"one is too much": {1, 2500, 1}, "very many": {100, 1, sliceInstancesMax},
	} {
		size := sliceSize{weight: 1000}
		size.learn(c.instances, c.weight)
		expect.Equal(t, name, size.get(), c.want)
	}
}
