package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// Counters adds to the counters that only the leader knows. Origin is a random id of the leadership that counted. Seq numbers the
// commands of one Origin from 1, so that Apply can ignore a command that it has applied before.
type Counters struct {
	Origin string          `json:"origin"`
	Seq    uint64          `json:"seq"`
	Groups []GroupCounters `json:"groups"`
	Time   int64           `json:"time"`
}

func (b *Counters) encodeOrDecode(c *codec) {
	c.names(&b.Origin)
	c.require(b.Origin != "", "no origin")
	c.uints(&b.Seq)
	codeList(c, &b.Groups, (*GroupCounters).encodeOrDecode)
	c.ints(&b.Time)
}

// GroupCounters holds the additions to the counters of one group. Deduplicated, Duplicate and Rejected together must equal the sum of
// Received. Accepted samples are not in it: Apply counts them from the batches.
type GroupCounters struct {
	Group        GroupID                    `json:"group"`
	Received     map[string]uint64          `json:"received,omitempty"` // received samples by source
	Deduplicated uint64                     `json:"deduplicated,omitempty"`
	Duplicate    uint64                     `json:"duplicate,omitempty"`   // samples of requests that the leader recognised as duplicates before it proposed them
	Rejected     map[string]uint64          `json:"rejected,omitempty"`    // rejected samples by reason
	Standby      map[string]StandbyCounters `json:"standby,omitempty"`     // counts of standby requests by source
	Switchovers  []SwitchoverCounters       `json:"switchovers,omitempty"` // additions to the figures of past switchovers
}

func (b *GroupCounters) encodeOrDecode(c *codec) {
	b.Group.encodeOrDecode(c)
	c.countsByName(&b.Received)
	c.uints(&b.Deduplicated, &b.Duplicate)
	c.countsByReason(&b.Rejected)
	codeMapByName(c, &b.Standby, (*StandbyCounters).encodeOrDecode)
	codeList(c, &b.Switchovers, (*SwitchoverCounters).encodeOrDecode)
}

// SwitchoverCounters adds to the figures of one switchover in the group's history. Apply ignores it if the history no longer has a
// switchover with that epoch.
type SwitchoverCounters struct {
	Epoch        uint64 `json:"epoch"`
	Backfilled   uint64 `json:"backfilled,omitempty"`
	Deduplicated uint64 `json:"deduplicated,omitempty"`
	LargestGap   int64  `json:"largest_gap_ms,omitempty"` // largest gap that the switchover left in a series, in milliseconds
}

func (b *SwitchoverCounters) encodeOrDecode(c *codec) {
	c.uints(&b.Epoch, &b.Backfilled, &b.Deduplicated)
	c.ints(&b.LargestGap)
}

// StandbyCounters counts standby requests: Requests = Buffered + Discarded + Backfilled. In a command, Buffered and BufferedBytes are
// changes. They are negative if buffered requests are discarded or backfilled.
type StandbyCounters struct {
	Requests      uint64 `json:"requests,omitempty"`
	Buffered      int64  `json:"buffered,omitempty"`
	BufferedBytes int64  `json:"buffered_bytes,omitempty"`
	Discarded     uint64 `json:"discarded,omitempty"`
	Backfilled    uint64 `json:"backfilled,omitempty"`
}

func (b *StandbyCounters) encodeOrDecode(c *codec) {
	c.uints(&b.Requests, &b.Discarded, &b.Backfilled)
	c.ints(&b.Buffered, &b.BufferedBytes)
}

// Balanced says whether Requests = Buffered + Discarded + Backfilled.
func (b StandbyCounters) Balanced() bool {
	return b.Requests == uint64(b.Buffered)+b.Discarded+b.Backfilled
}

// Add adds the counts in d to b.
func (b *StandbyCounters) Add(d StandbyCounters) {
	b.Requests += d.Requests
	b.Buffered += d.Buffered
	b.BufferedBytes += d.BufferedBytes
	b.Discarded += d.Discarded
	b.Backfilled += d.Backfilled
}

// SampleCounters counts the samples of a group: Received = Accepted + Deduplicated + Duplicate + the sum of Rejected.
type SampleCounters struct {
	Received     uint64
	Accepted     uint64
	Deduplicated uint64
	Duplicate    uint64
	Rejected     map[string]uint64 // rejected samples by reason
}

func (b *SampleCounters) encodeOrDecode(c *codec) {
	c.uints(&b.Received, &b.Accepted, &b.Deduplicated, &b.Duplicate)
	c.countsByName(&b.Rejected)
}

// Balanced says whether Received is the sum of all other counters.
func (b *SampleCounters) Balanced() bool {
	sum, _ := sumCounts(b.Rejected, b.Accepted, b.Deduplicated, b.Duplicate)
	return b.Received == sum
}

// applyTo adds the counts of all groups, or nothing if the counts of one group are wrong. Wrong counts use up their Seq as well: proposing
// them again cannot help.
func (b *Counters) applyTo(s *state, _ uint64) error {
	if !b.rememberIfNew(s) {
		return nil
	}
	named := make(map[GroupID]bool, len(b.Groups))
	for i := range b.Groups {
		g := &b.Groups[i]
		err := g.checkCounts(s.groups.find(g.Group))
		if named[g.Group] {
			err = fmt.Errorf("%w: it comes twice", ErrUnbalanced)
		}
		if err != nil {
			return fmt.Errorf("counters %d of %s: group %q: %w", b.Seq, b.Origin, g.Group.Name, err)
		}
		named[g.Group] = true
	}
	for i := range b.Groups {
		s.groups.addCounters(&b.Groups[i], b.Time)
	}
	return nil
}

// checkCounts returns an error if the counts do not add up, or would make a counter of g negative.
func (b *GroupCounters) checkCounts(g *Group) error {
	received, fits := sumCounts(b.Received)
	if outcome, ok := sumCounts(b.Rejected, b.Deduplicated, b.Duplicate); !fits || !ok || received != outcome {
		return fmt.Errorf("%w: %d samples received, %d accounted for", ErrUnbalanced, received, outcome)
	}
	for name, change := range b.Standby {
		var sum StandbyCounters
		if known := g.FindSource(name); known != nil {
			sum = known.Standby
		}
		if sum.Add(change); !change.Balanced() || sum.Buffered < 0 || sum.BufferedBytes < 0 {
			return fmt.Errorf("%w: source %q: standby requests %+v, which makes %+v", ErrUnbalanced, name, change, sum)
		}
	}
	return nil
}

// addCounters adds the counts of one group. It goes through the sources in order of name, because a new source may push another source out
// of a full group.
func (m *groups) addCounters(b *GroupCounters, at int64) {
	g := m.findOrCreate(b.Group)
	g.noteActivity(at)
	for _, name := range slices.Sorted(maps.Keys(b.Received)) {
		m.findOrAddSource(g, name).Received += b.Received[name]
		g.Samples.Received += b.Received[name]
	}
	g.Samples.Deduplicated += b.Deduplicated
	g.Samples.Duplicate += b.Duplicate
	for reason, n := range b.Rejected {
		addToCount(&g.Samples.Rejected, reason, n)
	}
	for _, name := range slices.Sorted(maps.Keys(b.Standby)) {
		m.findOrAddSource(g, name).Standby.Add(b.Standby[name])
		g.Standby.Add(b.Standby[name])
	}
	m.forgetSources(g) // sources whose last buffered request is gone are no longer needed
	for _, c := range b.Switchovers {
		for i := range g.History {
			if h := &g.History[i]; h.Epoch == c.Epoch {
				h.Backfilled += c.Backfilled
				h.Deduplicated += c.Deduplicated
				h.LargestGap = max(h.LargestGap, c.LargestGap)
			}
		}
	}
}

// origin is a leadership that has committed Counters.
type origin struct {
	name string
	seq  uint64 // Seq of the last Counters command from this leader
}

func (o *origin) encodeOrDecode(c *codec) {
	c.names(&o.name)
	c.uints(&o.seq)
}

// rememberIfNew says whether the command is applied for the first time, and remembers its Seq.
func (b *Counters) rememberIfNew(s *state) bool {
	i := slices.IndexFunc(s.origins, func(o origin) bool { return o.name == b.Origin })
	if i < 0 {
		s.origins = append(s.origins, origin{name: b.Origin})
		s.origins = slices.Delete(s.origins, 0, max(0, len(s.origins)-OriginsMax))
		i = len(s.origins) - 1
	}
	before := s.origins[i].seq
	s.origins[i].seq = max(before, b.Seq)
	return b.Seq > before
}

// addToCount adds n to the count of a reason.
func addToCount(counts *map[string]uint64, reason string, n uint64) {
	if n == 0 {
		return
	}
	if *counts == nil {
		*counts = make(map[string]uint64)
	}
	(*counts)[reason] += n
}

// cloneMap returns a copy of m. The copy is never nil, so that JSON documents show {} and not null.
func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	c := make(map[K]V, len(m))
	maps.Copy(c, m)
	return c
}

// sumCounts returns the sum of all values in a map and of some more numbers. fits is false if the sum overflows.
func sumCounts(counts map[string]uint64, more ...uint64) (sum uint64, fits bool) {
	for _, n := range counts {
		more = append(more, n)
	}
	fits = true
	for _, n := range more {
		sum += n
		fits = fits && sum >= n
	}
	return sum, fits
}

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
