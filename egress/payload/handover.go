package payload

import (
	"slices"

	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/internal/wire"
)

// Handover says that series have moved to the destination To. That one gets no batches from before it was added, so in
// those the series still follow the Former rules.
type Handover struct {
	To            string
	Former, Taken []*relabel.Config // Taken are the rules of To
}

// handover is a Handover in one decoder.
type handover struct {
	to            string
	former, taken *relabeller
	end           int64 // see Filter.HandoverEnd
}

// handoversFor returns the handovers to destinations that do not get a batch.
func (d *Decoder) handoversFor(b *backlog.Batch) (open []*handover) {
	for _, h := range d.handovers {
		if h.end == 0 {
			h.end = d.filter.HandoverEnd(h.to)
		}
		if h.end == 0 || b.Time < h.end {
			open = append(open, h)
		}
	}
	return open
}

// withHandovers returns a function for wire.Request.Relabel. It keeps a series that the rules drop only if the former
// rules kept it and the newer destination takes it, so any other new rule still reaches the backlog.
func (r *relabeller) withHandovers(open []*handover) func([]wire.Label) ([]wire.Label, bool) {
	return func(in []wire.Label) ([]wire.Label, bool) {
		out, isKept := r.applyToCopy(in)
		for i := 0; !isKept && i < len(open); i++ {
			if _, isTaken := open[i].taken.applyToCopy(in); isTaken {
				out, isKept = open[i].former.applyToCopy(in)
			}
		}
		return out, isKept
	}
}

// applyToCopy applies all rules, and does not change in. r may be nil.
func (r *relabeller) applyToCopy(in []wire.Label) ([]wire.Label, bool) {
	if r == nil {
		return in, true
	}
	return r.applyFrom(0, slices.Clone(in))
}
