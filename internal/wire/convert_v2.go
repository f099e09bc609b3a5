package wire

// ToV2 converts a decoded 1.0 body into a decoded 2.0 body, in dst's memory. It leaves out what 2.0 has no place for:
// the metadata of metric families, unknown fields, and exemplars whose series has no sample in the body. It also leaves
// out the series that Scan rejects.
func ToV2(dst, rawV1 []byte) ([]byte, error) {
	m := mergers.Get().(*merger)
	defer m.release()
	r := &m.request
	if err := r.Scan(rawV1, V1, Labels{}); err != nil {
		return nil, err
	}
	hasExemplars := r.Counts.Exemplars > 0
	w := &r.writer
	w.reset()
	for i := range r.Series {
		if r.isWritten(i) {
			w.writeAsV2(r, i)
		}
	}
	dst = w.finishBody(dst, V2)
	w.clearIndex()
	if !hasExemplars {
		return dst, nil
	}
	if err := r.Scan(dst, V2, Labels{}); err != nil {
		return nil, err
	}
	defer w.clearIndex()
	return r.JoinExemplars(nil), nil
}

// writeAsV2 writes series i of a 1.0 body. A 2.0 series cannot have both floats and histograms, so a new series begins
// wherever the kind changes. The last one gets the exemplars.
func (w *writer) writeAsV2(r *Request, i int) {
	s, from, kind := &r.Series[i], len(w.series), unknownField
	w.writeNewLabels(V2, w.sortedLabels(r, i))
	f := r.fieldsOf(s)
	for f.pos = max(f.pos, int(s.labelsEnd)); f.next(); {
		k := V1.seriesField(f.num)
		if !k.isSample() {
			continue
		}
		if kind != unknownField && k != kind {
			w.endSeries(V2, from)
			from = len(w.series)
			w.writeNewLabels(V2, w.sortedLabels(r, i))
		}
		kind = k
		start := len(w.series)
		if k == sampleField {
			w.series = frameField(appendFieldsBelow(w.series, &f, 3), start, fieldSamples)
		} else {
			w.series = frameField(appendHistogramOfV1(w.series, &f), start, histogramsV2)
		}
	}
	for f = r.fieldsOf(s); s.Counts.Exemplars > 0 && f.next(); {
		if f.num == exemplarsV1 && !r.scanner.isBadExemplar(s, &f) {
			w.writeExemplarAsV2(r, &f)
		}
	}
	w.endSeries(V2, from)
}

// appendHistogramOfV1 copies the fields that a histogram has in both protocols.
func appendHistogramOfV1(dst []byte, f *fields) []byte {
	const fieldStartTimestamp = 17
	for in := f.nested(); in.next(); {
		if in.num < fieldStartTimestamp {
			dst = append(dst, in.b[in.head:in.end]...)
		}
	}
	return dst
}

func (w *writer) writeExemplarAsV2(r *Request, f *fields) {
	const fieldValue, fieldTimestamp = 2, 3
	from := len(w.series)
	w.refs = w.refs[:0]
	for in := f.nested(); in.next(); {
		switch in.num {
		case fieldLabels:
			l := locateLabel(&in)
			w.refs = append(w.refs, w.refOfText(r.textAt(l.name)), w.refOfText(r.textAt(l.value)))
		case fieldValue, fieldTimestamp:
			w.series = append(w.series, in.b[in.head:in.end]...)
		}
	}
	w.series = frameField(appendPackedRefs(w.series, w.refs), from, exemplarsV2)
}
