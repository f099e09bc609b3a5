package fsm

import (
	"maps"
	"slices"
)

// StandbySamples counts the samples that a group's standbys have sent, by outcome: Sent = Stored + Covered + Withheld +
// Unexamined + Pending. Counting starts at Level5.
type StandbySamples struct {
	Stored     uint64            `json:"stored,omitempty"`     // as fills, in backfills, or in late batches
	Covered    uint64            `json:"covered,omitempty"`    // the log has their series, with no hole at that time
	Withheld   map[string]uint64 `json:"withheld,omitempty"`   // missing from the log, but unsafe to store; by reason
	Unexamined map[string]uint64 `json:"unexamined,omitempty"` // by reason; these may be estimates
	Pending    uint64            `json:"pending,omitempty"`    // in the standby buffer
	// AlsoReceived is how many of these samples SampleCounters.Received counts too.
	AlsoReceived uint64 `json:"also_received,omitempty"`
}

func (s *StandbySamples) encodeOrDecode(c *codec) {
	c.uints(&s.Stored, &s.Covered, &s.Pending, &s.AlsoReceived)
	c.countsByReason(&s.Withheld)
	c.countsByReason(&s.Unexamined)
}

// Sent returns how many samples a group's standbys have sent, by adding up all outcomes: stored, already in the log
// (Covered), unsafe to store (Withheld), not compared (Unexamined), and still buffered (Pending).
func (s *StandbySamples) Sent() uint64 {
	withheld, _ := sumCounts(s.Withheld)
	sent, _ := sumCounts(s.Unexamined, withheld, s.Stored, s.Covered, s.Pending)
	return sent
}

// Throughput returns how many samples all sources of the group have sent (in), and how many of them were accepted for
// the destinations (out). Standbys' samples are counted only since feature level 5, so the older counts (g.uncounted)
// are subtracted. in leaves out samples that are still in the standby buffer (Pending), and counts those only once that
// are in both g.Samples and g.StandbySamples (AlsoReceived).
func (g *Group) Throughput() (in, out uint64) {
	s := &g.StandbySamples
	in = g.Samples.Received - g.uncounted.received + s.Sent() - s.Pending
	out = g.Samples.Accepted - g.uncounted.accepted
	return max(in-min(in, s.AlsoReceived), out), out
}

// uncounted is a copy of a group's counters at the moment when StandbySamples started counting.
type uncounted struct{ received, accepted uint64 }

// beginStandbySamples saves each group's counters when the cluster reaches feature level 5, which begins to count the
// samples of standbys. Throughput subtracts them, so that all its figures cover the same time.
func (m *groups) beginStandbySamples() {
	for _, g := range m.byID {
		g.uncounted = uncounted{received: g.Samples.Received, accepted: g.Samples.Accepted}
	}
}

// StandbyCounts adds to the StandbySamples of some groups, and replaces their Pending. Origin and Seq work as in
// Counters, and both commands share one sequence. It needs Level5.
type StandbyCounts struct {
	Origin string               `json:"origin"`
	Seq    uint64               `json:"seq"`
	Groups []GroupStandbyCounts `json:"groups"`
}

// GroupStandbyCounts is the part of StandbyCounts for one group.
type GroupStandbyCounts struct {
	Group   GroupID        `json:"group"`
	Samples StandbySamples `json:"samples"`
}

func (b *StandbyCounts) encodeOrDecode(c *codec) {
	c.names(&b.Origin)
	c.require(b.Origin != "", "no origin")
	c.uints(&b.Seq)
	codeList(c, &b.Groups, func(g *GroupStandbyCounts, c *codec) {
		g.Group.encodeOrDecode(c)
		g.Samples.encodeOrDecode(c)
	})
}

// applyTo adds to each group's counters of the samples that its standbys have sent. A command may be proposed twice, so
// it is ignored if its Origin and Seq were seen before. Groups that the state has forgotten are skipped.
func (b *StandbyCounts) applyTo(s *state, _ uint64) error {
	if s.featureLevel < Level5 {
		return needsLevel("counting the samples of standbys", Level5)
	}
	if !(&Counters{Origin: b.Origin, Seq: b.Seq}).rememberIfNew(s) {
		return nil
	}
	for i := range b.Groups {
		if g := s.groups.byID[b.Groups[i].Group]; g != nil {
			g.StandbySamples.add(&b.Groups[i].Samples)
		}
	}
	return nil
}

// add adds the counters of d to s. Pending is a gauge, so it is replaced.
func (s *StandbySamples) add(d *StandbySamples) {
	s.Stored += d.Stored
	s.Covered += d.Covered
	s.AlsoReceived += d.AlsoReceived
	s.Pending = d.Pending
	for _, reason := range slices.Sorted(maps.Keys(d.Withheld)) {
		addToCount(&s.Withheld, reason, d.Withheld[reason])
	}
	for _, reason := range slices.Sorted(maps.Keys(d.Unexamined)) {
		addToCount(&s.Unexamined, reason, d.Unexamined[reason])
	}
}
