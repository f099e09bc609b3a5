package gaps

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// freshWithin is the maximum age at which a sample of any series counts as just scraped. It is a little more than
// Prometheus' batch_send_deadline.
const freshWithin = 7 * time.Second

// scrapesMax limits the samples that are read from one request, because their memory is not charged to the budget.
const scrapesMax = 4096

// scrape is a sample of a series whose interval can be learned.
type scrape struct {
	series uint64
	time   int64
	isEnd  bool // a stale marker
}

// readScrapes appends the samples of the request's valid series to scrapes, or only those of `up` if isOnlyUp is set.
// Series that would exceed scrapesMax are only counted in rest. wanted matches the series from which the interval is
// learned. Other series matter only for their times, so they are skipped if they repeat the previous sample's time.
func readScrapes(scrapes []scrape, rq *wire.Request, labels wire.Labels, isOnlyUp bool, wanted *seriesFilter,
) (_ []scrape, rest wire.Counts) {
	var few [8]wire.Sample
	for i := range rq.Series {
		s := &rq.Series[i]
		if isOnlyUp && !s.IsUp() {
			continue
		}
		if s.Reason != "" { // the series is rejected
			continue
		}
		if uint64(len(scrapes))+s.Counts.Samples() > scrapesMax {
			rest.Add(&s.Counts)
			continue
		}
		hash := rq.SeriesHash(i, labels)
		if !wanted.mayHave(hash) && addsNoTime(scrapes, s) {
			continue
		}
		for _, sample := range rq.AppendSamples(few[:0], i) {
			scrapes = append(scrapes, scrape{hash, sample.Time, sample.Kind == wire.StaleMarker})
		}
	}
	return scrapes, rest
}

// addsNoTime reports whether all samples of s have the time of the last sample in scrapes, which s then only repeats. A
// stale marker does not count as that last sample, because its time is not used as a scrape.
func addsNoTime(scrapes []scrape, s *wire.Series) bool {
	if len(scrapes) == 0 {
		return false
	}
	last := &scrapes[len(scrapes)-1]
	return !last.isEnd && s.Counts.MinTime == last.time && s.Counts.MaxTime == last.time
}

// timesOf appends the times of scrapes to times, and sorts the result. Stale markers are skipped. The samples in rest
// were not read individually, so it adds up to scrapesMax artificial times, backwards from rest.MaxTime, that make
// their period look free of gaps.
func timesOf(times []int64, scrapes []scrape, rest wire.Counts) []int64 {
	for _, s := range scrapes {
		if !s.isEnd && (len(times) == 0 || times[len(times)-1] != s.time) {
			times = append(times, s.time)
		}
	}
	if rest.Samples() > 0 {
		times = append(times, rest.MinTime)
		for i, t := 0, rest.MaxTime; i < scrapesMax && t > max(rest.MinTime, 0); i++ {
			times = append(times, t)
			t -= fsm.GapThreshold(0)
		}
	}
	slices.Sort(times)
	return times
}

// scanPart decodes a batch that this node has just built. It returns nil if that fails.
func scanPart(body []byte, protocol wire.Protocol) *wire.Request {
	size, err := wire.DecodedLen(body)
	if err != nil {
		return nil
	}
	raw, err := wire.Decompress(nil, body, size)
	if err != nil {
		return nil
	}
	rq := new(wire.Request)
	if rq.Scan(raw, protocol, wire.Labels{}) != nil {
		return nil
	}
	return rq
}

const (
	watchedMax = 32
	// A series' interval is known after this many equal steps. `up` is always regular; other series need more steps,
	// because theirs may be equal by chance.
	stepsOfUp, stepsOfOthers = 2, 3
	// irregularTTL is how long a series without an interval stays watched after its last sample, if there is no room
	// for others.
	irregularTTL = 20 * time.Minute
)

// watched tracks one series of one source. Sources are tracked separately, because they scrape at different offsets.
type watched struct {
	series uint64
	source string
	last   int64
	step   int64 // between its last two samples
	steps  int   // number of consecutive equal steps
	// since is when the first of these steps arrived. It identifies imports, whose samples are regular too, but arrive
	// all at once.
	since    time.Time
	interval int64 // 0 until it is known
}

// intervalEstimator learns the usual interval of a group, which is the shortest interval of its watched series.
type intervalEstimator struct {
	interval int64 // milliseconds; 0 for none
	hasUp    bool
	watched  []watched
	// ended has the most recent watched series that ended with a stale marker. They may come back.
	ended []watched
}

// isLearning reports whether no watched series has a known interval. r.interval is then an earlier estimate, or 0.
func (r *intervalEstimator) isLearning() bool { return r.shortest() == 0 }

// shortest returns the shortest known interval of the watched series, or 0 if none is known.
func (r *intervalEstimator) shortest() (interval int64) {
	for i := range r.watched {
		if w := &r.watched[i]; w.interval > 0 && (interval == 0 || w.interval < interval) {
			interval = w.interval
		}
	}
	return interval
}

// setHasUp records whether the group has the metric `up`. That decides which series are watched, so a change discards
// the watched series.
func (r *intervalEstimator) setHasUp(hasUp bool) {
	if r.hasUp != hasUp {
		r.hasUp = hasUp
		r.watched = nil
	}
}

// seriesFilter is a bit set, indexed by the lowest ten bits of a series' hash. A nil filter matches all series.
type seriesFilter [16]uint64

// mayHave reports whether the series with this hash may be in the filter. It can be true for other series too.
func (f *seriesFilter) mayHave(series uint64) bool {
	return f == nil || f[series>>6&15]>>(series&63)&1 != 0
}

// wanted returns a filter for the series that learn can use: all series while there is room to watch more, and
// otherwise the watched ones.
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

// learn updates the interval from the samples of a request that arrived at now. newest is the time of the group's
// newest scrape. It watches new series while there is room, and drops those that have ended or stopped. A change of up
// to a tenth is ignored, because each new interval costs a log entry.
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
	if shortest := r.shortest(); shortest > 0 && !isWithinTenPercent(shortest, r.interval) {
		r.interval = shortest
	}
}

// findReturned returns the interval of an ended series that reappears in scrapes, or 0 if none does.
func (r *intervalEstimator) findReturned(scrapes []scrape) int64 {
	for _, w := range r.ended {
		if slices.ContainsFunc(scrapes, func(s scrape) bool { return s.series == w.series && !s.isEnd && s.time > w.last }) {
			return w.interval
		}
	}
	return 0
}

// addSample records a sample of w, and sets w.interval once enough samples were equally far apart. Samples that arrive
// much faster than their timestamps advance are an import of old data, and set no interval: nothing suggests that more
// will follow.
func (r *intervalEstimator) addSample(w *watched, at int64, now time.Time) {
	step := at - w.last
	if step <= 0 {
		return
	}
	if !isWithinTenPercent(step, w.step) {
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

// isWithinTenPercent reports whether two durations differ by at most a tenth.
func isWithinTenPercent(a, b int64) bool { return 10*(max(a, b)-min(a, b)) <= max(a, b) }
