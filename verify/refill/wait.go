package refill

import (
	"context"
	"fmt"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/verify/fetch"
)

const (
	// waitMax is how long a run waits for something that makes no progress.
	waitMax = 30 * time.Minute
	// failingMax is how long an unattended run waits for a destination that is failing. It may hold the lease that the
	// refill of another destination needs.
	failingMax = time.Minute
)

// wait is one wait of a run, with its deadline.
type wait struct {
	options *Options
	step    time.Duration
	since   time.Time // the beginning, or the last progress
}

// newWait starts a wait that polls every step, and gives up after waitMax without progress.
func (o *Options) newWait(step time.Duration) *wait {
	return &wait{options: o, step: step, since: o.Now()}
}

// recordProgress restarts the wait's deadline, because what the run is waiting for has advanced.
func (w *wait) recordProgress() { w.since = w.options.Now() }

// lasted returns how long the run has waited without progress.
func (w *wait) lasted() time.Duration { return w.options.Now().Sub(w.since) }

// pause reports why the run is waiting, and sleeps for one step. It returns an error once the deadline has passed.
func (w *wait) pause(ctx context.Context, reason string) error {
	if w.lasted() >= waitMax {
		return stopError{api.RefillAwaitsDelivery, fmt.Errorf("gave up after %s. %s", humanize.Duration(waitMax), reason)}
	}
	w.options.Waiting(reason)
	return fetch.Pause(ctx, w.step)
}
