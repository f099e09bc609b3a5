package verdict

// Proof is what shows that a destination accepts other samples than those of a refused request. Without it the
// destination may refuse everything for a while, for a quota or a missing tenant, and the samples wait.
type Proof struct {
	// WasFound says that another request, of any lane, was accepted between two refusals of this one.
	WasFound bool
	// HasDeliveredPart says that another part of the same planned request was accepted.
	HasDeliveredPart bool
	// HasLaterSample says that a later sample of one of its series was accepted while this one was refused.
	HasLaterSample bool
}

// Holds says whether the refusal of a request with a history is a verdict on its samples.
func (p Proof) Holds(s State) bool {
	if p.WasFound || p.HasLaterSample {
		return true
	}
	// A crowded job is sent right after the other jobs of its request, so their acceptance is fresh.
	return s.Class == Crowded && p.HasDeliveredPart
}

// Since is what has happened since a request was first refused without proof.
type Since struct {
	WasOtherAccepted bool // an attempt that began after that refusal
	IsFuture         bool // all samples of the request are in the future
	HasDelivered     bool // samples that are not in the future were delivered lately
}

// IsProof says whether the next refusal of the request will count.
func (s Since) IsProof() bool {
	if s.WasOtherAccepted {
		return true
	}
	// All that waits may be from the future, so that nothing else could be accepted.
	return s.IsFuture && s.HasDelivered
}
