package proof

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// Proof is the verification state of one destination, together with the gaps that affect it.
type Proof struct {
	fsm.Proof
	gaps []fsm.GapRecord
}

// Load returns a copy of a destination's proof from the replicated state. The caller may change the copy. A record from
// feature level 7, which has no revision, is converted.
func Load(state *fsm.FSM, destination string) *Proof {
	p := &Proof{Proof: state.Proof(destination)}
	if p.Last.Result != "" { // the status asks often, also where verify has never run
		p.readGaps(state)
	}
	p.Groups = slices.Clone(p.Groups)
	p.Compared = slices.Clone(p.Compared)
	p.Unmended = slices.Clone(p.Unmended)
	if p.Revision == 0 {
		p.convertFromLevel7()
	}
	return p
}

// LoadSince is Load for a destination that got its present tenant at changedAt. If its last run is older, the proof is
// about another tenant, and nothing is verified. Open findings stay until they are fixed or acknowledged.
func LoadSince(state *fsm.FSM, destination string, changedAt int64) *Proof {
	p := Load(state, destination)
	if p.Last.Time < changedAt {
		p.Proof = fsm.Proof{Destination: destination, Revision: p.Revision, Unmended: p.Unmended}
	}
	return p
}

// TenantChanges returns when a destination got another tenant, in Unix milliseconds, or 0.
type TenantChanges func(destination string) int64

// Of calls c. A nil c knows no changes.
func (c TenantChanges) Of(destination string) int64 {
	if c == nil {
		return 0
	}
	return c(destination)
}

// readGaps loads into p.gaps the gaps that still have missing time at the destination: its own, and the gaps that all
// destinations share.
func (p *Proof) readGaps(state *fsm.FSM) {
	gaps, _ := state.Gaps()
	p.gaps = slices.DeleteFunc(gaps, func(g fsm.GapRecord) bool {
		return len(g.Missing) == 0 || cmp.Or(g.Destination, p.Destination) != p.Destination
	})
}

// convertFromLevel7 derives the lists of a proof from a record of feature level 7, which has only one verified period
// and one period that encloses all findings. That record does not say how the findings were found, so any verify run
// without selectors that reads all servers may resolve them.
func (p *Proof) convertFromLevel7() {
	p.SettledTo = p.CheckedTo
	if p.Last.Result == fsm.VerifyWaiting && !p.Last.IsNarrowed {
		p.AwaitedTo = p.Last.Period.To
	}
	if p.Proven.To != 0 {
		p.Compared = []fsm.ProofSpan{{Period: p.Proven, Groups: p.ProvenGroups, IsEverySeries: p.IsEverySeries}}
	}
	if p.Findings.To != 0 {
		p.Unmended = []fsm.ProofFinding{{Period: p.Findings, FoundBy: fsm.ProofSelection{IsSample: true}}}
	}
}

// Summary returns the verified period and the open findings, computed from the recorded runs and the current gaps.
func (p *Proof) Summary() fsm.Verification {
	v, verified := p.Verification, p.verifiedSpan()
	v.Proven = verified.Period
	v.ProvenGroups = verified.Groups
	v.IsEverySeries = verified.IsEverySeries
	v.Findings = periodsOf(p.Open()).enclosure()
	return v
}

// Keeper updates proofs on the leader.
type Keeper struct {
	State           *fsm.FSM
	TenantChangedAt TenantChanges
	// Commit writes an entry to the log. It returns an error if the state refuses the entry.
	Commit func(context.Context, *fsm.Proof) error
}

// Record stores the result of a run. every is the time between the destination's scheduled runs, or 0.
func (k Keeper) Record(ctx context.Context, run *Run, every time.Duration) error {
	return k.change(ctx, run.Destination, func(p *Proof) bool { return p.add(*run, every) })
}

// Acknowledge marks a destination's open findings as acknowledged, so that they no longer raise a
// problem, and returns them.
func (k Keeper) Acknowledge(ctx context.Context, destination string) (open []fsm.ProofFinding, err error) {
	err = k.change(ctx, destination, func(p *Proof) bool {
		open = p.Open()
		for i := range p.Unmended {
			p.Unmended[i].IsAcknowledged = true
		}
		return len(open) > 0
	})
	return open, err
}

// change applies edit to a destination's proof and, if edit reports a change, commits the result as the next revision
// with a fresh summary. The state refuses it with fsm.ErrInUse if another change was committed between the read and the
// write; change then starts again. IsRefilled is cleared because only records of feature level 7 use it.
func (k Keeper) change(ctx context.Context, destination string, edit func(*Proof) (isChanged bool)) (err error) {
	const attempts = 10
	for range attempts {
		p := LoadSince(k.State, destination, k.TenantChangedAt.Of(destination))
		p.readGaps(k.State)
		if !edit(p) {
			return nil
		}
		p.Revision++
		p.IsRefilled = false
		p.Verification = p.Summary()
		if err = k.Commit(ctx, &p.Proof); !errors.Is(err, fsm.ErrInUse) {
			break
		}
	}
	return err
}

// add evaluates a run: it resolves the findings that the run no longer sees, and records the new findings and the
// compared time. A run with OnlyResolves adds neither, and is ignored if it resolves nothing. If the run has found
// series that were left out on purpose (LeavesOut), the compared time that it overlaps no longer counts as checked for
// every series.
func (p *Proof) add(r Run, every time.Duration) (isChanged bool) {
	if p.Last.Time > r.Time+fsm.FutureMax.Milliseconds() { // a clock was ahead, and its times would outrank all later runs
		p.Proof = fsm.Proof{Destination: p.Destination, Revision: p.Revision, Unmended: p.Unmended}
	}
	r.ByGroup = slices.Clone(r.ByGroup)
	for i := range r.ByGroup {
		r.ByGroup[i].awaitSources(r.Time)
	}
	hasResolved := p.resolveFindings(&r)
	if r.OnlyResolves && !hasResolved {
		return false
	}
	if !r.OnlyResolves {
		p.addFindings(&r)
		p.addCompared(&r, every)
	}
	p.mergeFindings()
	for i := range p.Compared {
		if span := &p.Compared[i]; r.LeavesOut && distance(span.Period, r.Period) < 0 {
			span.IsEverySeries = false
		}
	}
	p.Last = r.VerifyRun
	p.Last.Result = r.result()
	p.Failure = r.Failure
	p.CheckedAt = cmp.Or(p.CheckedAt, r.Time)
	return true
}
