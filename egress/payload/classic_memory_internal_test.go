//go:build !race

// The race detector adds allocations, and makes a sync.Pool drop items at random.

package payload

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestClassicSeriesAreNeverInMemoryUncompressed(t *testing.T) {
	var list []prompb.TimeSeries
	for i := range 8 {
		name := labels.FromStrings("__name__", fmt.Sprint("h", i), "long", strings.Repeat("x", 7000))
		list = append(list, histogramSeries(name, customBuckets(1, 1000)))
	}
	raw := marshal(list...)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p, _ := classicPiece(raw)
	body, _, err := (&Request{Protocol: wire.V1, Pieces: []Piece{p}}).Sent(Receipt{})
	runtime.ReadMemStats(&after)
	expect.NoError(t, err)
	if got, size := after.TotalAlloc-before.TotalAlloc, expect.Value(wire.DecodedLen(body)); got > uint64(size/4) {
		t.Errorf("%d bytes were allocated for %d bytes of classic series", got, size)
	}
}
