package verify

import (
	"context"
	"sync/atomic"

	"github.com/highlander-io/highlander/verify/compare"
)

// ShowsAllSent reports whether the storage returns every sample that Refill has sent. It reads all series of the plans
// again, and compares the number of stored samples with the earlier number plus the samples sent. This works only if
// nothing else has written to those periods in the meantime.
//
// If the storage has confirmed samples that it does not return, another attempt would send them twice.
func (c *Checker) ShowsAllSent(ctx context.Context, scope Scope, plans []*Plan) (bool, error) {
	for _, plan := range plans {
		var stored atomic.Int64
		count := Sweep{Progress: func(float64) {}, Use: func(_ context.Context, result compare.Result) error {
			stored.Add(countStored(result))
			return nil
		}}
		reading := c.newWalk(plan.group, scope, false)
		for _, p := range plan.Periods {
			if err := reading.Windows(ctx, p, func(w *Window) error { return w.Sweep(ctx, count) }); err != nil {
				return false, err
			}
		}
		if stored.Load() < plan.expectedStored {
			return false, nil
		}
	}
	return true, nil
}

// countStored returns how many samples the storage has of the compared series. A repeated timestamp counts once.
func countStored(result compare.Result) (count int64) {
	for _, checked := range result.Checked {
		count += int64(checked.Stored)
	}
	return count
}

// countDue returns the number of samples in a result's fills, without stale markers and other NaNs.
func countDue(result compare.Result) (count int64) {
	for _, f := range result.Findings {
		if f.Kind == compare.Missing {
			count += int64(f.Count)
		}
	}
	return count
}
