package autoverify

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
)

const (
	checkEvery = time.Minute
	// watchEvery is how often the configuration is checked for a reload that cancels the running command.
	watchEvery = 100 * time.Millisecond
	// runMax is the deadline of one command.
	runMax = 4 * time.Hour
)

// Runner starts the work that is due.
type Runner struct {
	Facts func() *Facts
	// Config returns the current configuration. It must be cheap to call.
	Config func() *config.Config
	// Command runs highlander with args until it exits, and returns its output. The error contains no secrets.
	Command                   func(ctx context.Context, args ...string) ([]byte, error)
	Proofs                    proof.Keeper
	CommitDestinationAttempts func(context.Context, *fsm.DestinationAttempts) error
	Logger                    *slog.Logger
}

// RunOnLeader works until ctx is done. Each destination has a worker of its own, so that a slow storage
// delays no other.
func (r *Runner) RunOnLeader(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	workers := map[string]*worker{}
	// Not loop.Ticks, whose first beat may come immediately. After a boot, the servers and the storage need time too.
	ticks := time.Tick(checkEvery)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
		for _, name := range r.Facts().queryable() {
			if workers[name] == nil {
				workers[name] = &worker{Runner: r, destination: name}
			}
			if w := workers[name]; !w.isBusy.Load() {
				w.isBusy.Store(true)
				running.Go(func() { w.runDueWork(ctx) })
			}
		}
	}
}

// worker runs the commands of one destination, one at a time.
type worker struct {
	*Runner
	destination string
	isBusy      atomic.Bool
	backoff     backoff
}

// backoff holds a worker's backoff state. It is reset when the leader or the verify configuration changes.
type backoff struct {
	section  config.Verify
	gaps     map[uint64]gapBackoff
	verify   pause
	rechecks recheckState
}

// gapBackoff is the backoff of one gap.
type gapBackoff struct {
	pause
	hasRunPartial bool // a run has sent the survivors' samples
}

var errReloaded = errors.New("the verify configuration has changed")

// isReloaded reports whether the verify configuration of this destination has changed since the backoff was last reset.
// A running command then has outdated settings, and is cancelled.
func (w *worker) isReloaded() bool {
	return !reflect.DeepEqual(w.backoff.section, w.Config().VerifyOf(w.destination))
}

// runDueWork runs the refills and the verify run that are due at this destination, and then marks the worker as idle.
// It refills gaps first, so that verify finds them closed. A changed configuration resets all pauses.
func (w *worker) runDueWork(ctx context.Context) {
	defer w.isBusy.Store(false)
	if w.backoff.gaps == nil || w.isReloaded() {
		w.backoff = backoff{section: w.Config().VerifyOf(w.destination), gaps: map[uint64]gapBackoff{}}
	}
	switch err := errors.Join(w.refillGaps(ctx), w.verify(ctx)); {
	case errors.Is(err, errReloaded):
		w.Logger.Info("automatic verify or refill cancelled, because the verify configuration has changed", "destination", w.destination)
	case err != nil && ctx.Err() == nil:
		w.Logger.Warn("cannot record an automatic verify or refill; the leader will retry", "destination", w.destination, "err", err)
	}
}

// run runs a command and returns its outcome. An error means that the command was cancelled by a reload or the loss of
// leadership, and the outcome must be ignored.
func (w *worker) run(ctx context.Context, args ...string) (api.Attempt, error) {
	if w.isReloaded() {
		return api.Attempt{}, errReloaded
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		for range periodic.Ticks(ctx, watchEvery) {
			if w.isReloaded() {
				cancel(errReloaded)
			}
		}
	})
	limited, stop := context.WithTimeout(ctx, runMax)
	defer stop()
	output, err := w.Command(limited, args...)
	var result api.Attempt
	switch {
	case json.Unmarshal(output, &result) == nil:
	case limited.Err() != nil:
		result.Failure = "it did not finish within " + humanize.Duration(runMax)
	case err != nil:
		result.Failure = err.Error()
	}
	return result, context.Cause(ctx)
}
