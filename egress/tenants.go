package egress

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// A tenant with a cursor of its own has nearly caught up when it is at most rejoinEntries batches behind. Then the other tenants wait
	// for it, so that it can share the destination's cursor again.
	rejoinEntries = 256
	// rejoinWithin is how long the other tenants wait. If the tenant has not caught up by then, they wait again after rejoinAgain at the
	// earliest.
	rejoinWithin = time.Second
	rejoinAgain  = 30 * time.Second
	// behindAfter is how many full stretches in a row show that a destination is behind.
	behindAfter = 8
	// floodPart says how much of a stretch one tenant may fill while a destination is behind: 4 means a quarter.
	floodPart = 4
)

// tenants decides which tenants have a cursor of their own. The delivery of a single tenant has none: the pointer is nil.
type tenants struct {
	*delivery
	deferredUpTo map[string]uint64 // by tenant, the last index that was passed to its own cursor; perhaps not yet committed
	waited       time.Time         // when the others last waited in vain for a tenant to catch up
}

// leaveOutTenants leaves the tenants with cursors of their own out of a stretch. While the destination is behind, a tenant that fills much
// of the stretch gets a cursor of its own as well: then the other tenants do not wait for it.
func (t *tenants) leaveOutTenants(ctx context.Context, next *stretch) {
	if t == nil {
		return
	}
	behind := t.pace.isBehind()
	for _, tp := range slices.Clone(next.byTenant) {
		floods := behind && floodPart*tp.backlog.Samples > next.samples
		if t.keepsOwnCursor(ctx, tp.name) || floods && t.hasOtherTenants(tp.name) && t.hasRoomForCursor() {
			t.separateTenant(next, tp)
		}
	}
}

// keepsOwnCursor says whether a tenant's samples are left to its own cursor. If a tenant has nearly caught up, the others wait for it.
// Without that, new samples would always keep the tenant a little behind.
func (t *tenants) keepsOwnCursor(ctx context.Context, tenant string) bool {
	timer := time.NewTimer(rejoinWithin)
	defer timer.Stop()
	for {
		changed := t.State.Changed()
		d, _ := t.State.Destination(t.destination)
		own, apart := d.Tenants[tenant]
		if !apart && d.Cursor >= t.deferredUpTo[tenant] {
			return false
		}
		if own.Backlog.Entries > rejoinEntries || time.Since(t.waited) < rejoinAgain || !t.delivers(tenant) {
			return true
		}
		select {
		case <-changed:
		case <-timer.C:
			t.waited = time.Now()
			return true
		case <-ctx.Done():
			return true
		}
	}
}

// separateTenant removes a tenant's part from a stretch, and leaves it to the tenant's own cursor. Samples of the part that were already
// delivered are sent again.
func (t *tenants) separateTenant(next *stretch, tp *tenantPart) {
	next.byTenant = slices.DeleteFunc(next.byTenant, func(other *tenantPart) bool { return other == tp })
	next.tally.deferToTenant(tp.name, tp.backlog.Plus(tp.unread.takenFromBacklog()))
	t.deferredUpTo[tp.name] = next.to
}

// hasOwnCursor says whether a tenant has a cursor of its own, or will have one.
func (t *tenants) hasOwnCursor(tenant string) bool {
	if t == nil {
		return false
	}
	cursor, _, _, apart := t.State.Cursors(t.destination, tenant)
	return apart || t.deferredUpTo[tenant] > cursor
}

// hasOtherTenants says whether there are other tenants without a cursor of their own.
func (t *tenants) hasOtherTenants(tenant string) bool {
	return t != nil && slices.ContainsFunc(t.State.Tenants(), func(other string) bool { return other != tenant && !t.hasOwnCursor(other) })
}

// hasRoomForCursor says whether one more tenant may get a cursor.
func (t *tenants) hasRoomForCursor() bool {
	d, _ := t.State.Destination(t.destination)
	maps.DeleteFunc(t.deferredUpTo, func(_ string, index uint64) bool { return index <= d.Cursor })
	n := len(d.Tenants)
	for name := range t.deferredUpTo {
		if _, known := d.Tenants[name]; !known {
			n++
		}
	}
	return n < fsm.TenantsMax
}

// refusesTenant says whether a destination refuses or limits the sender of a request, whatever its samples are.
func refusesTenant(a client.Answer) bool {
	return a.Outcome == client.NotAllowed || a.Outcome == client.Limited
}

// separateRefusedTenants gives refused tenants a cursor of their own if the destination accepts others. If it accepts none, a pause begins.
// open has the requests whose samples are undecided. The function returns those that must be sent again.
func (s *session) separateRefusedTenants(ctx context.Context, next *stretch, open []*request) ([]*request, error) {
	for {
		// A limited tenant comes first: the destination may accept a smaller request of it, and that decides about the other tenants.
		i := slices.IndexFunc(open, func(r *request) bool { return r.answer.Outcome == client.Limited })
		if i < 0 {
			i = slices.IndexFunc(open, func(r *request) bool { return refusesTenant(r.answer) })
		}
		if i < 0 {
			return open, nil
		}
		r := open[i]
		away, answer := r.tenant, r.answer
		others, err := s.acceptsOtherTenants(ctx, next, away)
		if err != nil {
			return nil, err
		}
		if !others || !s.tenants.hasRoomForCursor() {
			s.pauseForTenant(answer)
			if s.mustRereadBatches(r) {
				return nil, errRereadBatches
			}
			if answer.Outcome == client.Limited && r.samples > samplesSmall { // perhaps the destination never accepts so many samples at once
				if _, err := s.searchRefusedSeries(ctx, next, r, true); err != nil {
					return nil, err
				}
				open = slices.Delete(open, i, i+1)
				continue
			}
			for _, r := range open {
				r.answer = client.Answer{}
			}
			return open, nil
		}
		s.logger.Warn("destination refuses a tenant, samples of other tenants are delivered", "tenant", away.name, "err", answer.String())
		s.tenants.separateTenant(next, away)
		open = slices.DeleteFunc(open, func(r *request) bool { return r.tenant == away })
	}
}

// pauseForTenant begins a pause because the destination refuses or limits a tenant. The status shows the answer.
func (d *delivery) pauseForTenant(a client.Answer) {
	state := Blocked
	if a.Outcome == client.Limited {
		state = Retrying
	}
	d.pauseAfter(state, a.String(), a.RetryAfter)
}

// acceptsOtherTenants says whether the destination accepts samples of another tenant. If it has accepted none of this stretch, one sample
// from further on in the log is sent.
func (s *session) acceptsOtherTenants(ctx context.Context, next *stretch, away *tenantPart) (bool, error) {
	if !s.tenants.hasOtherTenants(away.name) {
		return false, nil
	}
	if slices.ContainsFunc(next.byTenant, func(tp *tenantPart) bool { return tp != away && tp.accepted.Load() }) {
		return true, nil
	}
	other, _, err := s.findSampleOfOtherSeries(ctx, next, func(tenant string) bool {
		wasTried := func(tp *tenantPart) bool { return tp.name == tenant && len(tp.requests) > 0 }
		return !s.tenants.hasOwnCursor(tenant) && !slices.ContainsFunc(next.byTenant, wasTried)
	})
	if err != nil || other == nil {
		return false, err
	}
	answer, err := s.sendRequest(ctx, other)
	return acceptsSamples(answer), err
}
