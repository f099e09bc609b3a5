package status

import (
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/uptime"
)

// Ingest and egress start from scratch with each leadership. This file combines their status with what the cluster knew
// before: the replicated history, and the previous leader's view.

// deliveryStatus returns the state of delivery to each destination. Egress starts from scratch under each leader. So if
// an outage or another state began under an earlier leader, its start time is taken from the replicated history of
// outages, or from the last view.
func (r *Reporter) deliveryStatus() []egress.Status {
	list, view := r.deps.Egress.Status(), r.view.Load()
	for i := range list {
		if s := &list[i]; s.Configured {
			last := view.destinations[s.Name]
			continueOutage(s, r.deps.State.DeliveryHistory(s.Name), last.State)
			continueState(s, &last)
		}
	}
	return list
}

// continueOutage keeps a destination in its outage if the replicated history shows that the outage is ongoing. A new
// leader has sent nothing yet, so its egress would report the destination as up, and would later date the outage from
// its own first failure. lastState is the state in the previous view. It tells whether the destination was blocked or
// retrying, which the history does not record.
func continueOutage(s *egress.Status, history fsm.DeliveryHistory, lastState string) {
	outage, isOpen := uptime.OpenOutage(history)
	if !isOpen {
		return
	}
	hasOutcome := s.Leading && !s.IsUntried
	if s.State == egress.Up && !hasOutcome && s.Oldest > 0 {
		s.State, s.Error = egress.Retrying, outage.Cause
		if lastState == egress.Blocked {
			s.State = egress.Blocked
		}
	}
	if s.State == egress.Retrying || s.State == egress.Blocked {
		s.Since = time.UnixMilli(outage.From)
	}
}

// continueState keeps the start time of a destination's state of delivery, such as up or paused, if that state has not
// changed. A new leader would otherwise date every state from its own election. last is the destination in the previous
// view; it is empty after a restart of all nodes.
func continueState(s *egress.Status, last *api.DestinationStatus) {
	isSame := last.State == s.State && last.URL == s.URL
	if isSame && !last.Since.IsZero() && (s.Since.IsZero() || last.Since.Before(s.Since)) {
		s.Since = last.Since
		return
	}
	// A pause survives a restart, but its start time does not.
	if s.State == egress.Paused && (last.State == "" || isSame && last.Since.IsZero()) {
		s.Since = time.Time{}
	}
}

// missedScrapes counts the scrapes of a group that no source had.
type missedScrapes struct {
	total uint64
	last  time.Time
	own   uint64 // the part of total that the present table of this node has counted
}

// with returns m plus the missed scrapes that this leader's table has counted since the last view. Each table counts
// from 0, whereas m.total continues across tables and leaders. So only the table's increase over m.own, its count at
// the last view, is added.
func (m missedScrapes) with(table *ingest.FillStatus) missedScrapes {
	if table.MissedScrapes < m.own { // it is a new table
		m.own = 0
	}
	m.total += table.MissedScrapes - m.own
	m.own = table.MissedScrapes
	if !table.LastMissed.IsZero() {
		m.last = table.LastMissed.UTC()
	}
	return m
}

// recordCounted records that the view's totals already include the missed scrapes in these tables. Otherwise the next
// status would add them a second time.
func (v *leaderView) recordCounted(tables []ingest.FillStatus) {
	for i := range tables {
		if m, isKnown := v.missed[tables[i].Group]; isKnown {
			m.own = tables[i].MissedScrapes
			v.missed[tables[i].Group] = m
		}
	}
}

// newestSampleOf returns the time of a source's newest sample. seen is that time according to this leader's ingest, in
// Unix milliseconds, and inherited is that time according to the previous leader. Until this leader has decoded a
// request of a standby, seen is only the standby's newest stored sample, which may be very old. In that case the later
// of the two times is used.
func newestSampleOf(group *fsm.Group, source string, seen int64, inherited time.Time) time.Time {
	newest, stored := timeOf(seen), group.FindSource(source)
	isDecoded := source == group.Current || stored == nil || seen > stored.Newest
	if !isDecoded && inherited.After(newest) {
		return inherited
	}
	return newest
}
