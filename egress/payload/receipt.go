package payload

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/internal/wire"
)

// Receipt has the times of the histograms and classic series in a request. A source with
// always_scrape_classic_histograms sends each sample in both forms, in different shards. The form that comes second is
// left out, but only if the destination has accepted the first, or gets it in the same request.
type Receipt map[*layouts]map[form]spans

// form is a converted histogram, or one of its classic series as the source itself sends it.
type form struct {
	histogram uint64 // hash of the native labels
	series    uint64 // hash of the suffix and le, or one of the constants
}

// marker returns the key under which the time of the form's last stale marker is kept.
func (f form) marker() form { return form{f.histogram, ^f.series} }

const (
	convertedForm  = iota
	anyClassicForm // the spans of the newest classic series, so that a histogram without any needs one look-up
)

// spans has the times of a form's recent values, oldest first. A form may have holes that the other one fills, for
// example while the conversion was switched off, so the first and last time alone would prove nothing. A list is never
// modified, because requests share it.
type spans []span

// span is a run of evenly spaced times.
type span struct{ from, to, count int64 }

// A form keeps its spans for as long as one regrouped request can cover, up to spansMax.
const spansMemory, spansMax = 15 * time.Minute, 32

// jitterMax is how far the timestamp of a scrape may be from its place in a span, in milliseconds.
const jitterMax = 500

// offset returns the number of the step that is nearest to a time, and reports whether the time is at that step.
func (s span) offset(ms int64) (n int64, isAtStep bool) {
	if s.count == 1 {
		return 0, ms == s.to
	}
	step := float64(s.to-s.from) / float64(s.count-1)
	steps := float64(ms-s.from) / step
	return int64(math.Round(steps)), math.Abs(steps-math.Round(steps))*step <= min(step/4, jitterMax)
}

func (list spans) has(ms int64) bool {
	return slices.ContainsFunc(list, func(s span) bool {
		if ms < s.from || ms > s.to {
			return false
		}
		_, isAtStep := s.offset(ms)
		return isAtStep
	})
}

func (list spans) surrounds(ms int64) bool {
	return len(list) > 0 && list[0].from < ms && ms < list.newest()
}

// newest returns the time of the newest value, or zero without any.
func (list spans) newest() int64 {
	if len(list) == 0 {
		return 0
	}
	return list[len(list)-1].to
}

// with returns the spans after a newer value.
func (list spans) with(ms int64) spans {
	next := span{ms, ms, 1}
	if len(list) > 0 {
		last := list[len(list)-1]
		if n, isAtStep := last.offset(ms); last.count == 1 || isAtStep && n == last.count {
			list, next = list[:len(list)-1], span{last.from, ms, last.count + 1}
		}
	}
	for len(list) >= spansMax || len(list) > 0 && list[0].to < ms-spansMemory.Milliseconds() {
		list = list[1:]
	}
	return append(slices.Clip(list), next)
}

// isFarAheadOf reports whether the spans are from a clock that was ahead, and a time shows that it has been set back. They
// would otherwise hide all samples until that clock has caught up. Spans in the past stay, because an older time is then
// a late sample or a repeat.
func (list spans) isFarAheadOf(ms int64) bool {
	limit := list.newest() - spansMemory.Milliseconds()
	return limit > ms && limit > time.Now().UnixMilli()
}

// newerOf returns b, unless a is a little ahead of it.
func newerOf(a, b spans) spans {
	if b.newest() > a.newest() || len(b) > 0 && a.isFarAheadOf(b.newest()) {
		return b
	}
	return a
}

// Accept records that the destination has stored the whole request.
func (r Receipt) Accept() {
	for l, forms := range r {
		l.mu.Lock()
		for f, s := range forms {
			l.accepted[f] = newerOf(l.accepted[f], s)
		}
		l.mu.Unlock()
	}
}

func (r Receipt) find(l *layouts, f form) spans {
	if s, isFound := r[l][f]; isFound {
		return s
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.accepted[f]
}

// copies says which samples of a series the destination has in the other form.
type copies struct {
	mayExist  bool
	receipt   Receipt
	layouts   *layouts
	histogram uint64
	// A sample up to this time is a repeat, or was overtaken. The other form may have been left out in its favour.
	ownUpTo int64
}

// of returns a function that reports whether a time is a copy of the other form: convertedForm, or a classicHash.
// A stale marker that the other form has passed is one too: the storage would refuse it as out of order.
func (c copies) of(series uint64) func(ms int64, isStale bool) bool {
	stored := c.receipt.find(c.layouts, form{c.histogram, series})
	return func(ms int64, isStale bool) bool {
		return ms > c.ownUpTo && (stored.has(ms) || isStale && stored.surrounds(ms))
	}
}

// newestOf returns the time of the newest value or stale marker that the destination has of the other form.
func (c copies) newestOf(series uint64) int64 {
	f := form{c.histogram, series}
	return max(c.receipt.find(c.layouts, f).newest(), c.receipt.find(c.layouts, f.marker()).newest())
}

// add notes series i of a body, and returns its copies. A nil receipt finds none.
func (r Receipt) add(l *layouts, body *wire.Request, i int, isConverted bool) copies {
	if r == nil {
		return copies{}
	}
	own, isForm := formOf(body, i, isConverted)
	if !isForm {
		return copies{}
	}
	if r[l] == nil {
		r[l] = map[form]spans{}
	}
	before := r.find(l, own)
	if c := &body.Series[i].Counts; c.Samples() > 0 && before.isFarAheadOf(c.MaxTime) {
		before = nil
	}
	after := before
	for s := range body.Layouts(i) {
		if s.IsStale {
			r[l][own.marker()] = spans(nil).with(s.Time)
		} else if s.IsCustom == isConverted && s.Time > after.newest() {
			after = after.with(s.Time)
		}
	}
	r[l][own] = after
	other := form{own.histogram, anyClassicForm}
	if !isConverted {
		r[l][other] = newerOf(r.find(l, other), after)
		other.series = convertedForm
	}
	return copies{r.find(l, other).newest() > before.newest(), r, l, own.histogram, before.newest()}
}

// formOf returns false for a series that no conversion could produce, such as one with le="1" instead of le="1.0".
func formOf(body *wire.Request, i int, isConverted bool) (f form, isForm bool) {
	native, suffix, le := body.MetricName(i), "", ""
	if !isConverted {
		n := max(strings.LastIndexByte(native, '_'), 0)
		native, suffix = native[:n], native[n:]
		if suffix != "_bucket" && suffix != "_sum" && suffix != "_count" {
			return form{}, false
		}
	}
	var buffer [32]wire.Label
	for _, l := range body.Labels(i, buffer[:0]) {
		switch {
		case l.Name == model.MetricNameLabel:
			f.histogram += xxh3.HashString(native)
		case l.Name == model.BucketLabel && suffix == "_bucket":
			le = l.Value
		default:
			f.histogram += xxh3.HashStringSeed(l.Value, xxh3.HashString(l.Name))
		}
	}
	if !isConverted {
		f.series = classicHash(suffix, le)
	}
	return f, suffix != "_bucket" || strings.ContainsAny(le, ".eI")
}

// families groups each histogram with the classic series that are its other form. Any other series is alone.
func (c *Contents) families() [][]Series {
	return groupBy(c.Series, func(s Series) uint64 {
		f, isForm := formOf(c.body, int(s.records[0]), !s.IsFloat())
		if !isForm {
			return s.Hash
		}
		return f.histogram
	})
}

func classicHash(suffix, le string) uint64 { return xxh3.HashStringSeed(le, xxh3.HashString(suffix)) }
