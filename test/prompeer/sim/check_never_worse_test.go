package sim

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// checkDelivered compares the storage with one that got each batch at once and without a fault. It says whether the
// storage has all that the other has.
func (o *outcome) checkDelivered(g *group) (isWhole bool) {
	missing, first, example, lacking := 0, time.Duration(0), "", map[string]bool{}
	refused := o.findRefusedBatches(g)
	if o.hasRefusedLateBatches(g) {
		o.excused[noWindow]++
	}
	hasExpired := false
	for key := range g.series {
		for _, p := range o.dueAtStorage(g, key) {
			at := momentOf(p.time)
			if isShifted := at < 0 || at > o.end+30*time.Minute; isShifted || o.stored.has(key, p) {
				continue
			}
			if o.hasExpired(key, p) { // checkGaps demands that the period is listed
				o.excused[expired]++
				hasExpired = true
				continue
			}
			if refused[o.acceptedAt(key, p)] {
				o.excused[refusedAnyway]++
				continue
			}
			if o.isSecondMarker(g, key, p) {
				o.excused[secondMarker]++
				continue
			}
			lacking[key] = true
			if missing++; missing == 1 || at < first {
				first, example = at, key
			}
		}
	}
	switch {
	case missing == 0:
	case o.counters.Backlog.Entries > 0:
		o.fail(kindUndrained, g, first, "%d samples are missing, first %s; %+v", missing, example, o.counters)
	default:
		o.failUnless(o.excuseForUndelivered(g, len(lacking)), kindUndelivered, g, first,
			"%d are missing, first %s; dead letters %d, dropped %v", missing, example, o.counters.DeadLetter, o.counters.Dropped)
	}
	return missing == 0 && !hasExpired
}

// acceptedAt returns when the log accepted a sample, or the end of time.
func (o *outcome) acceptedAt(key string, p point) time.Duration {
	for _, l := range o.logged[key] {
		if l.time == p.time {
			return l.at
		}
	}
	return math.MaxInt64
}

func (o *outcome) hadWrongClock(g *group) bool {
	return o.lasting == lastsClock || slices.ContainsFunc(o.story, func(e event) bool { return e.kind == eventClocks && e.group == g })
}

// loggedDatabase returns what the log has accepted, as a storage would have it that refuses nothing.
func (o *outcome) loggedDatabase() database {
	d := database{}
	for key, list := range o.logged {
		for _, p := range list {
			d[key] = append(d[key], p.point)
		}
		slices.SortStableFunc(d[key], func(a, b point) int { return cmp.Compare(a.time, b.time) })
		d[key] = slices.CompactFunc(d[key], func(a, b point) bool { return a.time == b.time })
	}
	return d
}

// checkNeverWorse compares the storage with the samples that got 204. Those are what it would have with `fill: false`,
// or if the current server wrote to it directly.
func (v *view) checkNeverWorse() {
	for _, s := range v.all {
		if s.kind == report || s.isNative() && v.storage.DropsHistograms {
			continue
		}
		for _, m := range s.samples {
			if m.isShifted() || v.isStored(m) || !v.isOfCurrent(m) {
				continue
			}
			switch why := v.excuseForMissing(m); {
			case m.isGood():
				v.blame(m, why, kindMissing, "%s: %v", s.key, m)
			case !m.isMarker() && !v.isReplaced(m):
				v.blame(m, why, kindFailureLost, "%s: %v", s.key, m)
			case m.isMarker() && v.isLeftOpen(m):
				v.blame(m, firstOf(why, v.excuseForOpenSeries(m)), kindLeftOpen, "%s: %v", s.key, m)
			}
		}
	}
}

// isReplaced says whether another server's sample of the same series is stored in the place of an `up` = 0.
func (v *view) isReplaced(m *sample) bool {
	within := (m.series.target.interval*3/2 + v.group.skew()).Milliseconds()
	near := between(v.stored[m.series], m.time-within, m.time+within)
	return slices.ContainsFunc(near, func(other *sample) bool { return other.from != m.from })
}

// isLeftOpen says whether a series that a marker ended has neither a marker nor a sample for minutes.
func (v *view) isLeftOpen(marker *sample) bool {
	patience := 4 * time.Minute
	if t := marker.series.target; t != nil { // a slow job goes on only with its next scrape
		patience = max(patience, t.interval*3/2)
	}
	later := between(v.stored[marker.series], marker.time, marker.time+patience.Milliseconds())
	return len(later) == 0 && v.visibleAt(marker.series, marker.time) != nil && momentOf(marker.time) < v.end-v.group.late-patience
}
