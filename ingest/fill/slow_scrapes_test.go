package fill_test

import (
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// With a scrape_timeout of 30 s, the standby's fast targets are far ahead of a slow scrape that is still running.
func TestPauseAllowsForTheDurationOfTheTargetsScrapes(t *testing.T) {
	p := newHealthyPair(t)
	p.Hold(shard(t, "scrape_duration_seconds", 25, 10*interval+offsetOfB), "b", &standby.Item{}, 0)
	awaited := p.awaitedBeforeRound(12)
	awaitedWhenAhead := func(ms int64) fill.Awaited {
		at := 12*interval + ms
		req := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
			Labels: []prompb.Label{{Name: "__name__", Value: "other"}}, Samples: []prompb.Sample{{Timestamp: at}},
		}}}
		p.Hold(bodyOf(t, &req, at), "b", &standby.Item{}, 0)
		return p.StillAwaited(awaited)
	}
	expect.Equal(t, "awaited scrapes after 25 s", len(awaitedWhenAhead(25_000)), 1)
	expect.Equal(t, "awaited scrapes after 40 s", len(awaitedWhenAhead(40_000)), 0)
}
