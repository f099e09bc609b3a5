// This part of admin ensures, on the leader, that only one refill at a time writes to a group. The replicated state records
// who holds each lease. This package admits only the holder's batches, and releases a lease whose holder has stopped
// renewing it.
//
// See GLOSSARY.md for the terms.

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/periodic"
)

// ErrNotHeld means that a run has no lease, or has lost it. The result of its comparison may be out of date.
var ErrNotHeld = errors.New("this refill does not hold the lease on its groups, and another one may have written to them: run it again")

// LeaseKeeper manages the leases while its node is the leader.
type LeaseKeeper struct {
	Holders func() map[fsm.GroupID]string
	Commit  func(context.Context, *fsm.LeaseOp) error
	Now     func() time.Time

	// order ensures that a batch admitted under a lease is written to the log before any command that changes the
	// lease.
	order sync.RWMutex

	mu    sync.Mutex
	heard map[string]time.Time // by run, the first tick since its last renewal
}

// Take gives a run the lease on all these groups, or returns fsm.ErrInUse if another run holds one of them. With no
// groups, it releases the run's lease.
func (k *LeaseKeeper) Take(ctx context.Context, run string, groups []fsm.GroupID) error {
	holders := k.Holders()
	for _, id := range groups {
		if holders[id] != "" && holders[id] != run { // a waiting run must not fill the log or delay the holder
			return fmt.Errorf("group %q is %w by another refill", id.Name, fsm.ErrInUse)
		}
	}
	k.order.Lock()
	defer k.order.Unlock()
	return k.Commit(ctx, &fsm.LeaseOp{Run: run, Groups: groups, Time: k.Now().UnixMilli()})
}

// Release ends the lease of a run, if it has one.
func (k *LeaseKeeper) Release(ctx context.Context, run string) error { return k.Take(ctx, run, nil) }

// Renew records that a holder is alive. It deletes the time from which the holder's term is measured, so the term
// starts again at the next tick. A renewal is not written to the log.
func (k *LeaseKeeper) Renew(run string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.heard, run)
}

// Admit calls write if the run may write to the group, and returns ErrNotHeld otherwise. A run that claims no lease,
// such as that of a script, may write while nobody holds the group's lease.
func (k *LeaseKeeper) Admit(group fsm.GroupID, run string, claimsLease bool, write func() error) error {
	k.order.RLock()
	defer k.order.RUnlock()
	holder := k.Holders()[group]
	if holder != run && (claimsLease || holder != "") {
		return ErrNotHeld
	}
	return write()
}

// RunOnLeader releases expired leases until ctx is done. A new leader gives each holder a full api.LeaseTerm.
func (k *LeaseKeeper) RunOnLeader(ctx context.Context) error {
	k.mu.Lock()
	clear(k.heard)
	k.mu.Unlock()
	for range periodic.Ticks(ctx, time.Second) {
		for _, run := range k.findExpired() {
			_ = k.Release(ctx, run) // after a failure it is still expired at the next tick
		}
	}
	return nil
}

// findExpired returns the holders that have not renewed their lease for api.LeaseTerm. It starts the term of each
// holder that is new or has renewed since the last call, and forgets the runs that no longer hold a lease.
func (k *LeaseKeeper) findExpired() (runs []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, heard := k.Now(), map[string]time.Time{}
	for _, run := range k.Holders() {
		heard[run] = cmp.Or(k.heard[run], now)
	}
	k.heard = heard
	for run, at := range heard {
		if now.Sub(at) >= api.LeaseTerm {
			runs = append(runs, run)
		}
	}
	return runs
}
