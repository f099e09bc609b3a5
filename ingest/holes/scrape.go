package holes

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// Arrival records how much of a successful scrape has arrived. A server spreads the series of a scrape over its shards,
// and any shard may be late or lost. A partial scrape is never stored, because its sums and histograms would be wrong.
type Arrival struct {
	HasUp   bool
	HasSize bool
	Size    int32 // the value of scrape_samples_post_metric_relabeling
	Samples int32 // without `up`, reports and stale markers
}

// IsWhole reports whether all shards have sent their part of the scrape.
//
// Usually the scrape's reported size shows that. But write_relabel_configs may drop the size or some series, and
// samples with the exporter's timestamps do not have the time of their scrape. If the size is inconclusive, IsWhole
// calls lacksSeries, which compares the scrape with the target's other scrapes.
func (a Arrival) IsWhole(lacksSeries func() bool) bool {
	if !a.HasUp {
		return false
	}
	if a.HasSize && a.Samples >= a.Size {
		return true
	}
	return !lacksSeries()
}

// Address is the `job` and `instance` of a series. Two servers are replicas only if they scrape the same address. The
// instance alone proves nothing: one server may scrape a host's node exporter while an unrelated one probes that host.
type Address struct{ Job, Instance string }

// Hash returns a hash of the address, for use where the strings would take too much memory.
func (a Address) Hash() uint64 { return xxh3.HashStringSeed(a.Instance, xxh3.HashString(a.Job)) }

// IsOfTarget reports whether a series with this address may have been scraped. A server gives both labels to each
// scraped series, and a recording rule usually aggregates the instance away.
func (a Address) IsOfTarget() bool { return a.Job != "" && a.Instance != "" }

// IsLocal reports whether the instance is the server's own machine. Two servers then scrape different targets under the
// same address.
func (a Address) IsLocal() bool {
	return slices.ContainsFunc([]string{"localhost:", "127.0.0.1:", "[::1]:"}, func(host string) bool {
		return strings.HasPrefix(a.Instance, host)
	})
}

// HaveSameMetrics reports whether two targets with the same instance are really one target with two label sets, as
// after a relabelling change that has reached only one server. At least half of all their metric names must be common
// to both.
func HaveSameMetrics(common, all int) bool { return 2*common >= all }
