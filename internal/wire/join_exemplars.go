package wire

// JoinExemplars writes a scanned 2.0 body so that each of its series has a sample, as receivers demand. Prometheus sends exemplars in
// series of their own. JoinExemplars moves them to the series with samples that has the same labels. It leaves out exemplars without such a
// series. The result is in dst's memory.
func (r *Request) JoinExemplars(dst []byte) []byte {
	alone := map[uint64][]int{} // series that have exemplars but no samples, by SeriesHash
	for i := range r.Series {
		if s := &r.Series[i]; s.Reason == "" && s.Counts.Samples() == 0 && s.Counts.Exemplars > 0 {
			hash := r.SeriesHash(i, Labels{})
			alone[hash] = append(alone[hash], i)
		}
	}
	w := &r.writer
	w.reset()
	w.beginRequest(r)
	w.series = r.AppendOthers(w.series)
	for i := range r.Series {
		s := &r.Series[i]
		if s.Reason != "" || s.Counts.Samples() == 0 {
			continue
		}
		from := len(w.series)
		w.writeLabels(r, i)
		w.writeFields(r, r.wholeSeries(i))
		if len(alone) > 0 {
			hash := r.SeriesHash(i, Labels{})
			for _, other := range alone[hash] {
				f := r.fieldsOf(&r.Series[other])
				for f.next() {
					if f.num == exemplarsV2 && !r.scanner.isBadExemplar(&r.Series[other], &f) {
						w.writeExemplar(r, &f)
					}
				}
			}
			delete(alone, hash)
		}
		w.endSeries(r.Protocol, from)
	}
	return w.finishBody(dst, V2)
}
