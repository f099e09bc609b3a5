package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Likeness says whether a stored series with other labels is the one that a server has. The constants are in the order
// of their evidence for that.
type Likeness int

// The degrees of likeness.
const (
	NotThere   Likeness = iota // it has no sample in the absence
	Different                  // it has other values, or is stored beside the series itself
	Possible                   // nothing speaks for or against it
	SameTimes                  // it has the times of a server's scrapes, and a value that never changes
	SameValues                 // it has a server's changing values, or lies between them
)

// LikenessOf compares a stored series with an absent one.
//
// An external label is added at noon. The servers now show the whole morning with that label, and the storage has the
// morning without it. But another site with the same host names differs in one label too, and only values tell the two
// apart.
func (a *Absence) LikenessOf(candidate []Sample) Likeness {
	samples := Within(candidate, a.Period)
	if len(samples) == 0 {
		return NotThere
	}
	if AreSideBySide(candidate, a.Stored) {
		return Different
	}
	var equal []Sample
	unequal := 0
	for _, s := range samples {
		if slices.ContainsFunc(a.Versions, func(v *Series) bool { return indexOf(v.Samples, s) >= 0 }) {
			equal = append(equal, s)
		} else if slices.ContainsFunc(a.Versions, func(v *Series) bool { return hasTime(v.Samples, s.T) }) {
			unequal++
		}
	}
	if len(equal) < evidenceMin || len(equal) < unequal {
		return a.likenessAsCounter(samples)
	}
	if isChanging(equal) {
		return SameValues
	}
	// Sites with the same rule files evaluate them in the same millisecond.
	if a.Series.traits().Has(holes.Rule | holes.Alert) {
		return Possible
	}
	return SameTimes
}

// likenessAsCounter is for samples of a server whose disk has since been emptied. Its counters lie between those of its
// replica. Its gauges prove nothing, and neither does what it has scraped of itself.
func (a *Absence) likenessAsCounter(samples []Sample) Likeness {
	if !a.Series.traits().Has(holes.Counter) {
		return Possible
	}
	var between []Sample
	apart := 0
	for _, s := range samples {
		switch compareWithCounter(a.Series.Samples, s, 1) {
		case inside:
			between = append(between, s)
		case outside:
			apart++
		case incomparable:
		}
	}
	if apart > len(between)/4 {
		if (holes.Address{Instance: a.Series.Instance()}).IsLocal() {
			return Possible
		}
		return Different
	}
	if len(between) >= evidenceMin && isChanging(between) {
		return SameValues
	}
	return Possible
}

// Evidence says how well a series can identify its substitute: 2 for a counter that grows, 1 for a gauge that changes,
// and 0 for a constant.
func (s *Series) Evidence() int {
	switch {
	case !isChanging(s.Samples):
		return 0
	case s.traits().Has(holes.Counter):
		return 2
	}
	return 1
}

// isChanging says whether samples have more than one value.
func isChanging(samples []Sample) bool {
	return slices.ContainsFunc(samples, func(s Sample) bool { return s.V != samples[0].V })
}

// AreSideBySide says whether two stored series were written at the same time, and for longer than a reload overlaps them.
func AreSideBySide(a, b []Sample) bool {
	count := 0
	for k, s := range a {
		i, _ := search(b, s.T)
		if i > 0 && i < len(b) && !holes.IsHole(b[i].T-b[i-1].T, intervalNear(a, k)) {
			count++
		}
	}
	return count >= evidenceMin
}

// addSubstitute takes the samples of a substitute for stored ones.
func (x *series) addSubstitute(samples []Sample) {
	all := slices.Clone(x.stored)
	for _, s := range samples {
		if !hasTime(x.stored, s.T) {
			all = append(all, s)
		}
	}
	SortByTime(all)
	x.stored = all
}

// reportSubstitutes reports the samples under other labels, and then leaves them out: to a query they are another
// series, so they cause neither doubles nor resets in this one.
func (c *comparison) reportSubstitutes(x *series) {
	if len(x.stored) == len(x.storedToday) {
		return
	}
	for _, s := range x.stored {
		if !hasTime(x.storedToday, s.T) {
			c.report(OtherLabels, x.versions[0], s.T)
		}
	}
	x.stored = x.storedToday
}
