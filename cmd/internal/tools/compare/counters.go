package compare

import (
	"math"
	"slices"

	"github.com/highlander-io/highlander/ingest/holes"
)

// precision is the relative error that a storage may add to a value. VictoriaMetrics keeps about 12 digits.
const precision = 1e-11

func isLower(a, b float64) bool { return a < b-precision*math.Abs(b) }

// isCounter says whether a series has the name of a counter, and no server shows that it is a gauge: a reset leaves
// much less than the value before.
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

// showsFall says whether a server's own samples fall between two times, or at their edges.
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

// withholdFalls withholds each scrape with a sample that would make a counter fall. That gives other samples new
// neighbours, so it goes on until nothing changes. Each round withholds at least one scrape.
func (c *comparison) withholdFalls() {
	counters := slices.DeleteFunc(slices.Clone(c.series), func(x *series) bool { return len(x.fills) == 0 || !x.isCounter() })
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

// keepRising appends a sample to those before it. If the counter would fall, it withholds the fills that are to blame.
// A sample without a version is a stored one.
func (c *comparison) keepRising(kept []fill, next fill) (_ []fill, hasWithheld bool) {
	for len(kept) > 0 {
		last := kept[len(kept)-1]
		if !isLower(next.V, last.V) || last.version == nil && next.version == nil {
			break
		}
		isLastToBlame := next.version == nil || last.version != nil && !c.decides(last.version.server, last.T)
		culprit := next
		if isLastToBlame {
			culprit = last
		}
		if culprit.version.showsFall(last.T, next.T) {
			break
		}
		culprit.scrape.withheld = OtherValues
		if !isLastToBlame {
			return kept, true
		}
		kept, hasWithheld = kept[:len(kept)-1], true
	}
	return append(kept, next), hasWithheld
}

// findFalseResets reports where a counter falls in the storage, and in no server.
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
			c.note(kind, x.versions[0], now.T)
		}
	}
}

func (c *comparison) judgeFall(x *series, before, now Sample) Kind {
	isWatched := false
	for _, v := range x.versions {
		if v.showsFall(before.T, now.T) {
			return ""
		}
		isWatched = isWatched || len(around(v.Samples, now.T, c.longest)) > 0
	}
	if !isWatched { // the sample may be of a server that was not named
		return ""
	}
	// If the first server was ahead of the second by a whole interval, no order of their scrapes explains the fall.
	// They count different things, as when each scrapes itself.
	isOfServer := slices.ContainsFunc(x.versions, func(v *version) bool { return v.indexOf(now) >= 0 })
	for _, v := range x.versions {
		if i := v.indexOf(before); isOfServer && i > 0 && isLower(now.V, v.Samples[i-1].V) {
			return OtherValues
		}
	}
	return FalseReset
}

// indexOf returns the index of a stored sample among the server's, or -1.
func (v *version) indexOf(s Sample) int {
	if i, found := search(v.Samples, s.T); found && !isLower(s.V, v.Samples[i].V) && !isLower(v.Samples[i].V, s.V) {
		return i
	}
	return -1
}
