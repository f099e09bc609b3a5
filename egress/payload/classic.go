package payload

import (
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// classicSize is the size of a 1.0 piece whose histograms with custom buckets are sent as classic series. The piece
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

// sendsClassic reports whether the destination gets custom buckets as classic series. A storage that reads 2.0 keeps
// them as they are, so the 1.0 batches of a refill must not be converted for it.
func (f *Filter) sendsClassic() bool {
	return f.Protocol == wire.V1 || f.IsOnlyV1.Load() || f.RefusesV2 != nil && f.RefusesV2()
}

// mayBecomeClassic reports whether a batch may have custom buckets to convert, or their stale markers or exemplars.
// A source that sends them by 1.0 itself, as the OpenTelemetry Collector can, usually has a storage that reads them.
func (f *Filter) mayBecomeClassic(b *backlog.Batch) bool {
	if f.ProtocolFor(b.Protocol) != wire.V1 || !f.sendsClassic() {
		return false
	}
	isRefill := b.Late != nil && b.Source == ""
	if b.Counts.Histograms > 0 && (b.Protocol == wire.V2 || isRefill || f.cannotKeepNative()) {
		return true
	}
	return f.layouts.find(b.Group) != nil
}

// cannotKeepNative reports whether custom buckets are known to be lost unless they are converted.
func (f *Filter) cannotKeepNative() bool {
	return f.WithoutHistograms || f.IsVictoriaMetrics != nil && f.IsVictoriaMetrics()
}

// MayBeMisread reports whether a request has histograms that are sent as they are, and would be converted for
// VictoriaMetrics if they have custom buckets.
func (f *Filter) MayBeMisread(r *Request) bool {
	isNative := func(p Piece) bool { return p.Counts.Histograms > 0 && p.layouts == nil }
	return r.Protocol == wire.V1 && slices.ContainsFunc(r.Pieces, isNative) && f.sendsClassic()
}

// ConvertsHistogramsOf reports whether a group has lately sent custom buckets that were converted.
func (f *Filter) ConvertsHistogramsOf(id fsm.GroupID) bool { return f.layouts.find(id) != nil }

// PrepareClassic marks a piece that has histograms to convert, and adds their classic series to its size and hashes.
// The hashes keep these series in order if a source also sends them itself, with always_scrape_classic_histograms.
func (f *Filter) PrepareClassic(p *Piece, protocol wire.Protocol) {
	if protocol != wire.V1 || !f.sendsClassic() {
		return
	}
	if p.layouts = f.layouts.find(p.Account.Group); p.layouts != nil {
		p.Hashes = slices.Clip(p.Hashes)
		p.measureClassic(&p.Hashes)
	}
}

// measureClassic sets p.classic, and appends the hashes of the classic series unless hashes is nil. A piece that cannot
// be read is marked too, so that Request.Sent reports the error.
func (p *Piece) measureClassic(hashes *[]uint64) {
	c := newConverter(p.layouts, nil)
	defer c.release()
	size, err := c.measure(p.Body, hashes)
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
	var blocks [][]byte
	for _, p := range r.Pieces {
		converted, n, err := p.sent(receipt)
		if err != nil {
			p.Account.DropUnsendable(p.Counts.Samples(), err)
			continue
		}
		good = append(good, p)
		blocks = append(blocks, converted...)
		samples += n
	}
	r.Pieces = good
	body, err = wire.MergeV1(nil, blocks...)
	return body, samples, err
}

// sent returns Snappy blocks that together are what the destination gets of the piece.
func (p *Piece) sent(receipt Receipt) (blocks [][]byte, samples uint64, err error) {
	if p.Account.IsLate { // it fills a hole that the other form has too
		receipt = nil
	}
	if p.layouts == nil || !p.classic.isConverted && receipt == nil {
		return [][]byte{p.Body}, p.Counts.Samples(), nil
	}
	c := newConverter(p.layouts, receipt)
	defer c.release()
	return c.convert(p.Body)
}

// prepareClassic remembers the bounds of the decoded 1.0 batch, and removes the histograms that the destination cannot
// get: those with too many buckets, and with send_native_histograms: false the markers that end no classic series.
func (d *Decoder) prepareClassic(b *backlog.Batch, dropped *Tally) error {
	f := d.filter
	if !d.isProbing {
		f.layouts.sweep(b.Time)
	}
	l := f.layouts.findFor(b.Group, &d.body)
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

// sendableSeries lists the series of a 1.0 body whose classic series have at most wire.WrittenOutMax bytes of labels.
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
