package unattended

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/node/loop"
	"github.com/highlander-io/highlander/fsm"
)

const (
	lookEvery = time.Minute
	// runMax is the deadline of one command.
	runMax = 4 * time.Hour
)

// Runner starts the work that is due.
type Runner struct {
	Facts func() *Facts
	// Command runs highlander with some arguments until it exits, and returns its output.
	Command        func(ctx context.Context, args ...string) ([]byte, error)
	CommitRun      func(context.Context, *fsm.VerifyRun) error
	CommitAttempts func(context.Context, *fsm.GapAttempts) error
	Logger         *slog.Logger
}

// RunOnLeader works until ctx ends. Gaps come first, so that verify finds them closed.
func (r *Runner) RunOnLeader(ctx context.Context) error {
	for range loop.Ticks(ctx, lookEvery) {
		if err := errors.Join(r.refillGaps(ctx), r.verify(ctx)); err != nil && ctx.Err() == nil {
			r.Logger.Warn("cannot record an unattended run; the leader tries again", "err", err)
		}
	}
	return nil
}

func (r *Runner) run(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, runMax)
	defer cancel()
	return r.Command(ctx, args...)
}

func (r *Runner) refillGaps(ctx context.Context) error {
	for _, g := range r.Facts().Gaps().Gaps {
		if g.Refill == nil || g.State != api.GapOpen {
			continue
		}
		if err := r.refillIfDue(ctx, g.ID); err != nil {
			return err
		}
	}
	return nil
}

// refillIfDue looks at the gap anew, because the runs before it may have taken long.
func (r *Runner) refillIfDue(ctx context.Context, id uint64) error {
	f := r.Facts()
	gaps := f.Gaps().Gaps
	i := slices.IndexFunc(gaps, func(g api.Gap) bool { return g.ID == id && g.Refill != nil })
	if i < 0 || f.State.FeatureLevel() < fsm.Level7 {
		return nil
	}
	past := f.State.GapAttempts()[id]
	if _, isDue := f.judgeGap(&gaps[i], past); isDue {
		return r.refill(ctx, &gaps[i], past)
	}
	if past.Gap == 0 { // so that it counts as given up if it waits for a whole day
		return r.CommitAttempts(ctx, &fsm.GapAttempts{Gap: id, Time: f.Now.UnixMilli()})
	}
	return nil
}

func (r *Runner) refill(ctx context.Context, g *api.Gap, past fsm.GapAttempts) error {
	f := r.Facts()
	record := f.begin(g, past)
	if err := r.CommitAttempts(ctx, &record); err != nil {
		return err
	}
	output, err := r.run(ctx, "refill", fmt.Sprint("--gap=", g.ID), "--destination="+f.destination().Name,
		fmt.Sprint("--send-nothing=", !record.MayResume))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var attempt api.Attempt
	if json.Unmarshal(output, &attempt) != nil || attempt.Reason == "" {
		r.Logger.Warn("an unattended refill has exited without a result", "gap", g.ID, "err", err)
		attempt.Reason = api.RefillFailed
	}
	record = r.Facts().end(g, record, attempt)
	if record.Count > past.Count || record.Reason != past.Reason {
		r.Logger.Info("an unattended refill has ended", "gap", g.ID, "reason", record.Reason, "attempts", record.Count)
	}
	return r.CommitAttempts(ctx, &record)
}

// verify leaves it to the command to record its result, as that of a person does.
func (r *Runner) verify(ctx context.Context) error {
	f := r.Facts()
	p, isDue := f.duePeriod()
	if !isDue || ctx.Err() != nil {
		return nil
	}
	name := f.destination().Name
	before := f.State.Verification(name).Last
	_, err := r.run(ctx, "verify", "--since="+p.From.UTC().Format(time.RFC3339), "--until="+p.To.UTC().Format(time.RFC3339),
		"--destination="+name)
	if ctx.Err() != nil || f.State.Verification(name).Last != before {
		return nil
	}
	r.Logger.Warn("an unattended verify has exited without a result", "err", err)
	return r.CommitRun(ctx, &fsm.VerifyRun{Destination: name, Result: fsm.VerifyFailed, Time: r.Facts().Now.UnixMilli()})
}
