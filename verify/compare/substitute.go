package compare

import (
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// Likeness rates whether a stored series with other labels is the same series that a server has. The constants are in
// order of increasing evidence.
type Likeness int

// The degrees of likeness.
const (
	NotThere   Likeness = iota // it has no sample in the absence
	Different                  // it has other values, or is stored beside the series itself
	Possible                   // there is no evidence either way
	SameTimes                  // it has the times of a server's scrapes, and a value that never changes
	SameValues                 // it has a server's changing values, or lies between them
)

// LikenessOf compares a stored series with an absent one.
//
// Suppose an external label is added at noon. The servers now show the whole morning with that label, and the storage
// has the morning without it. But another site with the same host names differs in one label too, and only values tell
// the two apart.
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

// likenessAsCounter rates stored samples that match no server's own, and so may come from a server whose disk has since
// been emptied. That server's counter values lie between those of its replica, so values in between mean SameValues,
// and many outside mean Different. Its gauges and its self-scrapes give no evidence, and are rated Possible.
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

// isChanging reports whether samples have more than one value.
func isChanging(samples []Sample) bool {
	return slices.ContainsFunc(samples, func(s Sample) bool { return s.V != samples[0].V })
}

// AreSideBySide reports whether two stored series were written at the same time, for longer than the overlap that a
// reload causes. If so, they are two different series, and neither is the other under earlier labels.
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

// addSubstitute treats the samples of a substitute as stored samples of the series.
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

// reportSubstitutes adds findings for the samples stored under other labels, and then removes them from x.stored, which
// leaves those under the current labels (storedToday). A query sees them as another series, so they cause neither
// duplicates nor resets in this one.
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
