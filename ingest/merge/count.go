package merge

import (
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// A standby's samples are counted when their request leaves the buffer. The table has recorded their outcomes in the
// request's tally by then. A request that no table has read is unexamined, and its number of samples is an estimate.
// The requests of a spare path are not counted: they are copies that exist only for highlander, so dropping them is not
// a saving.

// countDropped counts the samples of requests that were dropped from the buffer. Each sample is counted under the
// outcome in its request's tally. The requests of a spare path are only copies, and are not counted.
func (m *Merger) countDropped(s standby.Source, items []*standby.Item) {
	if len(items) == 0 || m.deps.Tracker.IsSpare(s.Group, s.Name) {
		return
	}
	var sum standby.Outcomes
	perByte := m.deps.Tracker.SamplesPerByte(s.Group, s.Name)
	rest := m.whyUnexamined(s.Group)
	for _, it := range items {
		for o, samples := range it.Tally.Close(it.EstimateSamples(perByte), rest) {
			sum[o] += samples
		}
	}
	m.deps.Counters.AddOutcomes(s.Group, sum, sum[standby.Stored])
	m.recordWithheldBacklog(s, sum[standby.OldBacklog])
}

// countBackfilled counts the outcomes of a standby's request that a backfill has taken out of the buffer. The group's
// other counters already include these samples, as accepted or deduplicated, and any earlier fills from the request
// too. The last argument of AddOutcomes is the number of such samples, so that a total does not include them twice. A
// request from another path of the current server is not a standby's, and gets no outcomes.
func (m *Merger) countBackfilled(b *backfilled) {
	id := b.Source.Group
	if b.switchover.change.Reason == fsm.ReasonPath || b.item.IsCopy {
		m.deps.Counters.AddOutcomes(id, standby.Outcomes{}, b.deduplicated)
		return
	}
	samples := b.stored + b.deduplicated
	b.item.Tally.AddStoredApart(b.stored)
	outcomes := b.item.Tally.Close(samples, m.whyUnexamined(id))
	filled := outcomes[standby.Stored] - min(b.stored, outcomes[standby.Stored]) // stored before the backfill
	m.deps.Counters.AddOutcomes(id, outcomes, samples+filled)
}

// whyUnexamined returns why a sample of a group's standbys has left the buffer without an outcome. Either fills are
// disabled, or the group is pinned, or the request left before the table had judged the sample.
func (m *Merger) whyUnexamined(id fsm.GroupID) standby.Outcome {
	switch {
	case !m.tables.isEnabled(id):
		return standby.FillsOff
	case !m.tables.isFilling(id):
		return standby.Pinned
	}
	return standby.NotJudged
}

// Pending returns the samples in the standby buffer, by group. The number is estimated for unread requests.
func (m *Merger) Pending() map[fsm.GroupID]uint64 {
	pending := make(map[fsm.GroupID]uint64)
	for _, s := range m.deps.Standbys.Sources() {
		if m.deps.Tracker.IsSpare(s.Group, s.Name) {
			continue
		}
		pending[s.Group] += m.deps.Standbys.EstimateSamples(s, m.deps.Tracker.SamplesPerByte(s.Group, s.Name))
	}
	return pending
}
