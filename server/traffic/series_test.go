package traffic_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func (n *node) scrapeWithChurn(rounds int) {
	for round := range rounds {
		n.now = n.now.Add(15 * time.Second)
		n.apply(n.batch("prod", "node", "steady", 600, wire.V1))
		n.apply(n.batch("prod", fmt.Sprint("pod", round), "churning", 400, wire.V2))
	}
}

func seriesOf(top *api.Top, l *api.TopLine) string {
	return fmt.Sprintf("%s %s, new %s", l.Name, top.SeriesText(l.Traffic), top.NewSeriesText(l.Traffic))
}

func TestTopFindsAChurningMetricByItsSeries(t *testing.T) {
	n := newNode()
	n.scrapeWithChurn(12)
	top := n.Top(url.Values{"sort": {api.SortBySeries}}, 10)
	expect.Equal(t, "first metric", seriesOf(&top, &top.Metrics[0]), "churning 1,600, new 1,600")
	expect.Equal(t, "second metric", seriesOf(&top, &top.Metrics[1]), "steady 600, new 0")
	expect.Equal(t, "group", seriesOf(&top, &top.Groups[0]), "prod 2,200, new 1,600")
	expect.Equal(t, "label", *n.Top(url.Values{"metric": {"churning"}}, 10).Label, api.TopLabel{Name: "i", Values: 400})
}

func TestYoungLogDoesNotSayWhichSeriesAreNew(t *testing.T) {
	n := newNode()
	n.scrapeWithChurn(3)
	top := n.Top(nil, 10)
	expect.Equal(t, "group", seriesOf(&top, &top.Groups[0]), "prod 1,800, new unknown")
}

func TestManySeriesAreCountedExactly(t *testing.T) {
	expect.Slow(t)
	n := newNode()
	for job := range 80 {
		n.apply(n.batch("prod", fmt.Sprint(job), "m", 5000, wire.V1))
	}
	top := n.Top(nil, 10)
	expect.Equal(t, "series", top.SeriesText(top.Total), "400,000")
}

func TestTooManySeriesAreCountedFromASample(t *testing.T) {
	n := newNode()
	n.ExactSeriesMax = 20_000
	for round := range 3 {
		n.now = n.now.Add(time.Minute)
		n.apply(n.batch("prod", "node", "steady", 20_000, wire.V1))
		n.apply(n.batch("prod", fmt.Sprint("pod", round), "churning", 15_000, wire.V1))
	}
	top := n.Top(url.Values{"sort": {api.SortBySeries}}, 10)
	for i, want := range []struct{ series, newSeries float64 }{{20_000, 0}, {15_000, 15_000}} {
		l := &top.Metrics[i]
		if math.Abs(float64(l.Series)-want.series) > want.series/20 || math.Abs(float64(*l.NewSeries)-want.newSeries) > want.newSeries/20 {
			t.Errorf("%s; want %v within 5 %%", seriesOf(&top, l), want)
		}
	}
	expect.Equal(t, "the count says about", strings.HasPrefix(top.SeriesText(top.Total), "about "), true)
}

func TestOpenPageReadsASlowLogRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.scrapeWithChurn(12)
		n.delay = 300 * time.Millisecond
		began := time.Now()
		expect.Equal(t, "the first page has only the progress", n.TopForPage(t.Context(), 10).Progress != nil, true)
		n.Top(nil, 10)
		for range 400 {
			time.Sleep(5 * time.Second)
			expect.Equal(t, "series on the page", n.TopForPage(t.Context(), 10).Total.Series, 2200)
		}
		n.Top(nil, 10)
		if share := float64(n.reads) * n.delay.Seconds() / time.Since(began).Seconds(); share < 0.02 || share > 0.05 {
			t.Errorf("the log is read for %.1f %% of the time, want 2 to 5", 100*share)
		}
		n.now = n.now.Add(40 * time.Second)
		summary := new(n.TopForPage(t.Context(), 10)).Summary()
		expect.Equal(t, summary, strings.HasSuffix(summary, "Counted 40s ago."), true)
	})
}

func TestCommandGetsTheProgressAndThenFreshCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.scrapeWithChurn(12)
		n.delay = 300 * time.Millisecond
		n.Top(nil, 10)
		time.Sleep(11 * time.Second)
		n.apply(n.batch("prod", "node", "added", 100, wire.V1))
		reached := 0.0
		for range 30 {
			var top api.Top
			w := httptest.NewRecorder()
			n.ServeTop(w, httptest.NewRequest(http.MethodGet, "/?progress=1", nil))
			expect.NoError(t, json.Unmarshal(w.Body.Bytes(), &top))
			if top.Progress == nil {
				expect.Equal(t, "series", top.Total.Series, 2300)
				expect.Equal(t, "the last progress is above a half", reached > 0.5, true)
				return
			}
			reached = *top.Progress
		}
		t.Error("no result after 30 requests")
	})
}
