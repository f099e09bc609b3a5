package merge

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/late"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// compareInterval is the shortest time between two comparisons of the sources.
const compareInterval = time.Second

// FillStatus is the status of the leader's table of series for a group with a standby.
type FillStatus struct {
	Group  fsm.GroupID
	Series int  // number of series in the table
	IsFull bool // the tables are at Options.FillBytes, so some series of this group are not filled
	// MissedScrapes counts the scrapes of targets that no source had in time, since this leader opened the group's
	// table.
	MissedScrapes uint64
	LastMissed    time.Time
	// Lacks lists the sources that have lacked targets for half of the policy's MaxLag, the current source first.
	Lacks []LackingSource
	// Differ means that the sources have not looked like replicas for 1.5 times MaxLag: each lacks targets of the
	// other, there are Strangers, or SharesFewSeries is true. Lacking targets count only after half of MaxLag, which
	// makes twice MaxLag in total.
	Differ          bool
	SharesFewSeries bool
	// Strangers are the standbys that share no target with the current source. All that they send is stored.
	Strangers []string
	// Addresses are the standbys that are the current source itself, behind another address.
	Addresses []string
	// Configurations has the replicas whose configuration seems to differ from the current source's. Lacks leaves them out.
	Configurations []fill.Comparison
	// OwnTargets are the jobs in which the current source and a replica each have one target of their own.
	OwnTargets []fill.OwnTarget
	// Withheld describes the standbys' samples that were recently withheld. IsWithholding means that they have been a
	// noticeable share for several minutes.
	Withheld      fill.Withheld
	IsWithholding bool
	// LacksUp means that the sources seem to scrape, and none has sent the metric `up` for twice MaxLag. Then there are
	// no scrapes to fill or compare.
	LacksUp bool
	// SlowestJob has the longest scrape interval, SlowestInterval. The interval is 0 until a target has been scraped
	// three times.
	SlowestJob      string
	SlowestInterval time.Duration
	// DisorderedTargets get no fills at the moment, because the sources' counters contradict their timestamps.
	DisorderedTargets int
	DisorderedJobs    []string // their jobs, or the first of them by name
}

// LackingSource is a source that does not scrape targets which another source of its group does.
type LackingSource struct {
	Source, Other string
	IsCurrent     bool
	Targets       int
	Jobs          []string // the jobs of the targets, or the first of them by name
}

// Fills returns the status of each group that has a table of series, in order.
func (m *Merger) Fills() (list []FillStatus) {
	m.tables.mu.Lock()
	for id, g := range m.tables.groups {
		g.status.Group = id
		list = append(list, g.status)
	}
	m.tables.mu.Unlock()
	slices.SortFunc(list, func(a, b FillStatus) int { return a.Group.Compare(b.Group) })
	return list
}

// TableBytes returns the memory that the tables of all groups take.
func (m *Merger) TableBytes() int64 { return m.tables.memory.Used() }

// compare compares the sources of the group, for the switchover rule and for the status. The tracker learns which
// source lacks targets, which can cause a switchover. The sources are not compared while the group gets no fills, or
// before it is known how far the current source has delivered (see horizon). The caller holds the group's lock.
func (u *upkeep) compare() {
	g := u.g
	now := u.deps.Now()
	status := FillStatus{Series: g.table.Series(), IsFull: g.table.IsFull()}
	status.SlowestJob, status.SlowestInterval = g.table.SlowestJob()
	var replicas []string
	u.isHealthy = false
	horizon, hasHorizon := u.horizon()
	switch {
	case !u.isFilling(g.id):
		u.differsSince = time.Time{}
		u.changedSince = time.Time{}
		u.hadUpAt = now
	case hasHorizon:
		if g.table.HasTargets() || len(u.standbysOf(g)) == 0 || !u.seemsToScrape() {
			u.hadUpAt = now
		}
		status.LacksUp = now.Sub(u.hadUpAt) >= 2*u.deps.Tracker.Policy(g.id).MaxLag
		status.Withheld = g.table.Withheld()
		status.IsWithholding = status.Withheld.Periods >= withheldPeriods
		comparisons := g.table.Compare(horizon.Usual)
		u.comparedUpTo = horizon.Usual
		u.deps.Tracker.NoteTargets(g.id, g.epoch, forSwitchovers(comparisons))
		u.describe(comparisons, &status)
		u.hasReplicas = g.table.HasReplicas()
		replicas = replicasAmong(comparisons)
		u.isHealthy = len(replicas) == len(comparisons) && slices.Equal(replicas, g.replicas)
		u.cutOffs.forgetOfReplicas(g.id, replicas)
		disordered := g.table.Disordered(horizon.Usual)
		status.DisorderedTargets = disordered.Count
		status.DisorderedJobs = disordered.Names
	}
	missed := g.table.MissedScrapes()
	u.deps.Metrics.MissedScrapes.Add(float64(missed))
	u.mu.Lock()
	defer u.mu.Unlock()
	status.MissedScrapes = g.status.MissedScrapes + missed
	status.LastMissed = g.status.LastMissed
	if missed > 0 {
		status.LastMissed = now
	}
	g.status = status
	g.replicas = replicas
}

// seemsToScrape reports whether the group's series should come with `up`. Pushed series often have a job and no
// instance, and agents relay them. So series without an instance count only if Prometheus sends them.
func (u *upkeep) seemsToScrape() bool {
	if u.g.table.LooksScraped() {
		return true
	}
	isPrometheus := func(s tracker.SourceStatus) bool { return s.Sender == "Prometheus" }
	return u.g.table.LooksScrapedWithoutInstance() && slices.ContainsFunc(u.deps.Tracker.Sources(u.g.id), isPrometheus)
}

// replicasAmong returns the standbys that their comparison with the current source has shown to be replicas.
func replicasAmong(list []fill.Comparison) (names []string) {
	for i := range list {
		if list[i].Kinship == fill.Replica {
			names = append(names, list[i].Standby)
		}
	}
	return names
}

// withheldPeriods is for how many minutes samples must be withheld before it is reported.
const withheldPeriods = 5

// bucketsGrace is how much longer the current source may lack targets if the standby names buckets differently. A
// switchover then mixes both names for a scrape or two, which is worse than the holes of a short failure.
const bucketsGrace = 4 * time.Minute

// forSwitchovers returns the parts of the comparisons that the switchover rule needs. The current source does not count
// as lacking the targets that a standby with an older configuration still has.
func forSwitchovers(list []fill.Comparison) map[string]tracker.TargetComparison {
	byStandby := make(map[string]tracker.TargetComparison, len(list))
	for i := range list {
		c := &list[i]
		result := tracker.TargetComparison{LacksTargets: c.StandbyLacks.Count > 0 || c.IsSmaller}
		switch {
		case c.LooksOlder():
		case c.BucketsDiffer:
			result.CurrentLacksFor = max(0, c.CurrentLacks.For-bucketsGrace)
		default:
			result.CurrentLacksFor = c.CurrentLacks.For
		}
		byStandby[c.Standby] = result
	}
	return byStandby
}

// describe adds the results of the comparisons to a status. Each standby is described in only one way. A difference is
// reported only after it has lasted for a time that depends on MaxLag, so that a restart or a rollout raises no alarm.
//
// status.Addresses gets the standbys that are the current source itself behind another network address, and Strangers
// gets the unrelated ones. Configurations gets the replicas whose configuration seems to differ. For the other
// replicas, Lacks says which side lacks targets. Differ is set if the sources do not look like replicas: there are
// Strangers, each side lacks targets of the other, or they share few series. A standby that is behind or not yet
// classified is left out.
func (u *upkeep) describe(list []fill.Comparison, status *FillStatus) {
	current := fsm.ServerOf(u.g.current)
	now := u.deps.Now()
	maxLag := u.deps.Tracker.Policy(u.g.id).MaxLag
	isLasting := func(d fill.Difference) bool { return d.Count > 0 && d.For >= maxLag/2 }
	var ofStandbys []LackingSource
	var changed []fill.Comparison
	differs := false
	for _, c := range list {
		currentLacks := isLasting(c.CurrentLacks)
		standbyLacks := isLasting(c.StandbyLacks)
		// A standby that has missed a reload has old labels, other rules or metrics, or targets that were removed since.
		hasOtherMetrics := isLasting(c.LackedRules) || isLasting(c.StoppedMetrics)
		hasRemovedTargets := currentLacks && c.LooksOlder()
		hasChanged := c.Renamed.Count > 0 || hasOtherMetrics || hasRemovedTargets
		status.OwnTargets = append(status.OwnTargets, c.OwnTargets...)
		switch {
		case c.IsBehind, c.Kinship == fill.Undecided:
		case c.Kinship == fill.SameServer:
			status.Addresses = append(status.Addresses, c.Standby)
		case c.Kinship == fill.Unrelated:
			status.Strangers = append(status.Strangers, c.Standby)
		case hasChanged:
			changed = append(changed, c)
		default:
			if currentLacks {
				status.Lacks = append(status.Lacks, LackingSource{current, c.Standby, true, c.CurrentLacks.Count, c.CurrentLacks.Names})
			}
			if standbyLacks {
				ofStandbys = append(ofStandbys, LackingSource{c.Standby, current, false, c.StandbyLacks.Count, c.StandbyLacks.Names})
			}
			differs = differs || currentLacks && standbyLacks
		}
	}
	status.Lacks = append(status.Lacks, ofStandbys...)
	sharesFew := status.Withheld.Reason == standby.OnlyOnStandby && status.Withheld.Share > 0.9
	status.Differ = lastedFor(&u.differsSince, differs || sharesFew || len(status.Strangers) > 0, now) >= maxLag*3/2
	status.SharesFewSeries = status.Differ && sharesFew
	if lastedFor(&u.changedSince, len(changed) > 0, now) >= 2*maxLag { // a rollout takes a while to reach both
		status.Configurations = changed
	}
}

// lastedFor records in since when a condition became true, and returns how long it has been true, or -1 if it is false.
func lastedFor(since *time.Time, is bool, now time.Time) time.Duration {
	switch {
	case !is:
		*since = time.Time{}
		return -1
	case since.IsZero():
		*since = now
	}
	return now.Sub(*since)
}

const (
	// waitingMax is how long samples may wait on the leader before that is reported.
	waitingMax = time.Minute
	// A new leader and a new current source begin with old requests, and need some seconds to get through them.
	waitingGrace = 15 * time.Second
	// suspensionMemory is how long suspended fills are reported after they have resumed.
	suspensionMemory = 5 * time.Minute
)

// Overload describes a group with which the leader does not keep up.
type Overload struct {
	Group fsm.GroupID
	// Waiting is the age of the oldest buffered request that the leader has not processed yet, or 0 if that request is
	// recent.
	Waiting    time.Duration
	IsBackfill bool // the request is from the current source, not from a standby
	// SkipsFills means that the current source's requests have recently been written without fills, to keep the source
	// from falling behind.
	SkipsFills bool
}

// unreadBacklog is the oldest buffered request that a table has not read.
type unreadBacklog struct {
	arrived int64     // Unix microseconds
	since   time.Time // since when one has been older than waitingGrace; zero if none is
}

// recordUnread records the arrival time of the oldest unread request, which is math.MaxInt64 if the table has read all
// requests. The caller holds mu. It also tracks since when old requests have been waiting, so that overloads can ignore
// a short backlog.
func (u *upkeep) recordUnread(arrived int64) {
	isOld := arrived != math.MaxInt64 && u.ageAt(arrived) > waitingGrace
	u.g.unread.arrived = arrived
	lastedFor(&u.g.unread.since, isOld, u.deps.Now())
}

// ageAt returns how long ago a buffered request arrived. arrived is in Unix microseconds.
func (f *tables) ageAt(arrived int64) time.Duration {
	return f.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(arrived))
}

// Overloads returns the groups whose samples wait on the leader for over a minute, or whose fills are suspended, in order.
func (m *Merger) Overloads() (list []Overload) {
	byGroup := m.tables.overloads()
	for _, source := range m.deps.Standbys.Sources() {
		s := m.switchovers.backfilling(source.Group)
		if s == nil || s.source != source || time.Since(s.found) < waitingGrace || s.isAwaitingRound() {
			continue
		}
		if arrived, ok := m.deps.Standbys.OldestArrival(source); ok && m.tables.ageAt(arrived) > waitingMax {
			skipsFills := byGroup[source.Group].SkipsFills
			byGroup[source.Group] = Overload{Waiting: m.tables.ageAt(arrived), IsBackfill: true, SkipsFills: skipsFills}
		}
	}
	for id, o := range byGroup {
		o.Group = id
		list = append(list, o)
	}
	slices.SortFunc(list, func(a, b Overload) int { return a.Group.Compare(b.Group) })
	return list
}

// overloads returns the groups whose fills were recently suspended, or whose table is more than waitingMax behind in
// reading the standby buffer. The latter counts only after it has been behind for waitingGrace.
func (f *tables) overloads() map[fsm.GroupID]Overload {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.deps.Now()
	byGroup := map[fsm.GroupID]Overload{}
	for id, g := range f.groups {
		o := Overload{SkipsFills: now.Sub(g.suspendedAt) < suspensionMemory}
		hasLasted := !g.unread.since.IsZero() && now.Sub(g.unread.since) >= waitingGrace
		if hasLasted && f.ageAt(g.unread.arrived) > waitingMax {
			o.Waiting = f.ageAt(g.unread.arrived)
		}
		if o != (Overload{}) {
			byGroup[id] = o
		}
	}
	return byGroup
}

// newLateWriter returns the writer of the samples that the tables cannot write in order. It shares their memory limit.
func (f *tables) newLateWriter() *late.Writer {
	d := f.deps
	return late.NewWriter(late.Deps{
		State: d.State, Tables: lateView{f}, Tracker: d.Tracker, Standbys: d.Standbys, Ready: d.Ready, Recent: d.Recent,
		Log: d.Log, Memory: f.memory, Gate: d.Gate, Options: func() *decode.Options { return d.Options().Decode },
		Unlogged: d.Unlogged, Now: d.Now, Logger: d.Logger, Lines: d.Lines,
	})
}

// lateView implements late.Tables.
type lateView struct{ f *tables }

// IsFilling reports whether a group gets fills now: they are enabled, and the group is not pinned.
func (v lateView) IsFilling(id fsm.GroupID) bool { return v.f.isFilling(id) }

// Inspect calls use with the group's table locked. It does nothing if the group has no table, or the table is being
// built.
func (v lateView) Inspect(ctx context.Context, id fsm.GroupID, use func(*fill.Table)) {
	g := v.f.find(id)
	if g == nil {
		return
	}
	if o, err := v.f.tryTable(ctx, g); o != nil || err != nil {
		return
	}
	defer g.release()
	if !g.isClosed {
		use(g.table)
	}
}
