package replicas

import (
	"maps"
	"slices"
	"sync"

	"github.com/highlander-io/highlander/verify/compare"
)

// convertedMax bounds the number of metrics that a report names.
const convertedMax = 1000

// convertedMetrics collects the native histograms that a server sends as classic ones, with convert_nhcb_to_classic.
// They are stored as series that no server has, so they are neither checked nor refilled.
type convertedMetrics struct {
	mu    sync.Mutex
	names map[string]bool
}

// add records the metric of a native histogram that a read has skipped because the server sends it as a classic
// histogram. It keeps at most convertedMax names.
func (c *convertedMetrics) add(series *compare.Series) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names == nil {
		c.names = map[string]bool{}
	}
	if len(c.names) < convertedMax {
		c.names[series.Metric()] = true
	}
}

// list returns the names of the native histograms that the server sends as classic ones, in no order.
func (c *convertedMetrics) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.names))
}

// ConvertedHistograms returns the sorted names of the metrics that reads have skipped because a server converts them.
// With convert_nhcb_to_classic, the storage has classic series that no server has, so they cannot be compared.
func (g *Group) ConvertedHistograms() (names []string) {
	for _, s := range g.Servers {
		names = append(names, s.converted.list()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
