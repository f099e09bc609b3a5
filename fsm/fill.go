package fsm

// A fill is a batch with FlagFill: samples of a standby that are stored because the current source has none there.

// verdictOfFill accepts a fill in the epoch in which the leader has chosen its samples. In a later epoch the cutoffs of
// the switchover would not know them.
func (s *state) verdictOfFill(b *Batch) Verdict {
	if g := s.groups.find(b.Group); s.featureLevel < Level2 || g.Current == "" || g.Epoch != b.Epoch {
		return NotCurrent
	}
	return Accepted
}

// countFill counts an accepted fill. NewestAccepted stays, because it says how far the current source has come.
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

// IsPinned says whether an operator has pinned a source of the group. Such a group gets no fills.
func (f *FSM) IsPinned(id GroupID) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).Pinned != ""
}
