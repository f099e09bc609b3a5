package main

import (
	"testing"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/test/expect"
)

func TestCheckedSinkCountsEachKindOfFault(t *testing.T) {
	const n = seriesPerRequest
	site := newCheckedSite(n)
	site.start = time.Now()
	var scrapes [][]byte
	for _, body := range site.requests(1, 0, func(scrape int) bool { return scrape < 3 }) {
		scrapes = append(scrapes, body)
	}
	up, start := site.series[0].labels, site.start.UnixMilli()
	wrong := appendSeries(appendSeries(appendSeries(nil, up, 0, start), up, 1, start+1), up[:2+up[1]], 1, start)
	k := newCheckedSink(site)
	for _, body := range [][]byte{scrapes[0], scrapes[2], scrapes[1], scrapes[1], snappy.Encode(nil, wrong)} {
		expect.NoError(t, k.store(body, "snappy"))
	}
	expect.Equal(t, "counts", k.counted(), checkedCounts{samples: 3 * n, repeated: n, late: n, wrong: 3})
}
