package egress

import (
	"context"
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

// movedBacklog is a destination's backlog that may have moved series.
type movedBacklog struct {
	name  string // dest may still have its former one
	dest  *fsm.Destination
	rules []*relabel.Config // the present ones
	spans moved.Spans
}

// history returns the recorded changes, followed by the planned ones, under the names that apply after the update.
func (u *update) history(recorded, planned []fsm.Change) moved.History {
	all := slices.Concat(recorded, planned)
	for i := range recorded {
		all[i].Destination = u.newName(all[i].Destination)
	}
	return moved.Read(all)
}

// findLostMoves returns the backlogs whose moved series the update would give up.
func (u *update) findLostMoves(recorded []fsm.Change, targets map[string]*target) (lost []movedBacklog) {
	history := sync.OnceValue(func() moved.History {
		planned := u.changes()
		for i := range planned { // as if nothing were given up, and as if rules that are not known kept all series
			p := &planned[i]
			p.After.Account, p.After.Login = p.Before.Account, p.Before.Login
			if moved.IsHash(p.Before.Rules) {
				p.Before.Rules = moved.Encode(nil)
			}
		}
		return u.history(recorded, planned)
	})
	for _, to := range u.Destinations {
		if d := u.before[to.Name]; d != nil && givesUpMoves(d, &to) {
			lost = append(lost, movedBacklog{to.Name, d, targets[to.Name].WriteRelabelConfigs, history().Find(to.Name)})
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
	filter := &payload.Filter{Protocol: wire.V2, Relabel: m.rules, Spans: func() moved.Spans { return m.spans }}
	decoder, debts, decoded := filter.NewDecoder(), dest.Debts(), 0
	_, lowest := backlog.Lowest(&dest)
	for _, span := range m.spans.MovedAfter(lowest) {
		after := max(lowest+1, span.From) - 1
		for b, err := range e.log.Read(ctx, backlog.Lane{}, after, min(span.End-1, e.options.State.Applied())) {
			if err != nil {
				return err
			}
			if !b.IsInBacklogs() || b.Counts.Samples() == 0 || len(debts.LanesOwing(b.Group, b.Index, b.Late)) == 0 {
				continue
			}
			takers := span.Takers()
			if decoded += len(b.Body); decoded <= movedSearchBytes {
				decoder.Contents(b)
				takers = decoder.Takers()
			}
			if len(takers) > 0 && !visit(b, takers) {
				return nil
			}
		}
	}
	return nil
}

// findTakers returns the destinations to which waiting series have moved.
func (e *Egress) findTakers(ctx context.Context, m movedBacklog) (found []string) {
	// Reading fails only if the backlog is being delivered or skipped.
	_ = e.visitMoved(ctx, m, func(b *backlog.Batch, takers []string) bool {
		found = slices.Compact(slices.Sorted(slices.Values(append(found, takers...))))
		return len(found) < len(m.spans.At(b.Index).Takers())
	})
	return found
}

// searchNextBacklog finds the moved series for the status. It searches at most one backlog, because it holds up all
// other changes. The caller holds startStop.
func (e *Egress) searchNextBacklog(ctx context.Context, destinations []fsm.Destination) {
	for i := range destinations {
		d := &destinations[i]
		m := e.memories[d.Name]
		if m == nil || m.isSearched || len(m.spans.Load().MovedAfter(0)) == 0 {
			continue
		}
		m.takers.Store(e.findTakers(ctx, movedBacklog{d.Name, d, m.target.WriteRelabelConfigs, m.spans.Load()}))
		m.isSearched = true
		return
	}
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
			"destination", m.name, "reason", cause)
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
	e.haltLanes(cursor.Drop{Log: e.log, Destination: name, To: afterAll, WithReplay: true})
	dest, _ := e.options.State.Destination(name)
	spans := moved.Read(e.options.State.Changes()).Find(name)
	if _, lowest := backlog.Lowest(&dest); len(spans.MovedAfter(lowest)) == 0 {
		return fmt.Errorf("the backlog of %q has no series that have moved to another destination", name)
	}
	if err := e.listMovedAsGaps(ctx, movedBacklog{name, &dest, common.target.WriteRelabelConfigs, spans}, DroppedSkipped); err != nil {
		return err
	}
	return e.raft.Commit(ctx, &fsm.Configure{GiveUp: name, Time: e.options.Now().UnixMilli()})
}
