package sim

import (
	"net/http"
	"slices"
	"time"
)

// knownFault is a fault of the product that is not fixed yet. Its failures are counted, and do not fail a test.
type knownFault struct {
	name string
	// scenario shows it. TestScenarios demands that it still does, so a fix must remove the entry. A fault that needs
	// several causes at once has none; `make sim` names a seed that shows it.
	scenario string
	// explains says whether the fault is the cause of a failure.
	explains func(v *view, f failure) bool
}

// sortOut returns the failures that no known fault explains, and the names of the known faults that have shown.
func (o *outcome) sortOut(failures []failure) (unknown []failure, shown []string) {
	for _, f := range failures {
		known := known
		if f.delivery != nil {
			known = knownOfAccounts
		}
		i := slices.IndexFunc(known, func(k knownFault) bool { return f.group != nil && k.explains(o.views[f.group], f) })
		switch {
		case i < 0 || known[i].name == *showKnown:
			unknown = append(unknown, f)
		case !slices.Contains(shown, known[i].name):
			shown = append(shown, known[i].name)
		}
	}
	return unknown, shown
}

func (f failure) is(kinds ...string) bool { return slices.Contains(kinds, f.kind) }

// known has the faults. Of several that explain a failure, the first one counts.
var known = []knownFault{
	{
		// Without its size, a standby's scrape is compared with the fullest ones of its target. If the target gains series
		// before the hole ends, it looks incomplete.
		name:     "incomplete-without-size",
		scenario: "targets gain series in a hole, and the sizes of their scrapes are not sent",
		explains: func(v *view, f failure) bool {
			return f.is(kindHole, kindFalseDown) && v.group.keeps == keepsUp && v.gainsSeriesInHole(f.target, f.at)
		},
	},
	{
		// The old source's clock is ahead, and its failed scrapes keep out the first good ones of the new source.
		name: "failures-of-a-clock-ahead",
		explains: func(v *view, f failure) bool {
			if !f.is(kindMissing) || f.target == nil {
				return false
			}
			m := f.sample
			old := v.currentAt(m.made - v.group.skew() - guard)
			return old != nil && old.skew-m.from.skew > guard && v.visibleAt(m.series, m.time) == nil
		},
	},
	{
		// The first scrape after the clock of the current source has stepped is not filled.
		name: "hole-at-a-clock-step",
		explains: func(v *view, f failure) bool {
			return f.is(kindHole) && slices.ContainsFunc(v.story, func(e event) bool {
				isJustBefore := e.at <= f.at && f.at < e.at+2*f.target.interval
				return e.kind == eventClocks && e.server == v.currentAt(e.at) && isJustBefore
			})
		},
	},
	{
		// A gauge named like a counter has not fallen yet, and the last scrape of a hole has its spike. That looks like a
		// wrong clock, so the spike is not filled.
		name:     "first-spike-ends-a-hole",
		scenario: "a gauge that is named like a counter has its first spike as a hole ends",
		explains: func(_ *view, f failure) bool {
			if !f.is(kindHole) || f.target.onlySpike == 0 {
				return false
			}
			return f.sample.series.kind == gauge && f.sample.value == spikeValue && f.target.isSpiking(f.at)
		},
	},
	{
		// Without `up`, one believable sample makes the clock of a request count as right. An exporter's own timestamp is one.
		name:     "wrong-clock-without-up",
		scenario: "the clock of the current source steps ahead, beside an exporter's times and without up",
		explains: func(v *view, f failure) bool {
			hasOwnTimes := slices.ContainsFunc(v.group.targets, func(t *target) bool { return t.hasOwnTimes })
			if !f.is(kindHole, kindNotAccepted) || v.group.keeps != keepsNoReport || !hasOwnTimes {
				return false
			}
			_, longest := v.group.intervals()
			showsWrongClock := func(m *sample) bool {
				return m.isShifted() && (m.made-f.at).Abs() <= longest && m.from == v.currentAt(f.at)
			}
			return slices.ContainsFunc(v.all, func(s *series) bool { return slices.ContainsFunc(s.samples, showsWrongClock) })
		},
	},
}

// gainsSeriesInHole says whether a target gets more series between the current source's good scrapes around a moment.
func (v *view) gainsSeriesInHole(t *target, at time.Duration) bool {
	from, until := time.Duration(0), v.end
	for _, s := range v.all {
		for _, m := range s.samples {
			switch scraped := momentOf(m.time); {
			case s.kind != up || s.target != t, !m.isGood(), m.status != http.StatusNoContent:
			case scraped <= at:
				from = max(from, scraped)
			default:
				until = min(until, scraped)
			}
		}
	}
	for turn := 1; t.versionEvery > 0 && time.Duration(turn)*t.versionEvery <= until; turn++ {
		if hasExtraSeries(turn) && time.Duration(turn)*t.versionEvery > from {
			return true
		}
	}
	return false
}
