package unattended

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
)

func (r *Runner) refillGaps(ctx context.Context) error {
	for _, g := range r.Facts().Gaps().Gaps {
		if g.Refill == nil || g.State != api.GapOpen {
			delete(r.pace.gaps, g.ID)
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
	if _, isDue := f.judgeGap(&gaps[i], past); isDue && r.pace.gaps[id].isOver() {
		return r.refill(ctx, &gaps[i], past)
	}
	if past.Gap == 0 { // so that it counts as given up if it waits for a whole day
		return r.CommitAttempts(ctx, &fsm.GapAttempts{Gap: id, Time: f.Now.UnixMilli()})
	}
	return nil
}

func (r *Runner) refill(ctx context.Context, g *api.Gap, past fsm.GapAttempts) error {
	// A run that may send needs an entry first. So while a gap waits, a run that cannot send finds out whether it still does.
	if reason, _ := reasonOf(past); isWaiting(reason) {
		attempt, err := r.runRefill(ctx, g, false)
		if err != nil {
			return err
		}
		if hasMoreToSend := attempt.Reason == api.RefillNotShown; !hasMoreToSend {
			return r.endRefill(ctx, g, past, attempt)
		}
	}
	record := r.Facts().begin(g, past)
	if err := r.CommitAttempts(ctx, &record); err != nil {
		return err
	}
	attempt, err := r.runRefill(ctx, g, record.MayResume)
	if err != nil {
		return err
	}
	return r.endRefill(ctx, g, record, attempt)
}

func (r *Runner) runRefill(ctx context.Context, g *api.Gap, maySend bool) (api.Attempt, error) {
	attempt, err := r.run(ctx, "refill", fmt.Sprint("--gap=", g.ID), "--destination="+r.Facts().destination().Name,
		fmt.Sprint("--send-nothing=", !maySend))
	attempt.Reason = cmp.Or(attempt.Reason, api.RefillFailed)
	return attempt, err
}

func (r *Runner) endRefill(ctx context.Context, g *api.Gap, past fsm.GapAttempts, attempt api.Attempt) error {
	if isWaiting(attempt.Reason) {
		r.pace.gaps[g.ID] = r.pace.gaps[g.ID].next(lookEvery, pauseMax)
	}
	record := r.Facts().end(g, past, attempt)
	past.Time = record.Time
	if record == past {
		return nil
	}
	r.Logger.Info("an unattended refill has ended", "gap", g.ID, "reason", attempt.Reason, "failure", attempt.Failure,
		"attempts", record.Count)
	return r.CommitAttempts(ctx, &record)
}
