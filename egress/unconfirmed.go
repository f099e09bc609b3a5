package egress

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/cursor"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// Mimir with ingest storage acknowledges a backlog of three hours, and its ingesters then discard all but the last
// hour. This file lists such periods as gaps.

const (
	// inOrderAge is the age up to which a storage without an out-of-order window keeps samples.
	inOrderAge = time.Hour
	// azureAge is the age up to which Azure Monitor keeps samples.
	azureAge = 20 * time.Minute
	// backlogWait is how long a batch must have waited for a working destination to count as backlog. Without it, an
	// import of old samples would count too.
	backlogWait = time.Minute
	// How long the result of testing a storage is used, if it was conclusive and if it was not.
	retestAfter, retestFailedAfter = time.Hour, 30 * time.Second
)

// oldBacklog holds the periods that a destination has acknowledged although they may have been too old for it.
type oldBacklog struct {
	mu      sync.Mutex
	periods cursor.DroppedPeriods

	tests map[string]validationTest // by database; only ListUnconfirmed uses it
}

// validationTest is the result of testing whether a storage may discard old samples that it has acknowledged.
type validationTest struct {
	mayDiscard profile.Fact
	until      time.Time
}

func (b *oldBacklog) add(id fsm.GroupID, p fsm.Period) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.periods == nil {
		b.periods = cursor.DroppedPeriods{}
	}
	b.periods.Extend(id, p)
}

func (b *oldBacklog) take() (periods cursor.DroppedPeriods) {
	b.mu.Lock()
	defer b.mu.Unlock()
	periods, b.periods = b.periods, nil
	return periods
}

// recordIfOld records the part of a delivered backlog that was older than the storage is known to keep.
func (d *delivery) recordIfOld(a *payload.Account) {
	now, accepted := d.raft.Now(), time.UnixMilli(a.Proposed)
	isBacklog := accepted.Before(d.health.Report().Since) || now.Sub(accepted) > backlogWait
	if !isBacklog || d.lane.Purpose == fsm.OfReplay || d.lane.Purpose == fsm.OfLate {
		return
	}
	safeAge := max(inOrderAge, d.target.window())
	if d.target.IsAzureMonitor() {
		safeAge = azureAge
	}
	if limit := d.filter.AgeLimit; limit > 0 && limit <= safeAge { // the old samples were dropped, and are a gap already
		return
	}
	if edge := now.Add(-safeAge).UnixMilli(); a.BeginsBefore(edge) {
		d.memory.oldBacklog.add(a.Group, fsm.Period{From: a.Period.From, To: min(a.Period.To, edge)})
	}
}

// ListUnconfirmed lists the old part of a delivered backlog as a gap, if the storage may have discarded it after
// acknowledging it. It runs on the leader until ctx is done.
func (e *Egress) ListUnconfirmed(ctx context.Context) error {
	for range periodic.Ticks(ctx, time.Second) {
		for lane, d := range e.currentDeliveries() {
			if lane.IsCommon() {
				d.listUnconfirmed(ctx)
			}
		}
	}
	return nil
}

// listUnconfirmed keeps the periods for the next call if the test of the storage or the commit fails.
func (d *delivery) listUnconfirmed(ctx context.Context) {
	old := &d.memory.oldBacklog
	periods := old.take()
	maps.DeleteFunc(periods, func(id fsm.GroupID, p fsm.Period) bool {
		mayDiscard := d.mayDiscardOldSamples(ctx, id.Tenant)
		if mayDiscard == profile.Unknown {
			old.add(id, p)
		}
		return mayDiscard != profile.Yes
	})
	if len(periods) > 0 && d.raft.ListGaps(ctx, periods, d.lane.Destination, fsm.CauseUnconfirmed) != nil {
		for id, p := range periods {
			old.add(id, p)
		}
	}
}

// mayDiscardOldSamples tests each tenant separately, because Mimir's limits are set per tenant.
func (d *delivery) mayDiscardOldSamples(ctx context.Context, tenant string) profile.Fact {
	if d.target.IsAzureMonitor() {
		return profile.Yes
	}
	old, database := &d.memory.oldBacklog, d.memory.profile.Database(tenant)
	if last := old.tests[database]; time.Now().Before(last.until) {
		return last.mayDiscard
	}
	if dest, _ := d.raft.State.Destination(d.lane.Destination); dest.Paused {
		return profile.Unknown
	}
	test := validationTest{d.testValidation(ctx, tenant), time.Now().Add(retestAfter)}
	if test.mayDiscard == profile.Unknown {
		test.until = time.Now().Add(retestFailedAfter)
	}
	if old.tests == nil || len(old.tests) > fsm.GroupsMax {
		old.tests = map[string]validationTest{}
	}
	old.tests[database] = test
	return test.mayDiscard
}

// testValidation returns Yes if the storage acknowledges a sample that is a year old. VictoriaMetrics keeps old
// samples, and vmagent and highlander pass them on, so they are not tested.
func (d *delivery) testValidation(ctx context.Context, tenant string) profile.Fact {
	c := d.target.client
	if c.Profile().Shown().NamesHost == profile.Yes || c.WasHighlander(false) {
		return profile.No
	}
	if buffer, _ := askBuffer(ctx, c, tenant); buffer.IsHighlander {
		return profile.No
	}
	check, err := ageCheck{c, d.target.protocol(), tenant}.offerControl(ctx, d.raft.Now())
	if err != nil {
		return profile.Unknown
	}
	return profile.Known(check.ConfirmsAnyAge && !check.KeepsOldSamples)
}
