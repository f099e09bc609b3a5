package fsm

// A fill is a batch with FlagFill: samples of a standby that are stored because the current source has none there.

// verdictOfFill decides whether to accept a fill: a batch of a standby's samples that the current source has missed. It
// is accepted only if there was no switchover since the leader chose these samples, which an unchanged Epoch shows. A
// switchover stores the standby's samples that are newer than what the log has. It would not know of this fill, so the
// same samples could be stored twice.
func (s *state) verdictOfFill(b *Batch) Verdict {
	if g := s.groups.find(b.Group); s.featureLevel < Level2 || g.Current == "" || g.Epoch != b.Epoch {
		return NotCurrent
	}
	return Accepted
}

// countFill updates the counters for a fill: a batch b that is taken from a standby, from, because the current source
// has missed these samples. It does not advance NewestAccepted, which tracks the current source's progress.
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
