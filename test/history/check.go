package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Rules say which invariants of the package comment a test suspends. The zero value demands all of them.
type Rules struct {
	// Repeats allows samples to arrive twice (H5), because the leader changed or an answer of the storage was lost.
	Repeats bool
	// Relayed allows a test of repeats to share a request (H5), because a central highlander passes it on like any sample.
	Relayed bool
	// Backfill allows samples of a standby to arrive (H3), because a switchover may fill a gap with buffered samples.
	Backfill bool
	// PerSource checks order and growing values (H4 and H7) for each source alone, because samples of two sources may overlap in time.
	PerSource bool
	// AnyOrder allows the samples of a series to arrive in any order (H4), because new samples may overtake a backlog.
	AnyOrder bool
	// Missing says whether an accepted sample may be missing at the storage (H1), for instance because it is a dead letter.
	Missing func(Sample) bool
}

// RepeatProbesMax is how many samples may arrive again as a test of repeats. highlander sends each of them alone, after a
// newer sample of its series, to find out whether the storage accepts that.
const RepeatProbesMax = 8

// AtMost allows any n accepted samples to be missing. It returns a function for Rules.Missing.
func AtMost(n int) func(Sample) bool {
	return func(Sample) bool {
		n--
		return n >= 0
	}
}

// Kind names the invariant that a violation breaks.
type Kind string

// The kinds of violations. The package comment explains the invariants.
const (
	Lost       Kind = "lost"
	Invented   Kind = "invented"
	Standby    Kind = "standby"
	Order      Kind = "order"
	Repeated   Kind = "repeated"
	TwoSources Kind = "two sources"
	Decreased  Kind = "decreased"
)

// Violation is one sample that breaks an invariant.
type Violation struct {
	Kind   Kind
	Source string
	Sample Sample
	Detail string
}

func (v Violation) String() string {
	return fmt.Sprintf("%s: %s at %d = %v of source %q: %s",
		v.Kind, v.Sample.Series, v.Sample.Time, v.Sample.Value, v.Source, v.Detail)
}

// origin says which source sent a sample, and what the answers to all requests with this sample prove.
type origin struct {
	source   string
	outcome  outcome
	received bool
}

// Check returns every violation of the rules. Lost samples come last, sorted by series and time.
func Check(h History, rules Rules) []Violation {
	c := checker{rules: rules, origins: origins(h), heads: map[string]Sample{}, owners: map[instant]owner{}}
	c.alone = maps.Clone(h.Alone)
	if rules.AnyOrder {
		h.Received = slices.SortedStableFunc(slices.Values(h.Received), func(a, b Sample) int { return cmp.Compare(a.Time, b.Time) })
	}
	for _, s := range h.Received {
		c.checkReceived(s)
	}
	c.findLosses()
	return c.found
}

// origins returns the origin of each sample that was sent. If several requests have the same sample, the strongest outcome counts:
// accepted, then uncertain, then standby.
func origins(h History) map[Sample]*origin {
	all := map[Sample]*origin{}
	for _, r := range h.Requests {
		outcome := r.outcome()
		for _, s := range r.Samples {
			known, ok := all[s]
			switch {
			case !ok:
				all[s] = &origin{source: r.Source, outcome: outcome}
			case outcome == accepted || known.outcome == standby:
				known.outcome = outcome
			}
		}
	}
	return all
}

type instant struct {
	series string
	time   int64
}

type owner struct {
	source string
	value  float64
}

type checker struct {
	rules   Rules
	origins map[Sample]*origin
	heads   map[string]Sample // by series, or by source and series: the newest sample that has arrived
	owners  map[instant]owner
	alone   map[Sample]int // arrivals in a request of their own that have not explained a repeat
	probes  int
	found   []Violation
}

func (c *checker) report(kind Kind, source string, s Sample, detail string) {
	c.found = append(c.found, Violation{kind, source, s, detail})
}

func (c *checker) checkReceived(s Sample) {
	from, ok := c.origins[s]
	if !ok {
		c.report(Invented, "", s, "nobody sent it")
		return
	}
	if from.received {
		wasAlone := c.alone[s] > 0
		isProbe := (wasAlone || c.rules.Relayed) && c.heads[c.headKey(s, from.source)].Time > s.Time && c.probes < RepeatProbesMax
		if isProbe {
			c.probes++
		}
		if isProbe && wasAlone {
			c.alone[s]--
		}
		if !c.rules.Repeats && !isProbe {
			c.report(Repeated, from.source, s, "arrived before")
		}
		return
	}
	from.received = true
	if from.outcome == standby && !c.rules.Backfill {
		c.report(Standby, from.source, s, "every answer was 202")
	}
	c.checkFirstDelivery(s, from.source)
}

// checkFirstDelivery compares a sample, when it arrives for the first time, with earlier samples of its series.
func (c *checker) checkFirstDelivery(s Sample, source string) {
	at := instant{s.Series, s.Time}
	if o, taken := c.owners[at]; taken {
		kind := Order
		if o.source != source {
			kind = TwoSources
		}
		c.report(kind, source, s, fmt.Sprintf("source %q delivered %v for the same time", o.source, o.value))
		return
	}
	c.owners[at] = owner{source, s.Value}
	key := c.headKey(s, source)
	head, ok := c.heads[key]
	if ok && s.Time <= head.Time {
		c.report(Order, source, s, fmt.Sprintf("time %d was delivered before", head.Time))
		return
	}
	if ok && s.Value < head.Value {
		c.report(Decreased, source, s, fmt.Sprintf("%v was delivered before", head.Value))
	}
	c.heads[key] = s
}

func (c *checker) headKey(s Sample, source string) string {
	if c.rules.PerSource {
		return source + "\x00" + s.Series
	}
	return s.Series
}

func (c *checker) findLosses() {
	var lost []Violation
	for s, from := range c.origins {
		if from.received || from.outcome != accepted {
			continue
		}
		if c.rules.Missing != nil && c.rules.Missing(s) {
			continue
		}
		lost = append(lost, Violation{Lost, from.source, s, "acknowledged and not at the storage"})
	}
	slices.SortFunc(lost, func(a, b Violation) int {
		return cmp.Or(cmp.Compare(a.Sample.Series, b.Sample.Series), cmp.Compare(a.Sample.Time, b.Sample.Time))
	})
	c.found = append(c.found, lost...)
}
