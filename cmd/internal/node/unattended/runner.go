package unattended

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/node/loop"
	"github.com/highlander-io/highlander/cmd/internal/proof"
	"github.com/highlander-io/highlander/cmd/internal/text"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

const (
	lookEvery = time.Minute
	// watchEvery is how soon a reload ends a command.
	watchEvery = 100 * time.Millisecond
	// runMax is the deadline of one command.
	runMax = 4 * time.Hour
)

// Runner starts the work that is due.
type Runner struct {
	Facts func() *Facts
	// Config returns the configuration in force, and costs little.
	Config func() *config.Config
	// Command runs highlander with some arguments until it exits, and returns its output. Its error has no secret.
	Command        func(ctx context.Context, args ...string) ([]byte, error)
	Proofs         proof.Keeper
	CommitAttempts func(context.Context, *fsm.GapAttempts) error
	Logger         *slog.Logger

	pace pace
}

// pace has the pauses of one leadership under one configuration.
type pace struct {
	section config.Verify
	gaps    map[uint64]pause
	verify  pause
	looks   looking
}

var errReloaded = errors.New("the section verify has changed")

func (r *Runner) isReloaded() bool { return !reflect.DeepEqual(&r.pace.section, &r.Config().Verify) }

// RunOnLeader works until ctx ends. Gaps come first, so that verify finds them closed.
func (r *Runner) RunOnLeader(ctx context.Context) error {
	r.pace = pace{}
	for range loop.Ticks(ctx, lookEvery) {
		if r.pace.gaps == nil || r.isReloaded() {
			r.pace = pace{section: r.Config().Verify, gaps: map[uint64]pause{}}
		}
		switch err := errors.Join(r.refillGaps(ctx), r.verify(ctx)); {
		case errors.Is(err, errReloaded):
			r.Logger.Info("an unattended run was ended, because the section verify has changed")
		case err != nil && ctx.Err() == nil:
			r.Logger.Warn("cannot record an unattended run; the leader tries again", "err", err)
		}
	}
	return nil
}

// run returns how a command has ended. Its error says that the leadership or a reload has ended it, which is no result.
func (r *Runner) run(ctx context.Context, args ...string) (api.Attempt, error) {
	if r.isReloaded() {
		return api.Attempt{}, errReloaded
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		for range loop.Ticks(ctx, watchEvery) {
			if r.isReloaded() {
				cancel(errReloaded)
			}
		}
	})
	limited, stop := context.WithTimeout(ctx, runMax)
	defer stop()
	output, err := r.Command(limited, args...)
	var result api.Attempt
	switch {
	case json.Unmarshal(output, &result) == nil:
	case limited.Err() != nil:
		result.Failure = "it did not finish within " + text.Duration(runMax)
	case err != nil:
		result.Failure = err.Error()
	}
	return result, context.Cause(ctx)
}
