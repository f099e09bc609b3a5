package wire

import "slices"

// cutoff says which samples of a series are dropped.
type cutoff struct {
	drops  bool // false if the series loses no sample
	upTo   int64
	except span // part of Request.kept: times of samples that stay all the same, see KeepOnly
}

// isDropped says whether a series with this cutoff loses its sample at a time.
func (r *Request) isDropped(c cutoff, ms int64) bool {
	if !c.drops || ms > c.upTo {
		return false
	}
	_, isKept := slices.BinarySearch(r.kept[c.except.start:c.except.end], ms)
	return !isKept
}

// dropsAllSamples says whether a series loses all its samples. For a series that never had a sample it returns false.
func (c cutoff) dropsAllSamples(s *Series) bool {
	return c.drops && s.Counts.Samples() > 0 && s.Counts.MaxTime <= c.upTo && c.except.len() == 0
}

// cutoffOf returns the cutoff of series i since the last call of DropUpTo.
func (r *Request) cutoffOf(i int) cutoff {
	if len(r.cutoffs) == 0 {
		return cutoff{}
	}
	return r.cutoffs[i]
}

// DropUpTo makes Parts leave out the samples at or below their cutoffs. It returns the number of these samples, floats and histograms. The
// cutoffs of an earlier call are forgotten.
//
// upTo returns the cutoff for the SeriesHash of a series. A nil upTo stands for no cutoffs at all. A series that loses all its samples is
// left out, with its exemplars and, in 2.0, its metadata. A series that never had a sample stays.
//
// upTo is called once for each series that has samples and is not rejected. seen may be nil; it is called with the time of the oldest
// remaining sample of each series.
func (r *Request) DropUpTo(l Labels, upTo func(hash uint64) int64, seen func(hash uint64, first int64)) (dropped uint64) {
	r.cutoffs, r.kept = r.cutoffs[:0], r.kept[:0]
	if upTo == nil {
		return 0
	}
	r.hasher.prepareFor(r, l)
	for i := range r.Series {
		s, c := &r.Series[i], cutoff{}
		if s.Reason == "" && s.Counts.Samples() > 0 {
			hash := r.hasher.hashSeries(r, i)
			c.upTo = upTo(hash)
			c.drops = s.Counts.MinTime <= c.upTo
			n, first := uint64(0), s.Counts.MinTime
			switch {
			case c.dropsAllSamples(s):
				n = s.Counts.Samples()
			case c.drops:
				first = s.Counts.MaxTime
				r.Times(i, func(t int64) {
					if t <= c.upTo {
						n++
					} else {
						first = min(first, t)
					}
				})
			}
			dropped += n
			if seen != nil && n < s.Counts.Samples() {
				seen(hash, first)
			}
		}
		r.cutoffs = append(r.cutoffs, c)
	}
	return dropped
}
