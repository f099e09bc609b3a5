package merge

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/tracker"
)

const (
	ticksToCompare     = 2  // ticks between two comparisons of the sources' targets
	ticksToCountShared = 20 // ticks between two counts of the series that they share
)

// FillStatus is what the leader's table of series says about a group with a standby.
type FillStatus struct {
	Group  fsm.GroupID
	Series int  // number of series in the table
	IsFull bool // the tables are at Options.FillBytes, so some series of this group are not filled
	// MissedScrapes counts the scrapes of targets that no source had in time, since the group has a table on this leader.
	MissedScrapes uint64
	LastMissed    time.Time
	// Lacks lists the sources that have lacked targets for half of the policy's MaxLag, the current source first.
	Lacks []LackingSource
	// Differ says that the sources have not looked like replicas for twice MaxLag: each lacks targets of the other, or
	// SharesFewSeries is true.
	Differ          bool
	SharesFewSeries bool
	// Strangers are the standbys that share no target with the current source. All that they send is stored.
	Strangers []string
	// LacksUp says that no source has sent the metric `up` for twice MaxLag. Then there are no scrapes to fill or compare.
	LacksUp bool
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

// compare compares the sources of the group, for the switchover rule and for the status.
func (u *upkeep) compare(countsShared bool) {
	g, now := u.g, u.deps.Now()
	status := FillStatus{Series: g.table.Series(), IsFull: g.table.IsFull()}
	horizon, hasHorizon := u.horizon()
	switch {
	case !u.isFilling(g.id):
		u.differsSince = time.Time{}
		u.hadUpAt = now
	case hasHorizon:
		if g.table.HasTargets() || len(u.standbysOf(g)) == 0 {
			u.hadUpAt = now
		}
		status.LacksUp = now.Sub(u.hadUpAt) >= 2*u.deps.Tracker.Policy(g.id).MaxLag
		status.Strangers = g.table.Strangers()
		if countsShared {
			u.sharesFew = g.table.SharesFewSeries()
		}
		u.noteComparisons(g.table.Compare(horizon.Usual), &status)
		disordered := g.table.Disordered(horizon.Usual)
		status.DisorderedTargets, status.DisorderedJobs = disordered.Targets, disordered.Jobs
	}
	missed := g.table.MissedScrapes()
	u.deps.Metrics.MissedScrapes.Add(float64(missed))
	u.mu.Lock()
	defer u.mu.Unlock()
	if status.MissedScrapes, status.LastMissed = g.status.MissedScrapes+missed, g.status.LastMissed; missed > 0 {
		status.LastMissed = now
	}
	g.status = status
}

func (u *upkeep) noteComparisons(list []fill.Comparison, status *FillStatus) {
	g, now, maxLag := u.g, u.deps.Now(), u.deps.Tracker.Policy(u.g.id).MaxLag
	forRule := make(map[string]tracker.TargetComparison, len(list))
	var ofStandbys []LackingSource
	differs := false
	for _, c := range list {
		forRule[c.Standby] = tracker.TargetComparison{
			LacksTargets: c.StandbyLacks.Targets > 0 || c.IsSmaller, CurrentLacksFor: c.CurrentLacks.For,
		}
		if c.IsBehind {
			continue
		}
		currentLacks := c.CurrentLacks.Targets > 0 && c.CurrentLacks.For >= maxLag/2
		standbyLacks := c.StandbyLacks.Targets > 0 && c.StandbyLacks.For >= maxLag/2
		if currentLacks {
			status.Lacks = append(status.Lacks, LackingSource{g.current, c.Standby, true, c.CurrentLacks.Targets, c.CurrentLacks.Jobs})
		}
		if standbyLacks {
			ofStandbys = append(ofStandbys, LackingSource{c.Standby, g.current, false, c.StandbyLacks.Targets, c.StandbyLacks.Jobs})
		}
		differs = differs || currentLacks && standbyLacks || u.sharesFew
	}
	u.deps.Tracker.NoteTargets(g.id, g.epoch, forRule)
	switch {
	case !differs:
		u.differsSince = time.Time{}
	case u.differsSince.IsZero():
		u.differsSince = now
	}
	status.Lacks = append(status.Lacks, ofStandbys...)
	status.Differ = differs && now.Sub(u.differsSince) >= maxLag*3/2
	status.SharesFewSeries = status.Differ && u.sharesFew
}
