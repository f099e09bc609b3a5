package tracker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	// samplesTolerance allows for samples with an exporter's timestamps, which reach the paths at the very end of an audit.
	samplesTolerance = 0.05
	// differsFor is how long audits must keep finding different sample counts before that is reported. A single audit
	// may coincide with a reload or a retrying shard.
	differsFor = 75 * time.Second
)

// PathDifference describes paths of one server that do not send the same samples.
type PathDifference struct {
	Group  fsm.GroupID
	Source string
	Odd    []string // the paths to correct
	// HasOtherServer is true if the odd paths carry another server's scrapes. Otherwise only the number of samples
	// differs.
	HasOtherServer bool
	Samples        map[string]int // by path, of the same period
}

// isConfirmed reports whether the difference between a server's paths (remote_write entries) is certain enough to
// report. Another server's scrapes are conclusive immediately. Different sample counts must persist for differsFor.
func (c *pathCheck) isConfirmed() bool {
	return c.difference != nil && (c.difference.HasOtherServer || c.endedAt.Sub(c.differsSince) >= differsFor)
}

// PathDifferences lists the servers whose paths differ. A path is one remote_write entry of a server that has an entry
// for each node, and all of them should send the same samples. Only confirmed differences are listed.
func (t *Tracker) PathDifferences() (list []PathDifference) {
	t.forEachGroup(func(g *group) {
		for _, server := range slices.Sorted(maps.Keys(g.pathChecks)) {
			if c := g.pathChecks[server]; c.isConfirmed() {
				list = append(list, *c.difference)
			}
		}
	})
	return list
}

// hasMoreThan reports whether p has sent clearly more samples than other, beyond samplesTolerance. Both are
// remote_write entries of one server, whose samples were counted for the same period and should be equal.
func (p *auditedPath) hasMoreThan(other *auditedPath) bool {
	return float64(p.samples-other.samples) > samplesTolerance*float64(p.samples)
}

// hasOtherServerThan reports whether p carries scrapes of a different server than other does. The signs are a replica
// label that other does not have, or, for most targets, scrapes less than a round away from other's scrapes. A scrape
// that other has merely lost would be a whole round away from its neighbours. p and other are remote_write entries that
// claim to be of one server, and round is its scrape interval.
func (p *auditedPath) hasOtherServerThan(other *auditedPath, round time.Duration) bool {
	isOtherLabel := func(label string) bool { return len(other.labels) > 0 && !slices.Contains(other.labels, label) }
	lead := 0
	for target, times := range p.scrapes {
		theirs := other.scrapes[target]
		liesBetween := func(at int64) bool {
			isNear := func(their int64) bool { return max(at-their, their-at) < round.Milliseconds()*15/16 }
			return !slices.Contains(theirs, at) && slices.ContainsFunc(theirs, isNear)
		}
		if slices.ContainsFunc(times, liesBetween) {
			lead++
		} else if len(theirs) > 0 {
			lead--
		}
	}
	return lead > 0 || slices.ContainsFunc(p.labels, isOtherLabel)
}

// comparePaths returns how the paths of an audit differ, or nil. The paths are remote_write entries of one server, and
// should have sent the same samples. One is chosen as the reference, and those that differ from it are reported as the
// ones to correct.
func (g *group) comparePaths(paths []*auditedPath) *PathDifference {
	if len(paths) < 2 {
		return nil
	}
	d := &PathDifference{Group: g.id, Source: fsm.ServerOf(paths[0].name), Samples: map[string]int{}}
	round := g.roundOf(paths)
	areAlike := func(a, b *auditedPath) bool {
		hasOtherServer := a.hasOtherServerThan(b, round) || b.hasOtherServerThan(a, round)
		return !hasOtherServer && !a.hasMoreThan(b) && !b.hasMoreThan(a)
	}
	// The reference is the path that most others agree with, and in a tie the path in use. It is never a path that two
	// servers write to.
	votes := map[*auditedPath]int{}
	for _, p := range paths {
		d.Samples[fsm.PathOf(p.name)] = p.samples
		if !g.isSpare(p.name) {
			votes[p]++
		}
		for _, other := range paths {
			hasOtherServer := p.hasOtherServerThan(other, round)
			d.HasOtherServer = d.HasOtherServer || hasOtherServer
			switch {
			case areAlike(p, other):
				votes[p] += 2
			case hasOtherServer && p.hasMoreThan(other):
				votes[p] -= 2 * len(paths)
			}
		}
	}
	reference := slices.MaxFunc(paths, func(a, b *auditedPath) int { return cmp.Compare(votes[a], votes[b]) })
	for _, p := range paths {
		if !areAlike(p, reference) {
			d.Odd = append(d.Odd, fsm.PathOf(p.name))
		}
	}
	if len(d.Odd) == 0 {
		return nil
	}
	return d
}

// roundOf returns the scrape interval of the server whose remote_write entries (paths) are being compared. If two
// servers that scrape the same targets write to one path, their scrapes alternate, and the group's measured interval is
// too short. It then returns presumedInterval.
func (g *group) roundOf(paths []*auditedPath) time.Duration {
	for _, p := range paths {
		watched := &g.sources[p.name].servers
		if _, several, apart := watched.detectSeveralServers(g.deps.Now()); several && !apart { // same targets
			return presumedInterval
		}
	}
	return g.round()
}
