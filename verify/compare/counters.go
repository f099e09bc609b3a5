package compare

import (
	"cmp"
	"math"
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// precision is the relative error that a storage may add to a value. VictoriaMetrics keeps about 12 digits.
const precision = 1e-11

// isLower reports whether a is below b by more than a storage's rounding explains.
func isLower(a, b float64) bool { return a < b-precision*math.Abs(b) }

// isCounter reports whether a series is named like a counter, and no server's samples show it to be a gauge. A slight
// decrease shows a gauge, because a counter that is really reset falls much further.
func (x *series) isCounter() bool {
	if !x.traits.Has(holes.Counter) {
		return false
	}
	for _, v := range x.versions {
		for i := 1; i < len(v.Samples); i++ {
			if holes.ShowsGauge(v.Samples[i-1].V, v.Samples[i].V) {
				return false
			}
		}
	}
	return true
}

// showsFall reports whether the server's own samples decrease between from and to, or right next to them. If so, a
// decrease of the counter at that time is a real reset, and not the result of mixing two servers.
func (v *version) showsFall(from, to int64) bool {
	first, _ := search(v.Samples, from)
	last, _ := search(v.Samples, to)
	for i := max(first, 1); i <= min(last+1, len(v.Samples)-1); i++ {
		if v.Samples[i].V < v.Samples[i-1].V {
			return true
		}
	}
	return false
}

// withholdFalls withholds every scrape with a sample that would make a counter decrease. If the servers' clocks differ,
// a later sample of b can be lower than a sample of a, and rate() treats that as a reset.
//
// Withholding a scrape gives other samples new neighbours, so this repeats until nothing changes. It terminates because
// each repeated round has withheld at least one scrape. Series in which each server reads a different counter
// (hasOwnValues) are left to whyWithholdScrape.
func (c *comparison) withholdFalls() {
	counters := slices.DeleteFunc(slices.Clone(c.series), func(x *series) bool {
		return len(x.fills) == 0 || !x.isCounter() || x.hasOwnValues()
	})
	var kept []fill
	for isChanged := true; isChanged; {
		isChanged = false
		for _, x := range counters {
			kept = kept[:0]
			stored := x.stored
			add := func(next fill) {
				var hasWithheld bool
				kept, hasWithheld = c.keepRising(kept, next)
				isChanged = isChanged || hasWithheld
			}
			for _, f := range x.fills {
				for ; len(stored) > 0 && stored[0].T < f.T; stored = stored[1:] {
					add(fill{Sample: stored[0]})
				}
				if f.scrape.withheld == "" {
					add(f)
				}
			}
			if len(stored) > 0 {
				add(fill{Sample: stored[0]})
			}
		}
	}
}

// isStored reports whether f only wraps a stored sample, which withholdFalls mixes with the real fills.
func (f fill) isStored() bool { return f.version == nil }

// keepRising appends next to kept, the stored samples and fills of a counter so far, unless a fill would make the
// counter decrease. In that case it withholds a scrape. If the previous sample is a standby's fill, or next is stored,
// it withholds and removes the previous sample, and checks again. Otherwise it withholds next. A decrease stays if both
// samples are stored, or if the server shows it too. hasWithheld reports whether a scrape was withheld.
func (c *comparison) keepRising(kept []fill, next fill) (_ []fill, hasWithheld bool) {
	for len(kept) > 0 {
		last := kept[len(kept)-1]
		if !isLower(next.V, last.V) {
			break
		}
		if last.isStored() && next.isStored() {
			break
		}
		isLastOfStandby := !last.isStored() && !c.isAuthoritative(last.version.server, last.T)
		isLastToBlame := next.isStored() || isLastOfStandby
		culprit := next
		if isLastToBlame {
			culprit = last
		}
		if culprit.version.showsFall(last.T, next.T) { // the target has restarted
			break
		}
		culprit.scrape.withheld = OtherValues
		if !isLastToBlame {
			return kept, true
		}
		kept = kept[:len(kept)-1]
		hasWithheld = true
	}
	return append(kept, next), hasWithheld
}

// findFalseResets adds a finding wherever a counter decreases in the storage, but on no server.
func (c *comparison) findFalseResets(x *series) {
	isCounter := false
	for i := 1; i < len(x.stored); i++ {
		before, now := x.stored[i-1], x.stored[i]
		if !isLower(now.V, before.V) || now.T == before.T {
			continue
		}
		if !isCounter && !x.isCounter() {
			return
		}
		isCounter = true
		if kind := c.judgeFall(x, before, now); kind != "" {
			c.report(kind, x.versions[0], now.T)
		}
	}
}

// judgeFall classifies a decrease between two stored samples of a counter. It returns "" if the reset is or may be
// real, OtherValues if the servers read different counters under one name, and otherwise FalseReset, which is a fault.
func (c *comparison) judgeFall(x *series, before, now Sample) Kind {
	isWatched := false
	for _, v := range x.versions {
		if v.showsFall(before.T, now.T) {
			return ""
		}
		isWatched = isWatched || len(around(v.Samples, now.T, c.longest)) > 0
	}
	p := x.versions[0].plan
	isUnread := func(s Sample) bool { return p != nil && hasTime(p.scrapes[c.unread], s.T) }
	if !isWatched || isUnread(before) && isUnread(now) { // only a server that cannot be read has seen it
		return ""
	}
	isOfServer := func(s Sample) bool { return isUnread(s) || x.isAllOfOneServer(s) }
	if !isOfServer(before) || !isOfServer(now) {
		return FalseReset
	}
	// If each server scrapes itself, the series shows a different counter after every switchover.
	if x.hasOwnValues() || p != nil && p.target.IsLocal() {
		return OtherValues
	}
	// The counters are also different if the servers' values are further apart than any order of their
	// scrapes explains.
	for _, v := range x.versions {
		if compareWithCounter(v.Samples, before, 1) == outside || compareWithCounter(v.Samples, now, 1) == outside {
			return OtherValues
		}
	}
	return FalseReset
}

// hasOwnValues reports whether each server reads a different counter under this name, as when each scrapes itself.
func (x *series) hasOwnValues() bool {
	p := x.versions[0].plan
	return p != nil && p.hasOwnValues
}

// countersDiffer reports whether, for any counter of the target, one server's values lie outside the range that the
// other server has within about two scrapes. Neither slow scrapes nor normal clock skew explain such a difference. The
// servers then read different counters, and mixing their scrapes would show resets.
func (c *comparison) countersDiffer(p *plan) bool {
	for _, x := range slices.Concat(p.series...) {
		if !x.traits.Has(holes.Counter) || x.traits.Has(holes.MayBeGauge) {
			continue
		}
		var other []Sample
		if len(x.versions) > 1 {
			other = x.versions[1].Samples
		} else if len(p.scrapes[c.unread]) > 0 { // only the storage has that server's values
			other = x.stored
		}
		if areFarApart(x.versions[0].Samples, other) && x.isCounter() {
			return true
		}
	}
	return false
}

// areFarApart reports whether two servers seem to read different counters under one name. counter and other are their
// samples of the series. It tests up to eight samples of other, and at least two must lie outside the range of
// counter's values at about the same time.
func areFarApart(counter, other []Sample) bool {
	const tries, slack = 8, 2
	other = Within(other, SpanOf(counter))
	apart := 0
	for i := 0; i < len(other); i += len(other)/tries + 1 {
		if compareWithCounter(counter, other[i], slack) == outside {
			apart++
		}
	}
	return apart > 1
}

// position is where a value lies, compared with a server's values of a counter at about the same time.
type position int

const (
	incomparable position = iota // the server has no samples around it, or a reset
	inside
	outside
)

// compareWithCounter returns whether the value of s lies inside or outside the range of a counter's values around the
// time of s. The range spans the two neighbouring samples, and slack more on each side. The result is incomparable if s
// has no neighbour on one side, or if the counter has or may have a reset there.
func compareWithCounter(counter []Sample, s Sample, slack int) position {
	i, _ := search(counter, s.T)
	if i == 0 || i == len(counter) {
		return incomparable
	}
	near := counter[max(i-1-slack, 0):min(i+1+slack, len(counter))]
	if !slices.IsSortedFunc(near, func(a, b Sample) int { return cmp.Compare(a.V, b.V) }) {
		return incomparable
	}
	if holes.IsHole(counter[i].T-counter[i-1].T, 2*intervalNear(counter, i)) { // it may hide a reset
		return incomparable
	}
	if isLower(s.V, near[0].V) || isLower(near[len(near)-1].V, s.V) {
		return outside
	}
	return inside
}
