package holes

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
)

// Arrival says how much of a good scrape has come. A server spreads the series of a scrape over its shards, and each
// shard may be late or lost. A part of a scrape is never stored: its sums and histograms would be false.
type Arrival struct {
	HasUp   bool
	HasSize bool
	Size    int32 // the value of scrape_samples_post_metric_relabeling
	Samples int32 // without `up`, reports and stale markers
}

// IsWhole says whether all shards have sent their part of the scrape.
//
// The scrape's size proves that. But write_relabel_configs may drop the size or some series, and samples with the
// exporter's timestamps do not have the time of their scrape. So where the size proves nothing, lacksSeries compares the
// scrape with the others of its target.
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

// Hash stands for the address where its texts would take too much memory.
func (a Address) Hash() uint64 { return xxh3.HashStringSeed(a.Instance, xxh3.HashString(a.Job)) }

// IsOfTarget says whether a series with this address may have been scraped. A server gives both labels to each scraped
// series, and a recording rule usually aggregates the instance away.
func (a Address) IsOfTarget() bool { return a.Job != "" && a.Instance != "" }

// IsLocal says whether the instance is the server's own machine. Two servers then scrape different things under one name.
func (a Address) IsLocal() bool {
	return slices.ContainsFunc([]string{"localhost:", "127.0.0.1:", "[::1]:"}, func(host string) bool {
		return strings.HasPrefix(a.Instance, host)
	})
}

// HaveSameMetrics says whether two targets with the same instance are one target under two sets of labels, as after a
// change of relabelling that has reached only one server. They are if they have half of their metric names in common.
func HaveSameMetrics(common, all int) bool { return 2*common >= all }
