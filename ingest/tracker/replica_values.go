package tracker

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// The replica label is removed from every series. If an exporter has a label of the same name, lag{replica="0"} and
// lag{replica="1"} become one series with two samples for each timestamp, and the storage keeps only one.
//
// Several values alone are harmless: a federated site or a database may have one fixed value, and a server gets a new
// one when its pod is renamed. So the evidence is a collision: two values for the same series and timestamp.

const (
	// collisionsMin is how long collisions must continue before they are reported.
	collisionsMin = 2 * time.Minute
	// collisionMemory is how long a collision is remembered. A slow job is scraped every five minutes.
	collisionMemory  = 6 * time.Minute
	replicaValuesMax = 4
	// watchedSamplesMax limits the samples that are remembered for a source.
	watchedSamplesMax = 4096
	// largeRequest is the number of series from which a request shows which value is the server's own.
	largeRequest = 100
)

// replicaValues finds collisions in the requests of one source.
type replicaValues struct {
	latest    *string   // the value that was seen last
	changedAt time.Time // when it followed another value
	watched   map[Scrape]string

	colliding   []string
	since, last time.Time // of the collisions
}

// NoteReplicaValues looks for collisions in a stored request. l names the labels that are removed from its series.
func (s *Source) NoteReplicaValues(scan *wire.Request, l wire.Labels) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	r, now := &s.replicas, g.deps.Now()
	for _, id := range scan.Identities {
		if r.latest != nil && *r.latest == id.Source {
			continue
		}
		if r.latest != nil {
			r.changedAt = now
		}
		r.latest = new(strings.Clone(id.Source))
	}
	if now.Sub(r.changedAt) > collisionMemory {
		r.watched = nil
		return
	}
	values := watchedValues(scan)
	for i := range scan.Series {
		series := &scan.Series[i]
		if value := values[series.Identity]; value != nil && series.Reason == "" && series.Counts.Samples() > 0 {
			r.watch(Scrape{Series: scan.SeriesHash(i, l), Time: series.Counts.MaxTime}, *value, now)
		}
	}
}

// watchedValues returns a copy of the replica value for each identity of a request, or nil for the server's own. The
// many series with that value would displace the few of an exporter, whose collisions may be spread over shards.
func watchedValues(scan *wire.Request) []*string {
	counts := make([]int, len(scan.Identities))
	for i := range scan.Series {
		counts[scan.Series[i].Identity]++
	}
	values := make([]*string, len(counts))
	for i, n := range counts {
		if n < max(largeRequest, len(scan.Series)*3/4) {
			values[i] = new(strings.Clone(scan.Identities[i].Source))
		}
	}
	return values
}

func (r *replicaValues) watch(sample Scrape, value string, now time.Time) {
	if other, isKnown := r.watched[sample]; isKnown && other != value {
		if now.Sub(r.last) > collisionMemory {
			r.colliding, r.since = nil, now
		}
		r.last = now
		if len(r.colliding) < replicaValuesMax {
			r.colliding = sortedNames(append(r.colliding, other, value))
		}
		return
	}
	if r.watched == nil || len(r.watched) == watchedSamplesMax {
		r.watched = map[Scrape]string{}
	}
	r.watched[sample] = value
}

// MergedSeries describes a source with series that differ only in the replica label.
type MergedSeries struct {
	Source string
	Values []string // some values of the label, in order
}

// MergedSeries returns one such source for each group that has any.
func (t *Tracker) MergedSeries() map[fsm.GroupID]MergedSeries {
	all, now := map[fsm.GroupID]MergedSeries{}, t.deps.Now()
	t.forEachGroup(func(g *group) {
		for _, name := range slices.Sorted(maps.Keys(g.sources)) {
			s := g.sources[name]
			if r := &s.replicas; now.Sub(r.last) > collisionMemory || r.last.Sub(r.since) < collisionsMin {
				continue
			}
			// Two servers with one name may scrape at the same millisecond. NameConflicts reports those.
			if _, areSeveral, _ := s.servers.detectSeveralServers(now); !areSeveral {
				all[g.id] = MergedSeries{fsm.ServerOf(name), slices.Clone(s.replicas.colliding)}
				return
			}
		}
	})
	return all
}
