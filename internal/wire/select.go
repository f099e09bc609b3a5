package wire

import "math"

// Pick says which samples of each series a Selection takes.
type Pick uint8

// The picks.
const (
	AllSamples Pick = iota
	OldestSample
	NewestSample
)

// Selection describes a part of a scanned body. Start from Everything.
type Selection struct {
	Series   []int32 // nil: all series
	From, To int64   // only samples from this time up to that one, both included
	Pick     Pick

	WithoutExemplars  bool
	WithoutMetadata   bool // the metadata of 2.0 series, and all that WithoutOthers leaves out
	WithoutOthers     bool // the fields besides series: metadata of 1.0, and unknown fields
	WithoutHistograms bool
	// Except, if it is set, chooses histograms of series i that are kept in spite of WithoutHistograms.
	Except func(i int, h Layout) bool
}

// Everything returns the selection of a whole body.
func Everything() Selection { return Selection{From: math.MinInt64, To: math.MaxInt64} }

// Select writes the series and samples that sel chooses as a new uncompressed body, in dst's memory. It omits a series
// that loses all its samples. Exemplars stay with the newest sample of their series, so that selections of adjacent
// time ranges contain each exemplar once.
func (r *Request) Select(dst []byte, sel Selection) (raw []byte, counts Counts) {
	w := &r.writer
	w.reset()
	w.beginRequest(r)
	if !sel.WithoutOthers && !sel.WithoutMetadata {
		w.series = r.AppendOthers(w.series)
		if r.Protocol == V1 {
			counts.Metadata = r.Counts.Metadata
		}
	}
	for _, i := range sel.Series {
		w.writeSelected(r, int(i), &sel, &counts)
	}
	for i := 0; sel.Series == nil && i < len(r.Series); i++ {
		w.writeSelected(r, i, &sel, &counts)
	}
	raw = w.finishBody(dst, r.Protocol)
	w.clearIndex()
	return raw, counts
}

// takesWhole reports whether the selection certainly keeps all of a series with these counts, so that the series can be
// copied without reading its fields.
func (sel *Selection) takesWhole(c *Counts) bool {
	return c.Samples() > 0 && sel.From <= c.MinTime && c.MaxTime <= sel.To &&
		(sel.Pick == AllSamples || c.Samples() == 1) && c.Histograms+c.Exemplars+c.Metadata == 0
}

// writeSelected writes what sel keeps of series i, and adds that to counts. It takes the series back out if no sample
// is left, unless the series had only exemplars and keeps some.
func (w *writer) writeSelected(r *Request, i int, sel *Selection, counts *Counts) {
	s := &r.Series[i]
	if !r.isWritten(i) {
		return
	}
	if sel.takesWhole(&s.Counts) {
		w.writeSeries(r, r.wholeSeries(i), counts)
		return
	}
	start := len(w.series)
	w.writeLabels(r, i)
	c := w.writeSelectedFields(r, i, sel)
	if c.Samples() == 0 && (s.Counts.Samples() > 0 || c.Exemplars == 0) {
		w.series = w.series[:start]
		return
	}
	w.endSeries(r.Protocol, start)
	counts.Add(&c)
}

// writeSelectedFields writes the samples, exemplars and metadata of a series that sel keeps, and returns their counts.
// Exemplars are omitted if the series' newest sample is after the selected range, so that they are sent with that
// sample. For a series without samples, the body's newest sample decides.
func (w *writer) writeSelectedFields(r *Request, i int, sel *Selection) Counts {
	s := &r.Series[i]
	from, to, newest := sel.From, sel.To, s.Counts.MaxTime
	switch sel.Pick {
	case OldestSample:
		to = min(to, s.Counts.MinTime)
	case NewestSample:
		from = max(from, s.Counts.MaxTime)
	}
	if s.Counts.Samples() == 0 {
		newest = r.Counts.MaxTime
	}
	c := Counts{Series: 1, Texts: s.Counts.Texts}
	w.metadata = w.metadata[:0]
	var m metadataV2
	for f := r.fieldsOf(s); f.next(); {
		switch k := r.Protocol.seriesField(f.num); k {
		case labelField:
			continue
		case metadataField:
			if !sel.WithoutMetadata {
				w.readMetadata(&m, &f)
				c.Metadata = 1
			}
			continue
		case sampleField, histogramField:
			t := sampleTimeOf(&f, r.Protocol, k)
			if t < from || t > to || k == histogramField && sel.leavesOutHistogram(r, i, &f) {
				continue
			}
			if c.noteTime(t); k == sampleField {
				c.Floats++
			} else {
				c.Histograms++
			}
		case exemplarField:
			if sel.WithoutExemplars || newest > to || r.scanner.isBadExemplar(s, &f) {
				continue
			}
			if c.Exemplars++; r.Protocol == V2 {
				w.writeExemplar(r, &f)
				continue
			}
		}
		w.series = append(w.series, f.b[f.head:f.end]...)
	}
	if r.Protocol == V2 {
		w.writeMetadata(r, &m)
	}
	return c
}

func (sel *Selection) leavesOutHistogram(r *Request, i int, f *fields) bool {
	return sel.WithoutHistograms && (sel.Except == nil || !sel.Except(i, r.layoutOf(f, histogramField)))
}
