package wire

// Relabel writes a body in which fn has replaced the labels of each series. It drops a series if fn returns false or no labels. It returns
// the decoded body, in dst's memory, and the number of dropped samples. It also drops series i, without reading it, if isDropped[i] is set.
// isDropped may be nil, and a nil fn changes no label.
//
// fn may change the slice that it gets. The strings in the slice are parts of the old body, and valid only as long as that body. The error
// is ErrTooLarge: longer labels may make the body too large for a snappy block.
func (r *Request) Relabel(dst []byte, isDropped []bool, fn func([]Label) ([]Label, bool)) (raw []byte, dropped uint64, err error) {
	w := &r.writer
	w.reset()
	w.beginRequest(r)
	w.series = r.AppendOthers(w.series)
	dropped = r.Counts.Samples() // less those that are written
	for i := range r.Series {
		if isDropped != nil && isDropped[i] || !r.isWritten(i) {
			continue
		}
		if fn == nil {
			dropped -= r.Series[i].Counts.Samples()
			w.writeSeries(r, r.wholeSeries(i), &Counts{})
			continue
		}
		w.labels = r.Labels(i, w.labels[:0])
		relabeled, keep := fn(w.labels)
		if !keep || len(relabeled) == 0 {
			continue
		}
		dropped -= r.Series[i].Counts.Samples()
		sortLabels(relabeled)
		if s := &r.Series[i]; s.labelsEnd > 0 && !s.partial && len(r.cutoffs) == 0 {
			w.series = appendSeriesV1(w.series, relabeled, r.raw[s.labelsEnd:s.end])
			continue
		}
		from := len(w.series)
		w.writeNewLabels(r.Protocol, relabeled)
		w.writeFields(r, r.wholeSeries(i))
		w.endSeries(r.Protocol, from)
	}
	raw = w.finishBody(dst, r.Protocol)
	w.clearIndex()
	return raw, dropped, checkBlockSize(len(raw))
}

// LabelValues returns the value that each series has for a label, or an empty string. The values are parts of the body.
func (r *Request) LabelValues(name string) []string {
	values := make([]string, len(r.Series))
	for i := range values {
		values[i] = r.labelValue(i, name)
	}
	return values
}

func (r *Request) labelValue(i int, name string) string {
	if s := &r.Series[i]; s.labelsEnd > 0 && !r.scanner.trusted {
		for pos := int(s.start); pos < int(s.labelsEnd); {
			start, end := locateUsualField(r.raw, pos, tagLabel)
			if from, to := locateUsualField(r.raw, start, tagLabelName); stringView(r.raw[from:to]) == name {
				return stringView(r.raw[contentAt(r.raw, to):end])
			}
			pos = end
		}
		return ""
	}
	r.writer.labels = r.Labels(i, r.writer.labels[:0])
	for _, l := range r.writer.labels {
		if l.Name == name {
			return l.Value
		}
	}
	return ""
}
