package replicas

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// Times are in milliseconds.
const (
	minute = 60_000
	hour   = 60 * minute
)

// Group holds servers that are, or are assumed to be, replicas of each other. Other packages must not
// modify its fields.
type Group struct {
	route
	Servers []*Server
	Storage *fetch.Storage
	// IsPartlyRead is set if a server that is down or was omitted may belong to the group.
	IsPartlyRead bool

	options *Options
	replica []string // the names of the replica labels

	// Locate sets these.
	LocatedAt     int64
	added         addedLabels
	IsInStorage   bool           // the storage has shown one of its series
	StoredIn      compare.Period // when it is stored: a few minutes, as recent as possible
	KeepsReplicas bool           // it stores each server, and deduplicates in queries
	DedupInterval int64
	Oldest        int64    // no server has an older sample
	Differing     []string // the external labels that tell the servers' series apart in the storage

	// MeasureDelays sets these.
	delays map[compare.JobMetric]compare.Delay
	Delay  int64 // the longest one

	// FindMerged adds to these.
	merged        map[uint64]bool // by the hash of Series.Sent
	mergingLabels map[string]bool
}

// Locate finds out how the group appears in the storage, and must be called before any read. It returns the group, or
// several groups that replace it if the servers turn out to belong to different sites. It sets how far back the servers
// have samples, when they have last scraped, which labels the storage adds, its deduplication interval, and the
// external labels in which the servers differ.
func (g *Group) Locate(ctx context.Context, p compare.Period) ([]*Group, error) {
	g.LocatedAt = g.options.Now().UnixMilli()
	if err := g.findOldest(ctx); err != nil {
		return nil, err
	}
	for _, s := range g.Servers {
		if err := s.findLastScrapes(ctx); err != nil {
			return nil, err
		}
	}
	if err := g.findInStorage(ctx, p); err != nil {
		return nil, err
	}
	g.DedupInterval = g.Storage.DedupInterval(ctx)
	g.Differing = g.differingLabels()
	return g.splitSites(ctx, p)
}

// AddedLabels returns the names of the labels that the storage adds.
func (g *Group) AddedLabels() []string { return slices.Sorted(maps.Keys(g.added)) }

// CommonLabels returns, for each server, the labels that are added to all its series on the way to the storage.
func (g *Group) CommonLabels() (common []labels.Labels) {
	for _, s := range g.Servers {
		common = append(common, s.commonLabels())
	}
	return common
}

// findOldest sets g.Oldest to a time before which no server has samples, which bounds all searches into the past. It
// steps back by doubling distances, so it finds the servers' retention only to within a factor of two.
func (g *Group) findOldest(ctx context.Context) error {
	for _, step := range compare.StepsAway(g.options.Now().UnixMilli()-hour, 0) {
		g.Oldest = step.From
		jobs, err := g.LabelValues(ctx, model.JobLabel, compare.Period{To: g.Oldest})
		if err != nil || len(jobs) == 0 {
			return err
		}
	}
	return nil
}

// differingLabels returns the external labels that tell the servers' series apart in the storage. The replica labels
// are not among them, because they are removed on the way.
func (g *Group) differingLabels() []string {
	names := map[string]bool{}
	for _, a := range g.Servers {
		for name := range a.Config.Global.ExternalLabels {
			for _, b := range g.Servers {
				if a.commonLabels().Get(name) != b.commonLabels().Get(name) {
					names[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}
