package switchover

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
)

// A comparison reports each sample that a server has scraped and the storage lacks. At a switchover, samples within the guard may
// be missing.
func TestComparisonFindsMissingSamples(t *testing.T) {
	const name = "counter"
	server := func(number int, times ...int64) database {
		w := database{server: string(rune('a' + number - 1)), series: map[string]series{}}
		for _, at := range times {
			w.add(history.Sample{Series: name, Time: at, Value: float64(16*at) + float64(number)})
		}
		return w
	}
	a, b := server(1, 1000, 2000, 3000, 4000, 5000, 6000), server(2, 1300, 2300, 3300, 4300, 9300, 10300)
	tests := []struct {
		name   string
		by     string // the server of each sample, by its letter
		times  []int64
		gaps   []int64
		wrong  string
		pauses int
	}{
		{name: "nothing but the guard is missing", by: "aaab", times: []int64{1000, 2000, 3000, 4300}, gaps: []int64{1300}},
		{name: "there and back", by: "abba", times: []int64{2000, 3300, 4300, 5000}, gaps: []int64{1300, 700}},
		{name: "within an epoch", by: "aab", times: []int64{1000, 3000, 4300}, gaps: []int64{1300}, wrong: "a has scraped it at 2000"},
		{name: "at a switchover", by: "aab", times: []int64{1000, 2000, 4300}, gaps: []int64{2300}, wrong: "b has scraped it at 3300"},
		{name: "invented", by: "aaaa", times: []int64{1000, 2000, 2500, 3000}, wrong: "invented"},
		{name: "the server stood still", by: "bbb", times: []int64{3300, 4300, 9300}, pauses: 1},
		{name: "the next one stood still", by: "aab", times: []int64{5000, 6000, 9300}, gaps: []int64{3300}, pauses: 1},
		{name: "the next one was not there yet", by: "ab", times: []int64{-2000, 1300}, gaps: []int64{3300}, wrong: "b has nothing"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			first := server(1, append([]int64{-2000}, a.series[name].times...)...)
			var received []history.Sample
			for i, at := range tt.times {
				received = append(received, history.Sample{Series: name, Time: at, Value: float64(16*at) + float64(tt.by[i]-'a'+1)})
			}
			if tt.name != "the next one was not there yet" {
				first = a
			}
			v := (comparison{}).of(received, []database{first, b})
			if wrong := strings.Join(v.wrong, "\n"); (wrong != "") != (tt.wrong != "") || !strings.Contains(wrong, tt.wrong) {
				t.Errorf("wrong: %q, want %q", wrong, tt.wrong)
			}
			if !slices.Equal(v.gaps, tt.gaps) || len(v.pauses) != tt.pauses {
				t.Errorf("gaps %v, pauses %q; want %v and %d", v.gaps, v.pauses, tt.gaps, tt.pauses)
			}
		})
	}
	t.Run("a series ends early", func(t *testing.T) {
		received := []history.Sample{{Series: name, Time: 4000, Value: 64001}, {Series: "other", Time: 6000}}
		other := database{server: "c", series: map[string]series{"other": {[]int64{6000}, map[int64]float64{6000: 0}}}}
		if v := (comparison{}).of(received, []database{a, other}); len(v.wrong) != 1 || !strings.Contains(v.wrong[0], "2 scrapes of a before others") {
			t.Errorf("wrong: %q", v.wrong)
		}
	})
	t.Run("within the guard", func(t *testing.T) {
		received := []history.Sample{{Series: name, Time: 2000, Value: 32001}, {Series: name, Time: 2300, Value: 36802}}
		if v := (comparison{}).of(received, []database{a, b}); len(v.wrong) != 1 || !strings.Contains(v.wrong[0], "within the guard") {
			t.Errorf("wrong: %q", v.wrong)
		}
	})
	t.Run("a line of a dump", func(t *testing.T) {
		s, err := parseDumpLine(`{__name__="clock_total", instance="127.0.0.1:1", job="clock", series="7"} 16001 1795287813224` + "\n")
		want := history.Sample{Series: `__name__="clock_total",cluster="prod",instance="127.0.0.1:1",job="clock",series="7"`, Time: 1795287813224, Value: 16001}
		if err != nil || s != want {
			t.Errorf("%+v, %v; want %+v", s, err, want)
		}
	})
}

// scrapesOf returns a server with a counter, `up` and a duration in each scrape.
func scrapesOf(number int, seconds float64, times ...int64) database {
	w := database{server: fmt.Sprint(number), series: map[string]series{}}
	for _, at := range times {
		w.add(history.Sample{Series: "counter", Time: at, Value: float64(16*at) + float64(number)})
		w.add(history.Sample{Series: `__name__="up"`, Time: at, Value: 1})
		w.add(history.Sample{Series: `__name__="scrape_duration_seconds"`, Time: at, Value: seconds})
	}
	return w
}

func switchedAt(a, b database, last, first int64) []history.Sample {
	return slices.Concat(
		slices.DeleteFunc(a.samples(), func(s history.Sample) bool { return s.Time > last }),
		slices.DeleteFunc(b.samples(), func(s history.Sample) bool { return s.Time < first }))
}

func TestOnlyASlowScrapeStandsForTheNextServersFirst(t *testing.T) {
	for seconds, isWrong := range map[float64]bool{0.85: false, 0.55: true} {
		a, b := scrapesOf(1, seconds, 1000), scrapesOf(2, 0.01, 2100, 3100)
		c := comparison{slack: interval / 2}.of(switchedAt(a, b, 1000, 3100), []database{a, b})
		expect.Equal(t, fmt.Sprint("a scrape is missing after one of ", seconds), len(c.wrong) > 0, isWrong)
	}
}

// b takes over at 2000, where a has the same `up`. Its next scrape is 4 ms late.
func TestScrapesInTheSameMillisecondDoNotMoveTheGap(t *testing.T) {
	a, b := scrapesOf(1, 0.01, 1000, 2000, 3000), scrapesOf(2, 0.02, 1000, 2000, 3004)
	c := comparison{}.of(switchedAt(a, b, 1000, 2000), []database{a, b})
	expect.Equal(t, "gaps and errors", fmt.Sprint(c.gaps, c.wrong), "[1000] []")
}

func TestOnlyAFailedScrapeMayFollowAFillWithinTheGuard(t *testing.T) {
	for _, tt := range []struct {
		value   float64
		slack   time.Duration
		isWrong bool
	}{{math.NaN(), interval / 2, false}, {2, interval / 2, true}, {math.NaN(), 0, true}} {
		received := []history.Sample{{Series: "counter", Time: 1000, Value: 1}, {Series: "counter", Time: 1300, Value: tt.value}}
		a, b := database{server: "a", series: map[string]series{}}, database{server: "b", series: map[string]series{}}
		a.add(received[0])
		b.add(received[1])
		c := comparison{slack: tt.slack}.of(received, []database{a, b})
		expect.Equal(t, fmt.Sprint("errors for ", tt, ": ", c.wrong), len(c.wrong) > 0, tt.isWrong)
	}
}
