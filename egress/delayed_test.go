package egress_test

import (
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// An exporter's timestamps are 90 s old, so its values are out of order for that long after a stale marker. There are
// far too many of them for a search by series.
func TestRefusedDelayedSeriesCostNoCurrentSample(t *testing.T) {
	run(t, "without a window", func(t *testing.T) {
		const scrapes, everyNth = 12, 100
		c, s := newRig(t, likePrometheus)
		c.lead(c.egress(withDefaults()))
		series := names("m", 2000)
		c.batch("", time.Now().UnixMilli(), series...)
		for range scrapes {
			time.Sleep(5 * time.Second)
			var request prompb.WriteRequest
			for i, name := range series {
				at := time.Now()
				if i%everyNth != 0 {
					at = at.Add(-90 * time.Second)
				}
				request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
					Labels:  []prompb.Label{{Name: "__name__", Value: name}},
					Samples: []prompb.Sample{{Timestamp: at.UnixMilli(), Value: 1}},
				})
			}
			c.write("", &request)
		}
		c.drained(t, "lts")
		t.Logf("%d requests", s.requests())
		expect.Equal(t, "stored samples with their scrape's time", s.count()-len(series), scrapes*len(series)/everyNth)
	})
}
