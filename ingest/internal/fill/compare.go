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
	// IsSmaller says that the standby has never scraped a target that the current source has scraped well lately.
	IsSmaller bool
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

// Compare compares each standby with the current source. horizon is Horizon.Usual.
func (t *Table) Compare(horizon int64) (list []Comparison) {
	for i := range t.sources {
		standby := sourceID(i + 1)
		if standby == t.current {
			continue
		}
		c, longest := Comparison{Standby: t.sources[i].name}, int64(0)
		for k := range t.targets.list {
			g := &t.targets.list[k]
			ofCurrent, ofStandby := g.presenceOf(t.current), g.presenceOf(standby)
			if ofStandby.newest() == never && !ofCurrent.hasLeft && ofCurrent.good > max(never, horizon-stepMax) {
				c.IsSmaller = true
			}
			if g.step.interval() > 0 {
				// A lack lasts only as far as the standby has sent. Beyond that it is silent, as during a restart.
				c.StandbyLacks.add(g, t.sinceResumed(ofStandby), ofCurrent, horizon, min(t.clock, t.sources[i].buffered))
				// The log does not show what the current source scraped while it was a standby, nor a scrape that another
				// source's has stood for.
				ofCurrent.good = max(ofCurrent.good, t.since-g.interval()/2)
				c.CurrentLacks.add(g, t.sinceResumed(ofCurrent), ofStandby, horizon, t.clock)
				longest = max(longest, g.interval())
			}
		}
		c.IsBehind = t.sources[i].buffered < horizon-longest
		list = append(list, c)
	}
	return list
}

// sinceResumed returns a presence in which nothing is missed before the source began to scrape, or began again. A server
// that starts needs a whole interval to reach each target.
func (t *Table) sinceResumed(p presence) presence {
	if p.source != 0 {
		p.good = max(p.good, t.source(p.source).resumed)
	}
	return p
}

// add counts a target if one source has missed two scrapes of it in a row, and the other one has had both and still
// scrapes it. So a target that ends is not lacked. A scrape is missed if it has failed, or should have ended by the horizon.
func (l *Lack) add(g *target, own, other presence, horizon, now int64) {
	from, interval := max(own.good, other.since), g.interval()
	missedUpTo := max(own.failed, horizon-max(own.took, other.took)-interval/2)
	goesOn := other.good-from > 2*interval-interval/8 && !other.hasLeft && !isHole(horizon-other.good, interval)
	if !goesOn || !isHole(missedUpTo-from, interval) {
		return
	}
	l.Targets++
	l.For = max(l.For, time.Duration(min(now, other.good+interval)-max(own.good+interval, other.since))*time.Millisecond)
	l.Jobs = addJob(l.Jobs, g.job)
}

func addJob(jobs []string, job string) []string {
	if at, known := slices.BinarySearch(jobs, job); !known && at < jobsMax {
		return slices.Insert(jobs[:min(len(jobs), jobsMax-1)], at, job)
	}
	return jobs
}

// Disordered describes the targets that get no fills, because the sources' counters contradict their timestamps. It
// leaves out those on localhost, which are different things for each server. horizon is Horizon.Usual.
func (t *Table) Disordered(horizon int64) (l Lack) {
	for i := range t.targets.list {
		if g := &t.targets.list[i]; !g.isLocal && t.blamesClocks(g, horizon) {
			l.Targets, l.Jobs = l.Targets+1, addJob(l.Jobs, g.job)
		}
	}
	return l
}

// SharesFewSeries says whether the current source and the standbys both send series, and less than a tenth of them are
// the same. Of a large table it looks at evenly spaced rows.
func (t *Table) SharesFewSeries() bool {
	var ofCurrent, ofStandbys, shared int
	for i := 0; i < len(t.rows); i += len(t.rows)/rowsPerStep + 1 {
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
