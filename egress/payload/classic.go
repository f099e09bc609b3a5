package payload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// classicSize is the size of a piece whose histograms with custom buckets are sent as classic series. The piece
// itself keeps the histograms, so that each counts as one sample, and is never divided. Only Request.Sent converts them.
type classicSize struct {
	isConverted bool // false: the piece has nothing to convert, and the other fields are not used
	samples     uint64
	decoded     int
}

// errTooManyBuckets protects the memory: each classic series repeats the labels, so a small histogram can take
// gigabytes.
var errTooManyBuckets = fmt.Errorf("a histogram with custom buckets takes more than %d bytes as classic series",
	wire.WrittenOutMax)

// mayConvertIn reports whether requests in a protocol can have converted histograms. A storage that reads 2.0 keeps custom
// buckets as they are, so the 1.0 batches of a refill must not be converted for it.
func (f *Filter) mayConvertIn(p wire.Protocol) bool {
	return f.WithoutCustomBuckets || p == wire.V1 && (f.WithoutHistograms || f.Allowed().IsOnlyV1)
}

// rulesOutNative reports whether the configuration forbids native custom buckets, so that nothing is inferred.
func (f *Filter) rulesOutNative() bool { return f.WithoutCustomBuckets || f.WithoutHistograms }

// mayBecomeClassic reports whether a batch may have custom buckets to convert, or their stale markers or exemplars.
// A source that sends them by 1.0 itself, as the OpenTelemetry Collector can, usually has a storage that reads them.
func (f *Filter) mayBecomeClassic(b *backlog.Batch) bool {
	if !f.mayConvertIn(f.ProtocolFor(b.Protocol)) {
		return false
	}
	isRefill := b.Late != nil && b.Source == ""
	if b.Counts.Histograms > 0 && (b.Protocol == wire.V2 || isRefill || f.cannotKeepNative()) {
		return true
	}
	return f.layouts.find(b.Group) != nil
}

// cannotKeepNative reports whether custom buckets are unwanted, or known to be lost unless they are converted.
func (f *Filter) cannotKeepNative() bool {
	return f.rulesOutNative() || f.Allowed().CustomBuckets.IsConverted()
}

// MayBeMisread reports whether a request has histograms that are sent as they are, and would be converted for a
// storage that misreads custom buckets.
func (f *Filter) MayBeMisread(r *Request) bool {
	isNative := func(p Piece) bool { return p.Counts.Histograms > 0 && p.layouts == nil }
	return r.Protocol == wire.V1 && !f.rulesOutNative() && slices.ContainsFunc(r.Pieces, isNative)
}

// HasCustomBuckets decodes the request, and reports whether it has a histogram with custom buckets.
func (r *Request) HasCustomBuckets() bool {
	for c := range r.Decode() {
		if hasCustomBuckets(c.body) {
			return true
		}
	}
	return false
}

// PrepareClassic marks a piece that has histograms to convert, and adds their classic series to its size and hashes.
// The hashes keep these series in order if a source also sends them itself, with always_scrape_classic_histograms.
func (f *Filter) PrepareClassic(p *Piece, protocol wire.Protocol) {
	if !f.mayConvertIn(protocol) {
		return
	}
	if p.layouts = f.layouts.find(p.Account.Group); p.layouts != nil {
		p.Hashes = slices.Clip(p.Hashes)
		p.measureClassic(protocol, &p.Hashes)
	}
}

// FindOtherForms lets the pieces that were planned before their group's first custom buckets take part in receipts. In
// a backlog, they can have minutes of the classic form.
func (f *Filter) FindOtherForms(r *Request) {
	if !f.mayConvertIn(r.Protocol) {
		return
	}
	for i, p := range r.Pieces {
		if p.layouts != nil || p.Account.Backlog.Samples == 0 { // the latter is a probe
			continue
		}
		l := f.layouts.find(p.Account.Group)
		if l != nil && (p.Counts.Histograms == 0 || !r.With(p).HasCustomBuckets()) { // those were planned as native
			r.Pieces[i].layouts = l
		}
	}
}

// measureClassic sets p.classic, and appends the hashes of the classic series unless hashes is nil. A piece that cannot
// be read is marked too, so that Request.Sent reports the error.
func (p *Piece) measureClassic(protocol wire.Protocol, hashes *[]uint64) {
	c := newConverter(p.layouts, nil)
	defer c.release()
	size, err := c.measure(p.Body, protocol, hashes)
	p.classic = size
	p.classic.isConverted = size.isConverted || err != nil
}

// HasClassic reports whether the request has histograms that are sent as classic series.
func (r *Request) HasClassic() bool {
	return slices.ContainsFunc(r.Pieces, func(p Piece) bool { return p.classic.isConverted })
}

// Sent returns the Snappy body that the destination gets, and the number of samples in that body. It counts the samples
// of a piece that cannot be converted as dropped, and removes the piece. Without a receipt, it leaves out no copies.
func (r *Request) Sent(receipt Receipt) (body []byte, samples uint64, err error) {
	clear(receipt)
	if !slices.ContainsFunc(r.Pieces, func(p Piece) bool { return p.layouts != nil }) {
		body, err = r.Body()
		return body, r.Counts().Samples(), err
	}
	var good []Piece
	var bodies [][]byte
	for _, p := range r.Pieces {
		converted, n, err := p.sent(r.Protocol, receipt)
		if err != nil {
			p.Account.DropUnsendable(p.Counts.Samples(), err)
			continue
		}
		good = append(good, p)
		if converted != nil {
			bodies = append(bodies, converted)
		}
		samples += n
	}
	r.Pieces = good
	body, err = merge(r.Protocol, bodies)
	return body, samples, err
}

// sent returns the Snappy body that the destination gets of the piece, or nil if nothing is left of it.
func (p *Piece) sent(protocol wire.Protocol, receipt Receipt) (body []byte, samples uint64, err error) {
	if p.Account.IsLate && p.Account.Source == "" { // a refill sends what the storage lacks, whatever it has accepted
		receipt = nil
	}
	if p.layouts == nil || !p.classic.isConverted && receipt == nil {
		return p.Body, p.Counts.Samples(), nil
	}
	c := newConverter(p.layouts, receipt)
	defer c.release()
	blocks, samples, err := c.convert(p.Body, protocol)
	if err != nil || len(blocks) == 0 {
		return nil, 0, err
	}
	body, err = merge(wire.V1, blocks) // it only joins the blocks
	return body, samples, err
}

// prepareClassic remembers the bounds of the decoded batch, and removes the histograms that the destination cannot
// get: those with too many buckets, and with send_native_histograms: false the markers that end no classic series.
func (d *Decoder) prepareClassic(b *backlog.Batch, dropped *Tally) error {
	f := d.filter
	if !d.isProbing {
		f.layouts.sweep(b.Time)
	}
	l := f.layouts.findFor(b.Group, &d.body, b.Index)
	if l != nil {
		if err := d.removeOversized(dropped); err != nil {
			return err
		}
		if !d.isProbing {
			l.record(&d.body, b.Time)
		}
	}
	if !f.WithoutHistograms || d.body.Counts.Histograms == 0 {
		return nil
	}
	sel := wire.Everything()
	sel.WithoutHistograms = true
	sel.Except = func(i int, h wire.Layout) bool {
		return h.IsCustom || l != nil && l.historyOf(&d.body, i).before(h.Time).isClassic
	}
	gone, err := d.keepOnly(sel)
	dropped.Drop(DroppedDisabled, gone)
	return err
}

func (d *Decoder) removeOversized(dropped *Tally) error {
	sel := wire.Everything()
	sel.Series = sendableSeries(&d.body)
	if len(sel.Series) == len(d.body.Series) {
		return nil
	}
	gone, err := d.keepOnly(sel)
	dropped.Drop(DroppedUnsendable, gone)
	d.Damage = errTooManyBuckets
	return err
}

// sendableSeries lists the series of a body whose classic series have at most wire.WrittenOutMax bytes of labels.
func sendableSeries(body *wire.Request) []int32 {
	list := make([]int32, 0, len(body.Series))
	for i := range body.Series {
		if !body.HasCustomBuckets(i) || classicLabelBytes(body, i) <= wire.WrittenOutMax {
			list = append(list, int32(i))
		}
	}
	return list
}

func classicLabelBytes(body *wire.Request, i int) int {
	const framing, ownSeries = 6, 3 // the tags and lengths of a label; +Inf, _count and _sum
	size, series := 0, ownSeries
	for _, l := range body.Labels(i, nil) {
		size += len(l.Name) + len(l.Value) + framing
	}
	var last []float64
	for h := range body.Layouts(i) {
		if !slices.Equal(h.Bounds, last) {
			last = append(last[:0], h.Bounds...)
			series += len(last)
		}
	}
	return size * series
}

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
	// unreadBefore is the index of the first custom buckets. Earlier batches may have been sent without a Receipt.
	// RecallClassicForms sets it to zero.
	unreadBefore atomic.Uint64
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

// record notes the changes in a body. batchTime is when its batch came into the log.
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

// findFor is like find, but adds the group if body, the batch at index, has its first custom buckets.
func (g *groupLayouts) findFor(id fsm.GroupID, body *wire.Request, index uint64) *layouts {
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
		g.groups[id].unreadBefore.Store(index)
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
