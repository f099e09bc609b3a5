package status

import (
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/traffic"
)

const (
	// A group's rate must span several scrapes. A destination's rate must quickly reflect a change in its link.
	acceptedPeriod  = 5 * time.Minute
	deliveredPeriod = time.Minute
	// coverAfter is how long a node counts samples before it estimates how long an outage the log can buffer.
	coverAfter = 30 * time.Second
	// The size of a sample is measured by compressing recent requests, which is costly. See isSampleSizeDue.
	sampleSizeIntervalMin = time.Minute
	sampleSizeIntervalMax = 15 * time.Minute
)

// flow has the recent rates of a cluster, as this node has measured them.
type flow struct {
	accepted   map[fsm.GroupID]float64 // samples per second
	delivered  map[string]float64      // samples per second, by destination
	cover      *float64                // seconds of an outage that the log has room for; nil if that is not known
	coverLimit *api.OutageLimit
	growth     float64 // bytes per second by which a backlog would grow; 0 if that is not known
	filtered   filterStreaks
}

type flowMeter struct {
	accepted  traffic.Rates[fsm.GroupID]
	delivered traffic.Rates[string]
	inflow    traffic.Rates[string] // accepted samples by destination, which include those of groups that are not shown

	filtered filterStreaks

	sampleBytes     float64
	sampleBytesAt   time.Time
	sampleBytesRate float64 // samples per second at that time
}

func newFlowMeter() flowMeter {
	return flowMeter{
		accepted:  traffic.Rates[fsm.GroupID]{Period: acceptedPeriod},
		delivered: traffic.Rates[string]{Period: deliveredPeriod},
		inflow:    traffic.Rates[string]{Period: acceptedPeriod},
	}
}

// measure computes the rates from the counters in the replicated state. It also estimates how long an outage of the
// destinations the log could buffer (cover), from the highest rate of incoming samples and the bytes that a sample
// takes in a backlog.
func (m *flowMeter) measure(r *Reporter, groups []fsm.Group, destinations []fsm.Destination, now time.Time) (f flow) {
	accepted, delivered, inflow := make(map[fsm.GroupID]uint64, len(groups)), map[string]uint64{}, map[string]uint64{}
	for i := range groups {
		accepted[groups[i].ID] = groups[i].Samples.Accepted
	}
	for i := range destinations {
		d := &destinations[i]
		delivered[d.Name], inflow[d.Name] = d.Delivered, d.Accepted-d.Replayed
	}
	f.accepted, _ = m.accepted.Update(accepted, now)
	f.delivered, _ = m.delivered.Update(delivered, now)
	m.filtered = m.filtered.update(destinations, now)
	f.filtered = m.filtered
	rates, span := m.inflow.Update(inflow, now)
	if span < coverAfter {
		return f
	}
	samples := 0.0
	for _, rate := range rates {
		samples = max(samples, rate)
	}
	if m.isSampleSizeDue(samples, span, now) {
		m.sampleBytes, m.sampleBytesAt, m.sampleBytesRate = r.Meter.BacklogBytesPerSample(), now, samples
	}
	limit, _ := r.LogLimit()
	if growth := samples * m.sampleBytes; growth > 0 && len(destinations) > 0 {
		f.growth = growth
		f.cover, f.coverLimit = coveredOutage(limit, growth, destinations, r.deps.Config())
	}
	return f
}

// isSampleSizeDue reports whether to measure the size of a sample. That is done often only after a start, and when the
// rate of samples has changed by a tenth, because other series may have another size. The rate was measured over span.
func (m *flowMeter) isSampleSizeDue(rate float64, span time.Duration, now time.Time) bool {
	interval := sampleSizeIntervalMax
	if span < acceptedPeriod || math.Abs(rate-m.sampleBytesRate) > m.sampleBytesRate/10 {
		interval = sampleSizeIntervalMin
	}
	return m.sampleBytes == 0 || now.Sub(m.sampleBytesAt).Abs() >= interval
}

// coveredOutage returns for how many seconds the backlog of every destination can grow by growth bytes per second, and
// the destination limit that is reached first. The limit is nil if the disk fills up first.
func coveredOutage(logLimit int64, growth float64, destinations []fsm.Destination, c *config.Config) (*float64, *api.OutageLimit) {
	secondsUntil := func(bytes int64, d *fsm.Destination) float64 {
		return math.Round(float64(max(0, bytes-int64(d.WithoutReplay().Backlog.Bytes))) / growth)
	}
	disk := math.Inf(1)
	for i := range destinations {
		disk = min(disk, secondsUntil(logLimit, &destinations[i]))
	}
	covered := disk
	var limit *api.OutageLimit
	for i := range destinations {
		d := &destinations[i]
		k := slices.IndexFunc(c.RemoteWrite, func(r config.RemoteWrite) bool { return r.Name == d.Name && r.MaxBacklogBytes > 0 })
		if k < 0 {
			continue
		}
		if own := secondsUntil(int64(c.RemoteWrite[k].MaxBacklogBytes), d); own < covered {
			covered = own
			limit = &api.OutageLimit{Destination: d.Name, DropsOldest: c.DropsOldest(d.Name), DiskSeconds: disk}
		}
	}
	return &covered, limit
}

// allFilteredAfter is how long a destination's rules must drop every sample until the status says so.
const allFilteredAfter = 2 * time.Minute

// filterStreaks tracks, by destination, how long write_relabel_configs have been dropping every sample. Every node
// derives this from the replicated counters, so that a new leader already knows it.
type filterStreaks map[string]filterStreak

type filterStreak struct {
	filtered, passed uint64    // the counters when they were last read
	first, last      time.Time // when samples were filtered after the last one that passed; zero if none were
}

// update tracks, by destination, for how long write_relabel_configs have been dropping every sample. It returns these
// streaks after the replicated counters were read again. filtered counts the samples that the rules have dropped, and
// passed those that have left the backlog in any other way. A streak grows while only filtered rises, and ends when
// passed changes.
func (known filterStreaks) update(destinations []fsm.Destination, now time.Time) filterStreaks {
	next := make(filterStreaks, len(destinations))
	for i := range destinations {
		d := &destinations[i]
		streak := filterStreak{filtered: d.Dropped[egress.DroppedRelabel]}
		streak.passed = d.Accepted - d.Backlog.Samples - streak.filtered
		if before, isKnown := known[d.Name]; isKnown && before.passed == streak.passed {
			streak.first, streak.last = before.first, before.last
			if streak.filtered > before.filtered {
				streak.last = now
			}
			if streak.first.IsZero() {
				streak.first = streak.last
			}
		}
		next[d.Name] = streak
	}
	return next
}

// since returns the time from which a destination's write_relabel_configs have dropped every sample. It returns the
// zero time if they have done so for less than allFilteredAfter.
func (s filterStreak) since() time.Time {
	if s.last.Sub(s.first) < allFilteredAfter {
		return time.Time{}
	}
	return s.first.UTC()
}
