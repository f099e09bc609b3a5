package tracker

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// The replica label is removed from every series. If an exporter has a label of the same name, lag{replica="0"} and
// lag{replica="1"} become one series. A source that is named in the URL then sends several values side by side.
//
// A server that restarts under a new pod name sends two values too, and its backlog may alternate with its new samples.
// But the timestamps of one value end where those of the other begin.

const (
	replicaValuesMax = 4
	// Two values count as side by side if both their arrivals and their timestamps overlap for sideBySideMin, and each
	// has followed another value turnsMin times.
	sideBySideMin = 2 * time.Minute
	turnsMin      = 3
	// replicaValueMemory is how long a value is remembered. A slow job is scraped every five minutes.
	replicaValueMemory = 6 * time.Minute
)

// replicaValues are the values of the replica label that a source has recently sent.
type replicaValues struct {
	list   []replicaValue
	latest string
}

type replicaValue struct {
	value            string
	arrived, sampled fsm.Period // sampled spans the newest timestamp of each request
	turns            int
}

// NoteReplicaValues records the values of the replica label in a stored request, whose newest timestamp is newest.
func (s *Source) NoteReplicaValues(identities []wire.Identity, newest int64) {
	if !slices.ContainsFunc(identities, func(id wire.Identity) bool { return id.Source != "" }) {
		return
	}
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.deps.Now().UnixMilli()
	s.replicas.forgetOld(now)
	for _, id := range identities {
		if id.Source != "" {
			s.replicas.note(id.Source, now, newest)
		}
	}
}

func (r *replicaValues) forgetOld(now int64) {
	r.list = slices.DeleteFunc(r.list, func(v replicaValue) bool {
		return now-v.arrived.To > replicaValueMemory.Milliseconds()
	})
}

func (r *replicaValues) note(value string, now, newest int64) {
	i := slices.IndexFunc(r.list, func(v replicaValue) bool { return v.value == value })
	if i < 0 {
		if len(r.list) == replicaValuesMax {
			return
		}
		i = len(r.list)
		r.list = append(r.list, replicaValue{
			value: strings.Clone(value), arrived: fsm.Period{From: now}, sampled: fsm.Period{From: newest},
		})
	}
	v := &r.list[i]
	v.arrived.To = now
	v.sampled.To = max(v.sampled.To, newest)
	if r.latest != v.value {
		r.latest = v.value
		v.turns++
	}
}

// sideBySide returns the values that keep arriving together with another one, in order.
func (r *replicaValues) sideBySide() (values []string) {
	overlap := func(a, b fsm.Period) bool { return min(a.To, b.To)-max(a.From, b.From) >= sideBySideMin.Milliseconds() }
	for i, a := range r.list {
		for _, b := range r.list[:i] {
			if min(a.turns, b.turns) >= turnsMin && overlap(a.arrived, b.arrived) && overlap(a.sampled, b.sampled) {
				values = append(values, a.value, b.value)
			}
		}
	}
	return sortedNames(values)
}

// MergedSeries describes a source that keeps sending several values of the replica label.
type MergedSeries struct {
	Source string
	Values []string // some of them, in order
}

// MergedSeries returns one such source for each group that has any. It leaves out several servers that send under one
// name, which NameConflicts lists.
func (t *Tracker) MergedSeries() map[fsm.GroupID]MergedSeries {
	all, now := map[fsm.GroupID]MergedSeries{}, t.deps.Now()
	t.forEachGroup(func(g *group) {
		for _, name := range slices.Sorted(maps.Keys(g.sources)) {
			s := g.sources[name]
			s.replicas.forgetOld(now.UnixMilli())
			values := s.replicas.sideBySide()
			if len(values) == 0 {
				continue
			}
			if _, areSeveral, _ := s.servers.detectSeveralServers(now); !areSeveral {
				all[g.id] = MergedSeries{fsm.ServerOf(name), values}
				return
			}
		}
	})
	return all
}
