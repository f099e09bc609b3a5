package server

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/problems"
)

const (
	// upkeepInterval is how often the leader looks at the other members.
	upkeepInterval    = time.Second
	baseLevelInterval = 20 * time.Millisecond
)

// upkeep makes changes that need the agreement of all members, while this node leads. It raises the feature level, and forgets destinations
// that no configuration names.
type upkeep struct {
	members         func() []cluster.NodeStatus
	state           *fsm.FSM
	commit          func(ctx context.Context, command any) error
	rejectsWhenFull func() bool
	now             func() time.Time
	logger          *slog.Logger
}

func (u *upkeep) runOnLeader(ctx context.Context) error {
	for range periodic.Ticks(ctx, upkeepInterval) {
		members := u.members()
		if !areAllReachable(members) {
			continue // wait until all members answer: one may have an older version, or a configuration file with more destinations
		}
		if err := u.raiseFeatureLevel(ctx, members); err != nil && ctx.Err() == nil {
			u.logger.Debug("cannot raise the feature level; the leader tries again", "err", err)
		}
		for _, name := range u.findUnusedDestinations(members, u.now()) {
			d, _ := u.state.Destination(name)
			if err := u.commit(ctx, &fsm.DestinationOp{Op: fsm.OpForget, Name: name, Time: u.now().UnixMilli()}); err != nil {
				u.logger.Debug("cannot forget a destination that no configuration names; the leader tries again", "destination", name, "err", err)
				continue
			}
			if d.Backlog.Entries > 0 {
				u.logger.Warn("destination forgotten: no configuration has named it for a day, and its backlog fills the log",
					"destination", name, "discarded_samples", d.Backlog.Samples+d.DeadLetter)
				continue
			}
			u.logger.Info("destination forgotten: no configuration has named it for a day, and its backlog is empty", "destination", name)
		}
	}
	return nil
}

func areAllReachable(members []cluster.NodeStatus) bool {
	return !slices.ContainsFunc(members, func(m cluster.NodeStatus) bool { return !m.Reachable })
}

// awaitBaseLevel raises a new or an old cluster to fsm.BaseLevel. It returns false if ctx ends first. It waits while a
// member that responds does not agree, but not for one that is down: an old release stops when it reads the entry.
func (u *upkeep) awaitBaseLevel(ctx context.Context) bool {
	if u.state.FeatureLevel() >= fsm.BaseLevel {
		return true
	}
	for range periodic.PacedTicks(ctx, func() time.Duration { return baseLevelInterval }) {
		if agreeOnBaseLevel(u.members()) && u.commit(ctx, &fsm.ClusterOp{FeatureLevel: fsm.BaseLevel, Time: u.now().UnixMilli()}) == nil {
			return true
		}
	}
	return false
}

func agreeOnBaseLevel(members []cluster.NodeStatus) bool {
	lead := 0 // of the voters that agree
	for _, m := range members {
		switch {
		case m.Reachable && m.Info.FeatureLevel < fsm.BaseLevel:
			return false
		case m.Voter && m.Reachable:
			lead++
		case m.Voter:
			lead--
		}
	}
	return lead > 0
}

// raiseFeatureLevel commits the highest level that every member supports. New formats are written only at a level that is committed, so an
// old binary never meets an entry that it does not know.
func (u *upkeep) raiseFeatureLevel(ctx context.Context, members []cluster.NodeStatus) error {
	common := fsm.FeatureLevel
	for _, member := range members {
		common = min(common, member.Info.FeatureLevel)
	}
	if common <= u.state.FeatureLevel() {
		return nil
	}
	return u.commit(ctx, &fsm.ClusterOp{FeatureLevel: common, Time: u.now().UnixMilli()})
}

// findUnusedDestinations lists the destinations that may be forgotten. One with a backlog or dead letters stays until
// it alone is about to fill the log, and so to stop the writes for the others.
func (u *upkeep) findUnusedDestinations(members []cluster.NodeStatus, now time.Time) (names []string) {
	all := u.state.Destinations()
	var kept []uint64 // the backlogs of the other destinations
	for _, d := range all {
		if d.Unconfigured == 0 {
			kept = append(kept, d.Backlog.Bytes)
		}
	}
	for _, d := range all {
		isEmpty := d.Backlog.Entries == 0 && d.DeadLetter == 0
		isOld := d.Unconfigured != 0 && now.Sub(time.UnixMilli(d.Unconfigured)) >= problems.UnconfiguredMax
		isFarLargest := len(kept) > 0 && d.Backlog.Bytes/10 > slices.Max(kept)
		isInTheWay := u.rejectsWhenFull() && admission.IsAnyNearlyFull(members) && isFarLargest && !u.mayBeWanted(&d)
		if (isEmpty || isInTheWay) && isOld && len(problems.ConfiguredOn(d.Name, problems.ReadReports(members))) == 0 {
			names = append(names, d.Name)
		}
	}
	return names
}

// mayBeWanted reports whether another destination has the same URL, and has delivered nothing yet. The storage may then
// be down, and the operator may have meant to rename d.
func (u *upkeep) mayBeWanted(d *fsm.Destination) bool {
	return slices.ContainsFunc(u.state.Destinations(), func(other fsm.Destination) bool {
		return other.Name != d.Name && other.URL == d.URL && other.Delivered == 0
	})
}
