package fsm

// A fill is a batch with FlagFill: samples of a standby that are stored because the current source has none there.

// verdictOfFill decides whether a fill is accepted. A fill is a batch of a standby's samples that the current source
// has missed. It is accepted only in the epoch in which the leader chose its samples, that is, if there was no
// switchover since. A switchover's cutoffs (the newest stored time of each series) would not include the fill, so its
// samples could be stored twice.
func (s *state) verdictOfFill(b *Batch) Verdict {
	if g := s.groups.find(b.Group); s.featureLevel < Level2 || g.Current == "" || g.Epoch != b.Epoch {
		return NotCurrent
	}
	return Accepted
}

// countFill counts an accepted fill: samples of the standby from that the current source has missed. It does not
// advance NewestAccepted, which tracks the current source's progress.
func (g *Group) countFill(from *Source, b *Batch) {
	from.Filled += b.Counts.Samples()
	g.NewestFilled = max(g.NewestFilled, b.Counts.MaxTime)
}

// NewestFilled returns the time of the newest sample that a group has taken from a standby because the current source
// had missed it, or 0 if there is none. It does not allocate.
func (f *FSM) NewestFilled(id GroupID) int64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).NewestFilled
}

// IsPinned reports whether an operator has pinned a source of the group. Such a group gets no fills: samples that the
// pinned source has missed are not taken from a standby.
func (f *FSM) IsPinned(id GroupID) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.groups.find(id).Pinned != ""
}
