package tracker

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// The paths of a server are assumed to send the same samples, so a mistake in a spare remote_write entry would go
// unnoticed until the node in use fails. An audit checks the assumption: it decodes all requests of the server for one
// round, and counts each path's samples in the same period of sample time. These counts are exact; the byte rates only
// decide when an audit is worth its cost.

const (
	auditEvery = 15 * time.Minute
	// auditAfter is how long the paths or their rates must differ from those of the last audit before a new audit
	// starts.
	auditAfter = 15 * time.Second
	auditPause = time.Minute
	// auditGrace is how long a scrape may take, including its time in the queue. A path that is later than that is
	// catching up, and is left out of the audit.
	auditGrace = 20 * time.Second
	// spreadChange is how much the ratio of the smallest to the largest rate must change to trigger an audit.
	spreadChange = 0.08

	auditedTargetsMax, auditedScrapesMax, auditedLabelsMax = 256, 64, 8
)

// pathCheck is what is known about the paths of one server.
type pathCheck struct {
	audit   *audit // nil between audits
	endedAt time.Time
	// The paths that took part in the last audit, and the ratio of their rates.
	audited      []string
	spread       float64
	changedSince time.Time

	difference   *PathDifference // the last audit's; nil: none
	differsSince time.Time
}

type audit struct {
	began, ends time.Time
	behind      int64 // how far the server's newest samples are behind the group's time, in milliseconds
	period      fsm.Period
	paths       map[string]*auditedPath
	targets     map[uint64]bool
}

type auditedPath struct {
	name     string
	samples  int
	scrapes  map[uint64][]int64 // times by target
	labels   []string           // values of the replica label
	isBehind bool
}

// Audited is what one request contributes to an audit.
type Audited struct {
	Samples int // within the audit's period
	Newest  int64
	Scrapes []Scrape
	Labels  []string // values of the replica label
}

// runningAudit returns the audit in which this source takes part, or nil. An audit checks that all paths (remote_write
// entries) of one server send the same samples. The caller holds mu.
func (s *Source) runningAudit() *audit {
	if c := s.group.pathChecks[fsm.ServerOf(s.Name)]; c != nil && c.audit != nil && c.audit.paths[s.Name] != nil {
		return c.audit
	}
	return nil
}

// isAudited reports whether each request of s must be decoded now, because an audit is comparing its samples with the
// other paths (remote_write entries) of its server. A path that has fallen too far behind is no longer compared. The
// caller holds mu.
func (s *Source) isAudited() bool {
	a := s.runningAudit()
	return a != nil && !a.paths[s.Name].isBehind
}

// NeedsAudit reports whether the caller should pass a decoded request to NoteAudited, and returns the period whose
// samples count. An audit checks that all paths (remote_write entries) of one server send the same samples in that
// period.
func (s *Source) NeedsAudit() (p fsm.Period, isNeeded bool) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if !s.isAudited() {
		return p, false
	}
	return s.runningAudit().period, true
}

// NoteAudited adds a request's samples, scrapes and replica labels to the running audit, which checks that all paths
// (remote_write entries) of one server send the same samples. A path that lags by more than auditGrace is marked as
// behind, and is left out of the comparison.
func (s *Source) NoteAudited(r Audited) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	a := s.runningAudit()
	if a == nil {
		return
	}
	p := a.paths[s.Name]
	p.samples += r.Samples
	lag := s.group.presentTime().UnixMilli() - a.behind - r.Newest
	hasServersTimes := len(r.Scrapes) > 0 || !s.sendsUp // an exporter's own may be minutes old
	p.isBehind = p.isBehind || hasServersTimes && lag > auditGrace.Milliseconds()
	for _, label := range r.Labels {
		if r.Samples > 0 && len(p.labels) < auditedLabelsMax && !slices.Contains(p.labels, label) {
			p.labels = sortedNames(append(p.labels, strings.Clone(label)))
		}
	}
	for _, sc := range r.Scrapes {
		isWithin := a.period.From <= sc.Time && sc.Time < a.period.To
		hasRoom := a.targets[sc.Series] || len(a.targets) < auditedTargetsMax
		if isWithin && hasRoom && len(p.scrapes[sc.Series]) < auditedScrapesMax {
			a.targets[sc.Series] = true
			p.scrapes[sc.Series] = append(p.scrapes[sc.Series], sc.Time)
		}
	}
}

// checkPaths begins and ends the audits of a group. Each server that is sending through at least two paths
// (remote_write entries) is audited now and then, to check that they carry the same samples. The state of other servers
// is dropped. The caller holds mu.
func (g *group) checkPaths() {
	if len(g.pathInUse) == 0 {
		g.pathChecks = nil
		return
	}
	now := g.deps.Now()
	byServer := map[string][]string{}
	for name, s := range g.sources {
		if s.newest > 0 && !s.isSilent(now) {
			byServer[fsm.ServerOf(name)] = append(byServer[fsm.ServerOf(name)], name)
		}
	}
	before := g.pathChecks
	g.pathChecks = map[string]*pathCheck{}
	for server, names := range byServer {
		if len(names) > 1 {
			g.pathChecks[server] = cmp.Or(before[server], new(pathCheck))
			g.pathChecks[server].advance(g, sortedNames(names), now)
		}
	}
}

// advance ends the running audit when its time is up, or starts an audit if one is due. names are the server's paths
// that are sending. An audit compares the samples of these paths (remote_write entries), which requires decoding all
// their requests. So it is due only to recheck a difference, after the paths or their rates have changed, or every
// auditEvery.
func (c *pathCheck) advance(g *group, names []string, now time.Time) {
	if c.audit != nil {
		if !now.Before(c.audit.ends) {
			c.endAudit(g, names, now)
		}
		return
	}
	hasChanged := !slices.Equal(names, c.audited) || math.Abs(g.spreadOf(names, now)-c.spread) > spreadChange
	keepSince(&c.changedSince, hasChanged, now)
	rested := now.Sub(c.endedAt)
	switch {
	case c.difference != nil && (!c.isConfirmed() || rested >= auditPause):
	case hasChanged && now.Sub(c.changedSince) >= auditAfter:
	case !hasChanged && rested >= auditEvery:
	default:
		return
	}
	c.audit = g.beginAudit(names, now)
}

// spreadOf returns the ratio of the smallest to the largest byte rate among the named sources, which are remote_write
// entries of one server. It is near 1 if they send alike. A change is a cheap hint that they should be audited again.
func (g *group) spreadOf(names []string, now time.Time) float64 {
	least, most := math.Inf(1), 1.0
	for _, name := range names {
		bytes := g.sources[name].flow.decayedSum(now)
		least, most = min(least, bytes), max(most, bytes)
	}
	return least / most
}

// beginAudit starts an audit, which counts the samples that each of a server's paths (remote_write entries) sends for
// the same period. The period is one scrape interval, within limits. It is slightly in the future by the server's own
// sample times, so that no path has sent samples of it yet. a.behind is how far those times are behind the group's
// present time, in milliseconds. The audit ends auditGrace after the period, when the last samples should have arrived.
func (g *group) beginAudit(names []string, now time.Time) *audit {
	length := min(max(g.round(), 3*sendDeadline), presumedInterval)
	a := &audit{
		began: now, ends: now.Add(sendDeadline + length + auditGrace), behind: math.MaxInt64,
		paths: map[string]*auditedPath{}, targets: map[uint64]bool{},
	}
	for _, name := range names {
		a.behind = min(a.behind, g.sources[name].behind.smallest())
		a.paths[name] = &auditedPath{name: name, scrapes: map[uint64][]int64{}}
	}
	a.period.From = g.presentAt(now).Add(sendDeadline).UnixMilli() - a.behind
	a.period.To = a.period.From + length.Milliseconds()
	return a
}

// endAudit compares the paths (remote_write entries of one server) that kept up during the audit, and stores how they
// differ in c.difference. A path that was behind, paused or sent nothing is left out, because its count would be too
// low. If fewer than two paths remain, a difference that was already confirmed stays.
func (c *pathCheck) endAudit(g *group, names []string, now time.Time) {
	a := c.audit
	var paths []*auditedPath
	c.audited = nil
	for _, name := range names {
		// A path that has paused during the audit is retrying, even if it is not yet marked as behind.
		if p := a.paths[name]; p != nil && !p.isBehind && p.samples > 0 && !g.sources[name].steadySince.After(a.began) {
			paths = append(paths, p)
			c.audited = append(c.audited, name)
		}
	}
	c.audit = nil
	c.endedAt = now
	c.spread = g.spreadOf(names, now)
	c.changedSince = time.Time{}
	if len(paths) < len(names) { // so that a path which stays behind does not keep the others under audit
		c.changedSince = now.Add(auditPause)
	}
	if len(paths) < 2 && c.isConfirmed() {
		return
	}
	c.difference = g.comparePaths(paths)
	keepSince(&c.differsSince, c.difference != nil, now)
}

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
