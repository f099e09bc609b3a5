package egress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// movedSearchBytes bounds the bodies that are decoded to find moved series. Any further batch is assumed to have some.
const movedSearchBytes = 16 << 20

// movedBacklog is the part of a destination's backlog that has moved series.
type movedBacklog struct {
	dest  *fsm.Destination
	rules []*relabel.Config // the present ones
	moves *moved.Moves
}

// changesOf returns the changes that a command makes, after all batches.
func (r registry) changesOf(c *fsm.Configure) (list []fsm.Change) {
	for i := range c.Destinations {
		to := &c.Destinations[i]
		if change, isChange := to.ChangeOf(r[cmp.Or(to.FormerName, to.Name)], afterAll); isChange {
			list = append(list, change)
		}
	}
	return list
}

// findLostMoves returns the moved series that c would give up.
func (r registry) findLostMoves(c *fsm.Configure, changes []fsm.Change, targets map[string]*target) (lost []movedBacklog) {
	history := sync.OnceValue(func() moved.History {
		planned := r.changesOf(c)
		for i := range planned { // as if nothing were given up, and as if rules that are not known kept all series
			p := &planned[i]
			if p.After.Account, p.After.Login = p.Before.Account, p.Before.Login; moved.IsHash(p.Before.Rules) {
				p.Before.Rules = moved.Encode(nil)
			}
		}
		return moved.Read(slices.Concat(changes, planned))
	})
	for i := range c.Destinations {
		to := &c.Destinations[i]
		if d := r[cmp.Or(to.FormerName, to.Name)]; d != nil && givesUpMoves(d, to) {
			if moves := history().Find(d.Name); moves != nil {
				lost = append(lost, movedBacklog{d, targets[to.Name].WriteRelabelConfigs, moves})
			}
		}
	}
	return lost
}

// givesUpMoves reports whether a change gives d another account, or replaces rules that were too long to be recorded.
// A new token under the same rules is the same account.
func givesUpMoves(d *fsm.Destination, to *fsm.Configured) bool {
	hasOtherRules := d.Entry.Rules != to.Rules && d.Entry.Rules != moved.Hash(to.Rules)
	return d.URL != to.URL || d.Entry.Account != to.Account || hasOtherRules && (d.Entry.Login != to.Login || moved.IsHash(d.Entry.Rules))
}

// visitMoved calls visit for each waiting batch that has moved series, with their takers, until it returns false.
func (e *Egress) visitMoved(ctx context.Context, m movedBacklog, visit func(b *backlog.Batch, takers []string) bool) error {
	dest := m.dest.WithoutReplay()
	filter := &payload.Filter{Protocol: wire.V2, Relabel: m.rules, Moved: &payload.Moved{}}
	filter.Moved.Set(m.moves)
	decoder, debts, decoded := filter.NewDecoder(), dest.Debts(), 0
	_, lowest := backlog.Lowest(&dest)
	for b, err := range e.log.Read(ctx, backlog.Lane{}, lowest, min(m.moves.End()-1, e.options.State.Applied())) {
		if err != nil {
			return err
		}
		if !b.IsInBacklogs() || b.Counts.Samples() == 0 || len(debts.LanesOwing(b.Group, b.Index, b.Late)) == 0 {
			continue
		}
		takers := m.moves.Takers(b.Index)
		if len(takers) == 0 {
			continue
		}
		if decoded += len(b.Body); decoded <= movedSearchBytes {
			decoder.Contents(b)
			takers = filter.Moved.Takers(b.Index - 1)
		}
		if len(takers) > 0 && !visit(b, takers) {
			break
		}
	}
	return nil
}

// listMovedAsGaps lists the periods of moved series that are given up. They are gaps of the takers, because only their
// rules let a refill restore these series.
func (e *Egress) listMovedAsGaps(ctx context.Context, m movedBacklog, cause string) error {
	periods := map[string]cursor.DroppedPeriods{}
	err := e.visitMoved(ctx, m, func(b *backlog.Batch, takers []string) bool {
		for _, taker := range takers {
			if periods[taker] == nil {
				periods[taker] = cursor.DroppedPeriods{}
			}
			periods[taker].Add(b)
		}
		return true
	})
	for _, taker := range slices.Sorted(maps.Keys(periods)) {
		if err == nil {
			err = e.raft.ListGaps(ctx, periods[taker], taker, cause)
		}
	}
	if err == nil && len(periods) > 0 {
		e.options.Logger.Warn("the backlog's samples of series that have moved to another destination are dropped",
			"destination", m.dest.Name, "reason", cause)
	}
	return err
}

// SkipMoved gives up the series in a destination's backlog that have moved to other destinations. Its present rules then
// drop them. It works on the leader only.
func (e *Egress) SkipMoved(ctx context.Context, name string) error {
	if _, err := e.findDestination(name); err != nil {
		return err
	}
	e.startStop.Lock()
	defer e.startStop.Unlock()
	defer notify(e.changed)
	common := e.currentDelivery(backlog.CommonLane(name))
	if common == nil || common.target == nil || e.quiesced {
		return errNotDelivering
	}
	if e.options.State.FeatureLevel() < fsm.Level10 {
		return errors.New("skipping moved series " + needsLevel10)
	}
	e.haltLanes(cursor.Drop{Log: e.log, Destination: name, To: afterAll, WithReplay: true})
	dest, _ := e.options.State.Destination(name)
	moves := moved.Read(e.options.State.Changes()).Find(name)
	if _, lowest := backlog.Lowest(&dest); lowest+1 >= moves.End() {
		return fmt.Errorf("the backlog of %q has no series that have moved to another destination", name)
	}
	if err := e.listMovedAsGaps(ctx, movedBacklog{&dest, common.target.WriteRelabelConfigs, moves}, DroppedSkipped); err != nil {
		return err
	}
	return e.raft.Commit(ctx, &fsm.Configure{GiveUp: name, Time: e.options.Now().UnixMilli()})
}
