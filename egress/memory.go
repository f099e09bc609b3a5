package egress

import (
	"github.com/highlander-io/highlander/egress/flow"
	"github.com/highlander-io/highlander/egress/plan"
	"github.com/highlander-io/highlander/egress/probe"
	"github.com/highlander-io/highlander/egress/send"
)

// memory holds what this leader has learned about a destination. All of the destination's lanes share it.
type memory struct {
	target *target // nil: the leader's configuration file does not name the destination

	// These fields survive a change of the destination's settings.
	metrics  *send.Metrics
	evidence *flow.Evidence
	drops    *flow.Drops
	share    *plan.Share
	budget   *plan.Budget

	// These fields are reset when the settings change. Without a target, only refused and refusedLate are set.
	refused *probe.Refused
	// refusedLate is for late batches. Their refusal says nothing about the live samples of a series.
	refusedLate *probe.Refused
	limits      flow.Limits
	pace        *flow.Pace
	gate        *flow.Gate
	repeats     *probe.Repeats
	claim       *probe.Claim
}

// memoryFor returns what this leader has learned about a destination with the settings t. If the settings have changed,
// it starts afresh with what depends on them, such as the measured speed and the refused series. t is nil if the
// configuration file does not name the destination. The caller holds startStop.
func (e *Egress) memoryFor(name string, t *target) *memory {
	old := e.memories[name]
	if old != nil && old.target == t {
		return old
	}
	if e.metrics[name] == nil {
		e.metrics[name] = send.NewMetrics(e.options.Registerer, name)
	}
	m := &memory{target: t, metrics: e.metrics[name], refused: probe.NewRefused(e.options.Now)}
	m.refusedLate = probe.NewRefused(e.options.Now)
	if old != nil {
		m.evidence = old.evidence
		m.drops = old.drops
		m.share = old.share
		m.budget = old.budget
	} else {
		m.evidence = flow.NewEvidence()
		m.drops = flow.NewDrops(e.options.Logger.With("destination", name), e.options.Now)
		m.share = plan.NewShare()
		m.budget = &plan.Budget{}
	}
	if t != nil {
		m.limits = t.limits()
		m.limits.Jitter = e.random
		m.pace = flow.NewPace(m.limits)
		m.gate = flow.NewGate(m.pace)
		m.claim = t.newClaim(e.options.Now)
		m.repeats = t.newRepeats(m.claim)
	}
	e.memories[name] = m
	return m
}

// updateMetrics sets a destination's gauges of concurrent requests and refused series. It must be called only if the
// configuration file names the destination, because there is no gate otherwise.
func (m *memory) updateMetrics() {
	m.refusedLate.Jobs() // it forgets the series that are gone
	refused := 0
	for _, job := range m.refused.Jobs() {
		refused += job.Series
	}
	m.metrics.Set(max(m.gate.TakePeak(), 1), refused)
}
