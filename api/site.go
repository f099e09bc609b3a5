package api

import (
	"cmp"
	"time"
)

// siteLagMax is how old a site's newest sample may be, beyond the usual pause between its requests.
const siteLagMax = 5 * time.Minute

// IsLagging reports whether the group is a site that is sending, but only old samples, as after an outage of its link.
func (g *GroupStatus) IsLagging(now time.Time) bool {
	if !g.Site || g.Silent || g.NewestSampleAt.IsZero() {
		return false
	}
	for i := range g.Sources {
		if s := &g.Sources[i]; s.Name == g.Current && !s.IsSilent(now) {
			return now.Sub(g.NewestSampleAt).Seconds() > siteLagMax.Seconds()+s.IntervalSeconds
		}
	}
	return false
}

// DelayText returns "silent" or "lagging" if the group's newest sample is old for one of these reasons, or else "".
func (g *GroupStatus) DelayText(now time.Time) string {
	switch {
	case g.Silent:
		return "silent"
	case g.IsLagging(now):
		return "lagging"
	}
	return ""
}

// CompareSites sorts silent sites first and lagging sites next, each starting with the site whose newest sample is the
// oldest. All other groups compare as equal.
func CompareSites(a, b *GroupStatus, now time.Time) int {
	const silent, lagging, other = 0, 1, 2
	rank := func(g *GroupStatus) int {
		switch {
		case g.Site && g.Silent:
			return silent
		case g.IsLagging(now):
			return lagging
		}
		return other
	}
	if rank(a) == other && rank(b) == other {
		return 0
	}
	return cmp.Or(rank(a)-rank(b), a.NewestSampleAt.Compare(b.NewestSampleAt))
}
