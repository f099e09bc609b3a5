package verdict

// Proof lists the evidence that a destination accepts other samples while it refuses a request. Without proof the
// samples wait, because the destination may be refusing everything for a while, for example because of a quota or a
// missing tenant.
type Proof struct {
	// WasFound says that another request, of any lane, was accepted between two refusals of this one.
	WasFound bool
	// HasDeliveredPart says that another part of the same planned request was accepted.
	HasDeliveredPart bool
	// HasLaterSample says that a later sample of one of its series was accepted while this one was refused.
	HasLaterSample bool
}

// Holds reports whether the destination is known to accept other samples, so that a refusal can be blamed on the
// request's own samples. s is the request's history. An accepted part of the same planned request counts only for a
// crowded job.
func (p Proof) Holds(s State) bool {
	if p.WasFound || p.HasLaterSample {
		return true
	}
	// A crowded job is sent right after the other jobs of its request, so their acceptance is fresh.
	return s.Class == Crowded && p.HasDeliveredPart
}

// Since is what has happened since a request was first refused without proof.
type Since struct {
	WasOtherAccepted bool // an attempt that started after that refusal was accepted
	IsFuture         bool // all samples of the request are in the future
	HasDelivered     bool // samples that are not in the future were delivered lately
}

// IsProof reports whether these events are enough to believe the request's next refusal.
func (s Since) IsProof() bool {
	if s.WasOtherAccepted {
		return true
	}
	// All waiting samples may be from the future, and then no other sample could be accepted as proof.
	return s.IsFuture && s.HasDelivered
}
