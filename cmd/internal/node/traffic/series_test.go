package traffic_test

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm/wire"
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

func TestTooManySeriesGiveALowerBound(t *testing.T) {
	n := newNode()
	for job := range 80 {
		n.apply(n.batch("prod", fmt.Sprint(job), "m", 5000, wire.V1))
	}
	top := n.Top(nil, 10)
	if !top.SeriesAtLeast || top.Total.Series < 300_000 || top.Total.Series >= 400_000 {
		t.Errorf("of 400,000 series, top counts %s", top.SeriesText(top.Total))
	}
}
