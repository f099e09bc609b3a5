package traffic

// seriesSet holds the series of two minutes, each with its line, in eight bytes per series. Above its limit, it keeps a
// uniform sample selected by hash. A series is in the sample in both minutes or in neither, so new series can still be
// recognized.
type seriesSet struct {
	limit   int
	entries []seriesEntry // by linear probing; the length is a power of two
	len     int
	halved  int // how often the sample was halved; it has the hashes that start with that many one bits
}

// seriesEntry holds the upper bits of a hash, and a line number in the lower lineBits. Zero marks a free slot.
type seriesEntry uint64

const (
	lineBits = 20
	lineMask = 1<<lineBits - 1
	// noLine is the line number of a series that has not been seen in the last minute yet.
	noLine = lineMask
)

// line returns the number of the line for which this series was counted, or noLine if it was not counted yet.
func (e *seriesEntry) line() int { return int(*e & lineMask) }

// setLine records the number of the line for which this series is counted, from 1 to noLine.
func (e *seriesEntry) setLine(n int) { *e = *e&^lineMask | seriesEntry(n) }

// weight returns how many series each series in the sample represents.
func (s *seriesSet) weight() int { return 1 << s.halved }

// isInSample reports whether the set keeps the series with this hash. Each time the set reaches its limit, it halves
// its sample by requiring one more leading one bit; s.halved counts these. Before that, it keeps every series.
func (s *seriesSet) isInSample(hash uint64) bool { return ^hash>>(64-s.halved) == 0 }

// add returns the entry of a series, which is valid until the next call, or nil if the series is not in the sample. At
// its limit, the set first halves its sample. A new entry has noLine as its line.
func (s *seriesSet) add(hash uint64) (e *seriesEntry, isNew bool) {
	switch {
	case s.len >= s.limit:
		s.halved++
		s.rebuild(len(s.entries))
	case 4*s.len >= 3*len(s.entries):
		s.rebuild(max(2*len(s.entries), 1<<10))
	}
	if !s.isInSample(hash) {
		return nil, false
	}
	e = s.placeOf(hash)
	if *e != 0 {
		return e, false
	}
	*e = seriesEntry(hash | noLine)
	s.len++
	return e, true
}

// placeOf returns the slot that holds a hash, or else the free slot in which it belongs. It compares only the bits
// above the line number.
func (s *seriesSet) placeOf(hash uint64) *seriesEntry {
	key, mask := hash>>lineBits, uint64(len(s.entries)-1)
	i := key & mask
	for s.entries[i] != 0 && uint64(s.entries[i])>>lineBits != key {
		i = (i + 1) & mask
	}
	return &s.entries[i]
}

// rebuild moves the entries into a new table with size slots, and drops those that are no longer in the sample.
func (s *seriesSet) rebuild(size int) {
	old := s.entries
	s.entries = make([]seriesEntry, size)
	s.len = 0
	for _, e := range old {
		if e != 0 && s.isInSample(uint64(e)) {
			*s.placeOf(uint64(e)) = e
			s.len++
		}
	}
}
