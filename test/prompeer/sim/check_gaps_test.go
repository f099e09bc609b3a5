package sim

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	kindGapUnlisted = "told: a period that the whole group lacks is not listed"
	kindGapInvented = "quiet: a listed gap has samples, or is too short"
)

// checkGaps compares the list of gaps with the periods that the storage lacks of a group, in both directions.
func (o *outcome) checkGaps(g *group) {
	if o.hadWrongClock(g) { // the storage refuses what the log has accepted, and the times are not comparable
		return
	}
	shortest, longest := g.intervals()
	slack := longest.Milliseconds()
	ofGroup, ofDestination := o.missingPeriods(g)
	listed := slices.Concat(ofGroup, ofDestination)
	times := o.scrapeTimes(g, o.stored)
	// The rhythm of a group is known after a few of its intervals.
	watchedFrom := unixMilli(5 * longest)
	for i := 1; i < len(times); i++ {
		lacked := fsm.Period{From: times[i-1], To: times[i]}
		if lacked.To-lacked.From <= fsm.GapThreshold(slack)+slack/2 || lacked.From < max(watchedFrom, times[0]+3*slack) {
			continue
		}
		if rest := longestUnlisted(lacked, listed); rest > slack && !o.hasOtherSamples(g, lacked) {
			o.fail(kindGapUnlisted, g, momentOf(lacked.From), "nothing until %v; listed: %v", momentOf(lacked.To), moments(listed))
		}
	}
	for _, p := range ofGroup {
		isInside := func(t int64) bool { return p.From+slack < t && t < p.To-slack }
		if p.To-p.From <= fsm.GapThreshold(shortest.Milliseconds()*9/10) || slices.ContainsFunc(times, isInside) {
			o.fail(kindGapInvented, g, momentOf(p.From), "listed until %v", momentOf(p.To))
		}
	}
	for _, p := range ofDestination {
		if o.lostWithin(g, p) == 0 {
			o.fail(kindGapInvented, g, momentOf(p.From), "listed for the destination until %v", momentOf(p.To))
		}
	}
}

func (g *group) intervals() (shortest, longest time.Duration) {
	shortest = g.targets[0].interval
	for _, s := range g.series {
		switch {
		case s.target != nil:
			shortest, longest = min(shortest, s.target.interval), max(longest, s.target.interval)
		case g.keeps != keepsAll: // without `up`, rules have a rhythm too
			shortest = min(shortest, ruleInterval)
		}
	}
	return shortest, longest
}

// missingPeriods returns what the list says is missing. The silence after the servers have stopped is no part of it.
func (o *outcome) missingPeriods(g *group) (ofGroup, ofDestination []fsm.Period) {
	for _, gap := range o.gaps {
		switch {
		case gap.Group != nil && *gap.Group != g.id:
		case gap.Destination != "" && gap.Destination != destination:
		case gap.Destination != "":
			ofDestination = append(ofDestination, gap.Missing...)
		default:
			ofGroup = append(ofGroup, gap.Missing...)
		}
	}
	return ofGroup, ofDestination
}

// scrapeTimes returns the times of the stored samples that show a scrape, in order: those of `up`, or else all.
func (o *outcome) scrapeTimes(g *group, d database) []int64 {
	var ofUp, ofAll []int64
	for key, s := range g.series {
		for _, p := range d[key] {
			if (&sample{value: p.value}).isMarker() {
				continue
			}
			ofAll = append(ofAll, p.time)
			if s.kind == up {
				ofUp = append(ofUp, p.time)
			}
		}
	}
	if len(ofUp) == 0 {
		ofUp = ofAll
	}
	slices.Sort(ofUp)
	return slices.Compact(ofUp)
}

// hasOtherSamples says whether rules went on while nothing was scraped: then the group as a whole lacks nothing.
func (o *outcome) hasOtherSamples(g *group, p fsm.Period) bool {
	for key, s := range g.series {
		isInside := func(q point) bool {
			return p.From+2*ruleInterval.Milliseconds() < q.time && q.time < p.To-2*ruleInterval.Milliseconds()
		}
		if s.kind > ownTime && (slices.ContainsFunc(o.stored[key], isInside) || runsThrough(o.stored[key], p)) {
			return true
		}
	}
	return false
}

// runsThrough says whether the results of a rule miss no evaluation from before a period until after it.
func runsThrough(results []point, p fsm.Period) bool {
	reached := p.From
	for _, q := range results {
		if q.time-reached <= ruleInterval.Milliseconds() {
			reached = max(reached, q.time)
		}
	}
	return reached >= p.To
}

// lostWithin counts the samples of a period that the log has accepted, and the storage lacks.
func (o *outcome) lostWithin(g *group, p fsm.Period) (lost int) {
	for key := range g.series {
		for _, logged := range o.logged[key] {
			isStored := func(q point) bool { return q.time == logged.time }
			if p.From <= logged.time && logged.time <= p.To && !slices.ContainsFunc(o.stored[key], isStored) {
				lost++
			}
		}
	}
	return lost
}

// longestUnlisted returns the length of the longest part of a period that lies in no listed one.
func longestUnlisted(p fsm.Period, listed []fsm.Period) (longest int64) {
	slices.SortFunc(listed, func(a, b fsm.Period) int { return int(a.From - b.From) })
	for _, l := range listed {
		if l.To > p.From && l.From < p.To {
			longest = max(longest, l.From-p.From)
			p.From = l.To
		}
	}
	return max(longest, p.To-p.From)
}

func moments(periods []fsm.Period) (list [][2]time.Duration) {
	for _, p := range periods {
		list = append(list, [2]time.Duration{momentOf(p.From), momentOf(p.To)})
	}
	return list
}
