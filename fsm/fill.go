package fsm

// A fill is a batch with FlagFill: samples of a standby that are stored because the current source has none there.

// verdictOfFill accepts a fill only in the epoch in which the leader chose its samples. In a later epoch, the
// switchover's cutoffs would not include them.
func (s *state) verdictOfFill(b *Batch) Verdict {
	if g := s.groups.find(b.Group); s.featureLevel < Level2 || g.Current == "" || g.Epoch != b.Epoch {
		return NotCurrent
	}
	return Accepted
}

// countFill counts an accepted fill. It does not advance NewestAccepted, which tracks the current source's progress.
func (g *Group) countFill(from *Source, b *Batch) {
	from.Filled += b.Counts.Samples()
	g.NewestFilled = max(g.NewestFilled, b.Counts.MaxTime)
}

// NewestFilled returns the time of the newest filled sample of a group; 0 before the first fill. It does not allocate.
func (f *FSM) NewestFilled(id GroupID) int64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).NewestFilled
}

// IsPinned reports whether an operator has pinned a source of the group. Such a group gets no fills.
func (f *FSM) IsPinned(id GroupID) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).Pinned != ""
}
