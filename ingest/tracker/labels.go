package tracker

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// An external label has the same value in all series of a request. If its value differs between requests of one group,
// it distinguishes servers that the group's name does not. Such a label is only used to explain problems; no decision
// depends on it.

const (
	// labelsPerSecond limits how many requests of a group are examined per second. They may arrive in one burst,
	// because servers that were started together also send together.
	labelsPerSecond = 12
	labelsPeriod    = 15 * time.Minute // after which a survey begins anew, because labels change
	labelsRequests  = 12               // how many requests a survey needs
	labelsMixed     = 4                // how many of them must have several targets, to rule out a target label
	labelsMax       = 32
	labelValuesMax  = 4
	labelBytesMax   = 64
)

// DifferingLabel is a label that tells servers of one group apart.
type DifferingLabel struct {
	Name   string
	Values []string // some of them, in order
}

// labelSurvey finds a group's DifferingLabel.
type labelSurvey struct {
	began      time.Time
	second     time.Time // when the count of inSecond began
	inSecond   int
	requests   int
	mixed      int                   // requests with series of several targets
	candidates map[string]*candidate // the labels that had one value in each request
	before     DifferingLabel        // the result of the last period
}

type candidate struct {
	values  []string
	senders []string // for each value, the first sender that had it
	// variesInSender is true if the same source and host has sent several values. Either a proxy hides two servers, or
	// this is a target label and each request had only one target.
	variesInSender bool
}

// NeedsLabels reports whether the caller should pass a decoded request's labels to NoteLabels. The tracker uses them to
// look for an external label that tells the group's servers apart. It wants at most labelsPerSecond requests per
// second, and none once every candidate label is ruled out. The search starts over every labelsPeriod.
func (s *Source) NeedsLabels() bool {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	now, survey := g.deps.Now(), &g.labels
	if now.Sub(survey.began) >= labelsPeriod {
		*survey = labelSurvey{began: now, before: survey.result()}
	}
	if now.Sub(survey.second) >= time.Second {
		survey.second, survey.inSecond = now, 0
	}
	survey.inSecond++
	return (survey.requests == 0 || len(survey.candidates) > 0) && survey.inSecond <= labelsPerSecond
}

// NoteLabels records the labels that the series of a request have in common, without the replica labels. host is the
// sender's address. A common label whose value differs between requests is probably an external label that tells the
// group's servers apart; see DifferingLabels.
func (s *Source) NoteLabels(common []wire.Label, host string) {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	g.labels.note(common, s.Name+" "+host)
}

// note adds the labels that all series of one request have in common. The first request determines the candidates for
// an external label, and a candidate is dropped as soon as a request lacks it. If `instance` is not among the common
// labels, the request counts as having several targets.
func (s *labelSurvey) note(common []wire.Label, sender string) {
	find := func(name string) int {
		return slices.IndexFunc(common, func(l wire.Label) bool { return l.Name == name })
	}
	if s.requests == 0 {
		s.candidates = map[string]*candidate{}
		for _, l := range common[:min(len(common), labelsMax)] {
			if len(l.Name) <= labelBytesMax && l.Name != "__name__" && l.Name != "job" && l.Name != "instance" {
				s.candidates[strings.Clone(l.Name)] = &candidate{}
			}
		}
	}
	s.requests++
	if find("instance") < 0 {
		s.mixed++
	}
	for name, c := range s.candidates {
		if i := find(name); i >= 0 {
			c.note(common[i].Value[:min(len(common[i].Value), labelBytesMax)], sender)
		} else {
			delete(s.candidates, name)
		}
	}
}

// note records a value that a request had for a possible external label, up to labelValuesMax different values. It sets
// variesInSender if the same sender was recorded with another value before, which suggests a target label instead.
func (c *candidate) note(value, sender string) {
	if i := slices.Index(c.senders, sender); i >= 0 && c.values[i] != value {
		c.variesInSender = true
	}
	if len(c.values) < labelValuesMax && !slices.Contains(c.values, value) {
		c.values = append(c.values, strings.Clone(value))
		c.senders = append(c.senders, sender)
	}
}

// result returns a label whose value differs between the group's requests, preferring `cluster`, or the zero value. A
// label that also varies within one sender may be a target label, so it counts only if enough requests had several
// targets. Until the survey has enough requests, the previous period's result stands.
func (s *labelSurvey) result() (found DifferingLabel) {
	if s.requests < labelsRequests {
		return s.before
	}
	for _, name := range slices.Sorted(maps.Keys(s.candidates)) {
		c := s.candidates[name]
		differs := len(c.values) > 1 && (!c.variesInSender || s.mixed >= labelsMixed)
		if differs && (found.Name == "" || name == "cluster") {
			found = DifferingLabel{name, slices.Sorted(slices.Values(c.values))}
		}
	}
	return found
}

// DifferingLabels returns the label that tells servers apart, for each group that has one.
func (t *Tracker) DifferingLabels() map[fsm.GroupID]DifferingLabel {
	all := map[fsm.GroupID]DifferingLabel{}
	t.forEachGroup(func(g *group) {
		if found := g.labels.result(); found.Name != "" {
			all[g.id] = found
		}
	})
	return all
}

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
