package legacy

import (
	"github.com/highlander-io/highlander/fsm"
)

// The JSON commands of 0.1.0, without the fields that today's state has no use for. Keys match field names in any case.

type groupID struct{ Tenant, Group string }

func (id groupID) convert() fsm.GroupID { return fsm.GroupID{Tenant: id.Tenant, Name: id.Group} }

type elect struct {
	Group      groupID
	FromEpoch  uint64 `json:"from_epoch"`
	To, Reason string
	Time       int64
	FenceFrom  uint64 `json:"fence_from"`
}

// convert converts the command with which 0.1.0 changed a group's current source. Its "fence" is now called the
// cutoffs, which keep the new source from repeating samples of the old one.
func (e *elect) convert() *fsm.Switchover {
	return &fsm.Switchover{
		Group: e.Group.convert(), FromEpoch: e.FromEpoch, To: e.To, Reason: convertReason(e.Reason), Time: e.Time,
		CutoffsFrom: e.FenceFrom,
	}
}

type fenceEnd struct {
	Group groupID
	Epoch uint64
	Time  int64
}

// convert converts the command with which 0.1.0 ended the deduplication after a switchover, its "fence".
func (e *fenceEnd) convert() *fsm.SwitchoverEnd {
	return &fsm.SwitchoverEnd{Group: e.Group.convert(), Epoch: e.Epoch, Time: e.Time}
}

type sourceOp struct {
	Op, Source string
	Group      groupID
	Weight     uint64
	Time       int64
}

// convert converts an operator's command about a source, such as pin or forget.
func (o *sourceOp) convert() *fsm.SourceOp {
	return &fsm.SourceOp{Op: o.Op, Group: o.Group.convert(), Source: o.Source, Weight: o.Weight, Time: o.Time}
}

type destinationOp struct {
	Op, Name, URL string
	Time          int64
}

// convert converts a command about a destination, such as its registration or a pause.
func (o *destinationOp) convert() *fsm.DestinationOp {
	return &fsm.DestinationOp{Op: o.Op, Name: o.Name, URL: o.URL, Time: o.Time}
}

type cursor struct {
	Destination                        string
	From, To                           uint64
	Entries, Samples, Bytes, Delivered uint64
	DeadLetter                         uint64 `json:"dead_letter"`
	RelabelDropped                     uint64 `json:"relabel_dropped"`
	Dropped                            map[string]uint64
	Time                               int64
}

// convert converts the command that moves a destination's cursor from one log index to another, and counts what became
// of the samples in between.
func (c *cursor) convert() *fsm.CursorMove {
	return &fsm.CursorMove{
		Destination: c.Destination, From: c.From, To: c.To, Entries: c.Entries, Samples: c.Samples, Bytes: c.Bytes,
		Delivered: c.Delivered, DeadLetter: c.DeadLetter, Dropped: withRelabel(c.Dropped, c.RelabelDropped), Time: c.Time,
	}
}

// withRelabel adds the samples that relabeling has dropped to the dropped samples by reason. 0.1.0 counted them in a
// field of their own.
func withRelabel(dropped map[string]uint64, n uint64) map[string]uint64 {
	if n == 0 {
		return dropped
	}
	if dropped == nil {
		dropped = map[string]uint64{}
	}
	dropped[droppedRelabel] += n
	return dropped
}

type letterOp struct {
	Op, ID, Answer string
	Status         int
	Time           int64
}

// convert converts a command about a dead letter. 0.1.0 called a retry "replay".
func (o *letterOp) convert() *fsm.DeadLetterOp {
	op := o.Op
	if op == "replay" {
		op = fsm.OpRetry
	}
	return &fsm.DeadLetterOp{Op: op, ID: o.ID, Status: o.Status, Answer: o.Answer, Time: o.Time}
}

type clusterOp struct {
	FeatureLevel uint64 `json:"feature_level"`
	Time         int64
}

// convert converts the command that sets the cluster's feature level.
func (o *clusterOp) convert() *fsm.ClusterOp {
	return &fsm.ClusterOp{FeatureLevel: o.FeatureLevel, Time: o.Time}
}

type books struct {
	Origin string
	Seq    uint64
	Groups []groupBooks
	Time   int64
}

type groupBooks struct {
	Group              groupID
	Received, Rejected map[string]uint64
	Covered, Duplicate uint64
	Standby            map[string]standbyBooks
	Changes            []struct {
		Epoch, Fenced uint64
		KeptUsed      uint64 `json:"kept_used"`
		LargestGap    int64  `json:"largest_gap_ms"`
	}
}

type standbyBooks struct {
	Requests, Discarded, Used uint64
	Kept                      int64
	KeptBytes                 int64 `json:"kept_bytes"`
}

// convert converts the command with which a leader of 0.1.0 added its own counts, its "books", to the replicated
// counters. 0.1.0 said "covered" and "fenced" for deduplicated, "kept" for buffered, and "used" for backfilled.
func (b *books) convert() *fsm.Counters {
	counters := &fsm.Counters{Origin: b.Origin, Seq: b.Seq, Time: b.Time}
	for _, old := range b.Groups {
		g := fsm.GroupCounters{
			Group: old.Group.convert(), Received: old.Received, Deduplicated: old.Covered, Duplicate: old.Duplicate,
			Rejected: old.Rejected, Standby: map[string]fsm.StandbyCounters{},
		}
		for source, s := range old.Standby {
			g.Standby[source] = fsm.StandbyCounters{
				Requests: s.Requests, Buffered: s.Kept, BufferedBytes: s.KeptBytes, Discarded: s.Discarded, Backfilled: s.Used,
			}
		}
		for _, c := range old.Changes {
			g.Switchovers = append(g.Switchovers, fsm.SwitchoverCounters{
				Epoch: c.Epoch, Backfilled: c.KeptUsed, Deduplicated: c.Fenced, LargestGap: c.LargestGap,
			})
		}
		counters.Groups = append(counters.Groups, g)
	}
	return counters
}
