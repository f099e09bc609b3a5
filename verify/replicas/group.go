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
	var err error
	if g.DedupInterval, err = g.Storage.DedupInterval(ctx); err != nil {
		return nil, err
	}
	g.Differing = g.differingLabels()
	return g.splitSites(ctx, p)
}

// ServerNames returns the URLs of the servers, without secrets.
func (g *Group) ServerNames() (names []string) {
	for _, s := range g.Servers {
		names = append(names, s.Name())
	}
	return names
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

// NewestStored returns the time of the group's newest scrape in p that the storage shows, or 0. It judges by a few
// series, preferably `up`, and also returns the latest samples that the servers have of these series.
func (g *Group) NewestStored(ctx context.Context, p compare.Period) (newest int64, scraped []compare.Series, err error) {
	for _, step := range compare.StepsAway(p.To, p.From) {
		for _, s := range g.Servers {
			some, err := s.someSeries(ctx, compare.Period{From: step.To - probeLength, To: step.To})
			if err != nil {
				return 0, nil, err
			}
			scraped = append(scraped, some...)
		}
		stored, err := g.QueryStored(ctx, fetch.Query{Period: step, IsNarrow: true}, scraped)
		for i := range stored {
			newest = max(newest, compare.SpanOf(stored[i].Samples).To-1)
		}
		if err != nil || newest > 0 {
			return newest, scraped, err
		}
	}
	return 0, scraped, nil
}

// lastScrape is the newest successful scrape of a job. It is zero if all scrapes have failed.
type lastScrape struct {
	at       int64
	instance string
}

// findLastScrapes records the newest successful scrape of each job, and of the whole server. It searches back from the
// present, and stops at the first period that has any `up`, including series that a rule drops.
func (s *Server) findLastScrapes(ctx context.Context) error {
	s.lastScrapes = map[string]lastScrape{}
	for _, step := range compare.StepsAway(s.group.LocatedAt, s.group.Oldest) {
		read := s.NewRead(step, fetch.IsUp)
		read.Name = func(set labels.Labels) (compare.Series, bool) { return s.SeriesOf(set), true }
		read.Keep = func(up compare.Series) bool {
			last := s.lastScrapes[up.Job()]
			for _, scrape := range up.Samples {
				if scrape.V != 0 && scrape.T > last.at {
					last = lastScrape{scrape.T, up.Instance()}
				}
			}
			s.lastScrapes[up.Job()] = last
			s.scrapedAt = max(s.scrapedAt, last.at)
			return false
		}
		if _, err := s.Read(ctx, read); err != nil || len(s.lastScrapes) > 0 {
			return err
		}
	}
	return nil
}

// latestTime returns the newest time at which the storage can be expected to have the group. That is the time of the
// run, or just after the servers' last successful scrape if that was at least a minute earlier.
func (g *Group) latestTime() int64 {
	var last int64
	for _, s := range g.Servers {
		last = max(last, s.scrapedAt)
	}
	if last == 0 || g.LocatedAt-last < minute {
		return g.LocatedAt
	}
	return last + 1
}
