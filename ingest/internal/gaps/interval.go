package gaps

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

const (
	watchedMax = 32
	// A series has an interval after this many equal steps. That of `up` is regular by nature; others may be by chance.
	stepsOfUp, stepsOfOthers = 2, 3
	// irregularTTL is how long a series without an interval keeps its place.
	irregularTTL = 20 * time.Minute
)

// watched is a series of one source. The scrapes of two sources have different offsets.
type watched struct {
	series uint64
	source string
	last   int64
	step   int64 // between its last two samples
	steps  int   // equal ones in a row
	// since is when the first of these steps arrived. An import has regular samples too, but they come all at once.
	since    time.Time
	interval int64 // 0 until it is known
}

// intervalEstimator learns the usual interval of a group: the shortest at which one of its watched series comes.
type intervalEstimator struct {
	interval int64 // milliseconds; 0 for none
	hasUp    bool
	watched  []watched
	// ended has the last watched series that have ended, with their intervals. They may come back.
	ended []watched
}

// isLearning says whether no watched series has an interval. The one of the group is then an earlier one, or none.
func (r *intervalEstimator) isLearning() bool { return r.shortest() == 0 }

func (r *intervalEstimator) shortest() (interval int64) {
	for i := range r.watched {
		if w := &r.watched[i]; w.interval > 0 && (interval == 0 || w.interval < interval) {
			interval = w.interval
		}
	}
	return interval
}

func (r *intervalEstimator) setHasUp(hasUp bool) {
	if r.hasUp != hasUp {
		r.hasUp = hasUp
		r.watched = nil
	}
}

// seriesFilter has a bit for the lowest ten bits of a series' hash. A nil filter has all series.
type seriesFilter [16]uint64

func (f *seriesFilter) mayHave(series uint64) bool {
	return f == nil || f[series>>6&15]>>(series&63)&1 != 0
}

// wanted returns the series from which learn can learn something: any while there is room, and then the watched ones.
func (r *intervalEstimator) wanted() *seriesFilter {
	if len(r.watched) < watchedMax {
		return nil
	}
	f := new(seriesFilter)
	for i := range r.watched {
		series := r.watched[i].series
		f[series>>6&15] |= 1 << (series & 63)
	}
	return f
}

// learn takes the samples of a request that has arrived now. newest is the time of the group's newest scrape.
func (r *intervalEstimator) learn(source string, scrapes []scrape, newest int64, now time.Time) {
	for _, s := range scrapes {
		i := slices.IndexFunc(r.watched, func(w watched) bool { return w.series == s.series && w.source == source })
		switch {
		case i >= 0 && s.isEnd: // its target is gone, and with it the reason to expect its interval
			if r.watched[i].interval > 0 {
				r.interval = 0
				r.ended = append(r.ended[max(0, len(r.ended)-watchedMax+1):], r.watched[i])
			}
			r.watched = slices.Delete(r.watched, i, i+1)
		case i >= 0:
			r.addSample(&r.watched[i], s.time, now)
		case !s.isEnd && len(r.watched) < watchedMax:
			r.watched = append(r.watched, watched{series: s.series, source: source, last: s.time, since: now})
		}
	}
	// A series that has stopped without a stale marker, as after a switchover, makes room for another.
	r.watched = slices.DeleteFunc(r.watched, func(w watched) bool {
		if w.interval == 0 {
			return len(r.watched) == watchedMax && newest-w.last > irregularTTL.Milliseconds()
		}
		return newest-w.last > fsm.GapThreshold(w.interval)
	})
	if shortest := r.shortest(); shortest > 0 && !isAbout(shortest, r.interval) {
		r.interval = shortest
	}
}

// findReturned returns the interval of a series that had ended and is among some scrapes again, or 0.
func (r *intervalEstimator) findReturned(scrapes []scrape) int64 {
	for _, w := range r.ended {
		if slices.ContainsFunc(scrapes, func(s scrape) bool { return s.series == w.series && !s.isEnd && s.time > w.last }) {
			return w.interval
		}
	}
	return 0
}

// addSample gives a series an interval once its samples have come at equal distances.
func (r *intervalEstimator) addSample(w *watched, at int64, now time.Time) {
	step := at - w.last
	if step <= 0 {
		return
	}
	if !isAbout(step, w.step) {
		w.steps = 0
		w.since = now
	}
	w.last = at
	w.step = step
	w.steps++
	needed := stepsOfOthers
	if r.hasUp {
		needed = stepsOfUp
	}
	isImport := now.Sub(w.since).Milliseconds() < step/2
	if w.steps >= needed && !isImport {
		w.interval = step
	}
}

// isAbout says whether two durations differ by at most a tenth.
func isAbout(a, b int64) bool { return 10*(max(a, b)-min(a, b)) <= max(a, b) }
