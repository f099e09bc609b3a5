package cutoff

// NoteFirstSample gets the oldest sample time that a request of the new source has for a series. The first call for a series measures the
// gap: the time since the last sample of the old source.
func (c *Cutoffs) NoteFirstSample(hash uint64, first int64) {
	before := c.series.setFlag(hash, hasBegun)
	if !before.has(isLogged) || before.has(hasBegun) {
		return
	}
	c.begun.Add(1)
	if c.backfilledUpTo(hash) != none { // an earlier leader has seen the first sample of the new source
		return
	}
	gap := first - before.time()
	for largest := c.largestGap.Load(); gap > largest && !c.largestGap.CompareAndSwap(largest, gap); {
		largest = c.largestGap.Load()
	}
}

// LargestGap returns the largest gap so far, in milliseconds.
func (c *Cutoffs) LargestGap() int64 { return c.largestGap.Load() }

// HaveAllBegun says whether the new source has sent each series that the old one had.
func (c *Cutoffs) HaveAllBegun() bool { return c.begun.Load() == int64(c.series.count) }
