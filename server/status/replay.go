package status

import (
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/problems"
)

// describeReplay returns the running or last replay of a destination, or nil. failure is why it makes no progress.
func describeReplay(d *fsm.Destination, failure string) *api.ReplayStatus {
	if d.Replay.Index == 0 {
		return nil
	}
	at, running := d.ReplayCursor()
	status := &api.ReplayStatus{
		ID: d.Replay.Index, Running: running, StartedAt: timeOf(d.Replay.Started), Samples: d.Replay.Total.Samples,
		Remaining: at.Backlog.Samples, Delivered: d.Replay.Delivered, DeadLetter: d.Replay.DeadLetter, Dropped: d.Replay.Dropped,
	}
	if running {
		status.Error = failure
	}
	return status
}

// describeHeld returns the samples that wait for a replay to a destination, or nil.
func (r *Reporter) describeHeld(d *fsm.Destination) *api.HeldSamples {
	held := d.Held()
	if held.Samples == 0 {
		return nil
	}
	held.Until += admission.ExtraHold(r.deps.State).Milliseconds()
	return &api.HeldSamples{Samples: held.Samples, Until: timeOf(held.Until), OldestAt: r.deps.Egress.OldestHeld(d).UTC()}
}

// LogLimit returns how many bytes the log can take before writes are rejected. Every full node holds the same log, so
// that is the lowest limit among those that gate.Limiting returns. isComplete is false if one of them is unreachable or
// has not reported its limit.
func (r *Reporter) LogLimit() (bytes int64, isComplete bool) {
	members := slices.DeleteFunc(admission.Limiting(r.deps.Node.Nodes()), func(m cluster.NodeStatus) bool { return m.IsWitness() })
	reports := problems.ReadReports(members)
	var limits []int64
	isComplete = true
	for _, member := range members {
		switch limit := reports[member.Name].LogLimit; {
		case member.UUID == r.deps.Identity().UUID:
			limits = append(limits, r.deps.Storage.LogLimit())
		case limit == nil || !member.Reachable:
			isComplete = false
		default:
			limits = append(limits, *limit)
		}
	}
	if len(limits) == 0 {
		return r.deps.Storage.LogLimit(), false
	}
	return slices.Min(limits), isComplete
}
