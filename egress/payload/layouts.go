package payload

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

const (
	// layoutMemory is how long a series is remembered after its last histogram with custom buckets, in the time of the
	// log. It exceeds the time by which the planner is ahead of the requests.
	layoutMemory = 2 * time.Hour
	// changesMax bounds the changes that are remembered for one series.
	changesMax = 64
)

// layouts remembers the bounds of a group's histograms with custom buckets. Stale markers and exemplars do not have
// them, so they could not be assigned to the classic series otherwise. It keeps the time of each change, so that a
// retry, and each part of a divided request, ends the same series as the first attempt.
type layouts struct {
	mu     sync.RWMutex
	series map[uint64]history // by wire.Request.WrittenHash
	latest []float64          // bounds that the next new series probably has too, and can share
	// accepted is what the destination has of each form of a histogram, see Receipt.
	accepted map[form]spans
}

type history struct {
	changes []change // by time
	seen    int64    // time of the last batch with custom buckets
}

// change says which classic series a histogram has from a time on.
type change struct {
	from      int64
	isClassic bool // false after a stale marker, or a sample of another type
	bounds    []float64
}

// search returns the position of the first change at or after ms, and whether it is at ms.
func (h history) search(ms int64) (int, bool) {
	return slices.BinarySearchFunc(h.changes, ms, func(c change, ms int64) int { return cmp.Compare(c.from, ms) })
}

// before returns the change that is in effect just before ms.
func (h history) before(ms int64) change {
	if n, _ := h.search(ms); n > 0 {
		return h.changes[n-1]
	}
	return change{}
}

// historyOf returns the history of series i, which never changes afterwards. It is empty if the series is unknown.
func (l *layouts) historyOf(body *wire.Request, i int) history {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.series[body.WrittenHash(i)]
}

// record notes the changes in a 1.0 body. batchTime is when its batch came into the log.
func (l *layouts) record(body *wire.Request, batchTime int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range body.Series {
		hash := body.WrittenHash(i)
		h, isKnown := l.series[hash]
		if !isKnown && !body.HasCustomBuckets(i) {
			continue
		}
		for sample := range body.Layouts(i) {
			if sample.IsCustom {
				h.seen = max(h.seen, batchTime)
			}
			h.changes = l.changesWith(h, sample)
		}
		l.series[hash] = h
	}
}

// changesWith returns the changes of h after one more sample. It does not modify h, which requests may be reading.
func (l *layouts) changesWith(h history, sample wire.Layout) []change {
	next, last := change{from: sample.Time, isClassic: sample.IsCustom && !sample.IsStale}, h.before(sample.Time)
	n, isRecorded := h.search(sample.Time)
	isSame := next.isClassic == last.isClassic && (!next.isClassic || slices.Equal(sample.Bounds, last.bounds))
	if isRecorded || isSame {
		return h.changes
	}
	if next.isClassic {
		if !slices.Equal(sample.Bounds, l.latest) {
			l.latest = slices.Clone(sample.Bounds)
		}
		next.bounds = l.latest
	}
	changes := slices.Insert(slices.Clip(h.changes), n, next)
	return changes[max(len(changes)-changesMax, 0):]
}

// forgetBefore removes the series that have had no custom buckets since ms, and reports whether none is left.
func (l *layouts) forgetBefore(ms int64) (isEmpty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.series, func(_ uint64, h history) bool { return h.seen < ms })
	maps.DeleteFunc(l.accepted, func(_ form, s spans) bool { return s.newest() < ms })
	return len(l.series) == 0
}

// groupLayouts has the layouts of the groups that send custom buckets. The zero value is ready.
type groupLayouts struct {
	mu     sync.Mutex
	groups map[fsm.GroupID]*layouts
	swept  int64
}

// find returns nil if the group sends no custom buckets.
func (g *groupLayouts) find(id fsm.GroupID) *layouts {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.groups[id]
}

// findFor is like find, but adds the group if body has its first custom buckets.
func (g *groupLayouts) findFor(id fsm.GroupID, body *wire.Request) *layouts {
	if l := g.find(id); l != nil || !hasCustomBuckets(body) {
		return l
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.groups == nil {
		g.groups = map[fsm.GroupID]*layouts{}
	}
	if g.groups[id] == nil {
		g.groups[id] = &layouts{series: map[uint64]history{}, accepted: map[form]spans{}}
	}
	return g.groups[id]
}

// sweep forgets the series that have ended long before batchTime.
func (g *groupLayouts) sweep(batchTime int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if max(batchTime-g.swept, g.swept-batchTime) < layoutMemory.Milliseconds()/4 {
		return
	}
	g.swept = batchTime
	oldest := batchTime - layoutMemory.Milliseconds()
	maps.DeleteFunc(g.groups, func(_ fsm.GroupID, l *layouts) bool { return l.forgetBefore(oldest) })
}

func hasCustomBuckets(body *wire.Request) bool {
	for i := 0; body.Counts.Histograms > 0 && i < len(body.Series); i++ {
		if body.HasCustomBuckets(i) {
			return true
		}
	}
	return false
}
