package fill

import (
	"slices"
	"time"
)

// Comparison compares the targets of a standby with those of the current source.
type Comparison struct {
	Standby      string
	CurrentLacks Lack // the targets that only the standby scrapes
	StandbyLacks Lack // the targets that only the current source scrapes
	// IsBehind says that the standby is silent or lags, so that StandbyLacks says nothing about its scrapes.
	IsBehind bool
}

// Lack describes the targets that one source does not scrape, and another one does.
type Lack struct {
	Targets int
	For     time.Duration // the longest time since the first missed scrape of one of the targets
	Jobs    []string      // the jobs of the targets, sorted; the first jobsMax
}

const jobsMax = 5

// Compare compares each standby with the current source. horizon is as for Release. If the group has the metric `up`,
// only targets with that metric count.
func (t *Table) Compare(horizon int64) (list []Comparison) {
	hasUp := slices.ContainsFunc(t.targets.list, func(g target) bool { return g.hasUp })
	for i, name := range t.sources {
		standby := sourceID(i + 1)
		if standby == t.current {
			continue
		}
		c, longest := Comparison{Standby: name}, int64(0)
		for k := range t.targets.list {
			if g := &t.targets.list[k]; g.step > 0 && g.hasUp == hasUp {
				ofCurrent, ofStandby := g.scrapesOf(t.current), g.scrapesOf(standby)
				c.CurrentLacks.add(g, ofCurrent, ofStandby, horizon, t.clock)
				c.StandbyLacks.add(g, ofStandby, ofCurrent, horizon, t.clock)
				longest = max(longest, g.step)
			}
		}
		c.IsBehind = t.newest[i] < horizon-longest
		list = append(list, c)
	}
	return list
}

// add counts a target if one source has missed a scrape of it up to the horizon, and the other one still scrapes it.
func (l *Lack) add(g *target, own, other scrapes, horizon, now int64) {
	from := max(own.good, other.holeUntil)
	if isHole(horizon-other.good, g.step) || !isHole(min(horizon, other.good)-from, g.step) {
		return
	}
	l.Targets++
	l.For = max(l.For, time.Duration(now-max(own.good+g.step, other.holeUntil))*time.Millisecond)
	if at, known := slices.BinarySearch(l.Jobs, g.job); !known && at < jobsMax {
		l.Jobs = slices.Insert(l.Jobs[:min(len(l.Jobs), jobsMax-1)], at, g.job)
	}
}

// SharesFewSeries says whether the current source and the standbys both send series, and less than a tenth of them are
// the same.
func (t *Table) SharesFewSeries() bool {
	var ofCurrent, ofStandbys, shared int
	for i := range t.rows {
		r := &t.rows[i]
		if r.idle > 1 || r.has(isAlert) {
			continue
		}
		if r.has(isOfCurrent) {
			ofCurrent++
		}
		if r.seenBy != 0 {
			ofStandbys++
		}
		if r.has(isOfCurrent) && r.seenBy != 0 {
			shared++
		}
	}
	return 10*shared < min(ofCurrent, ofStandbys)
}
