package unattended

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/fsm"
)

func (w *worker) storage() *storageFacts { return w.Facts().storage(w.destination) }

func (w *worker) refillGaps(ctx context.Context) error {
	s := w.storage()
	if !s.Config.Verify.RefillGaps {
		return nil
	}
	for _, g := range s.listGaps().Gaps {
		if refill, _ := s.judgeGap(&g); refill == nil || g.State != api.GapOpen {
			delete(w.backoff.gaps, g.ID)
			continue
		}
		if err := w.refillIfDue(ctx, g.ID); err != nil {
			return err
		}
	}
	return nil
}

// refillIfDue refills a gap if it is due. It reloads the gap first, because the preceding runs may have
// taken a long time.
func (w *worker) refillIfDue(ctx context.Context, id uint64) error {
	s := w.storage()
	gaps := s.listGaps().Gaps
	i := slices.IndexFunc(gaps, func(g api.Gap) bool { return g.ID == id })
	if i < 0 || !s.hasLevelFor(&gaps[i]) {
		return nil
	}
	refill, isDue := s.judgeGap(&gaps[i])
	if isDue && w.backoff.gaps[id].isOver() {
		return w.refill(ctx, &gaps[i], s.attempts[id])
	}
	if refill != nil && s.attempts[id].Gap == 0 { // so that it counts as given up if it waits for a whole day
		return w.commitAttempts(ctx, fsm.GapAttempts{Gap: id, Time: s.Now.UnixMilli()})
	}
	return nil
}

func (w *worker) refill(ctx context.Context, g *api.Gap, past fsm.GapAttempts) error {
	// A run that may send samples must be recorded in the replicated state first. To avoid that while a gap is waiting,
	// first use a run that cannot send to check whether the gap still has to wait.
	if reason, _ := reasonOf(past); isWaiting(reason) {
		attempt, err := w.runRefill(ctx, g, false)
		if err != nil {
			return err
		}
		if hasMoreToSend := attempt.Reason == api.RefillNotShown; !hasMoreToSend {
			return w.endRefill(ctx, g, past, attempt)
		}
	}
	record := w.storage().begin(g, past)
	if err := w.commitAttempts(ctx, record); err != nil {
		return err
	}
	attempt, err := w.runRefill(ctx, g, record.MayResume)
	if err != nil {
		return err
	}
	return w.endRefill(ctx, g, record, attempt)
}

func (w *worker) runRefill(ctx context.Context, g *api.Gap, maySend bool) (api.Attempt, error) {
	attempt, err := w.run(ctx, "refill", fmt.Sprint("--gap=", g.ID), "--destination="+w.destination,
		fmt.Sprint("--send-nothing=", !maySend))
	attempt.Reason = cmp.Or(attempt.Reason, api.RefillFailed)
	return attempt, err
}

func (w *worker) endRefill(ctx context.Context, g *api.Gap, past fsm.GapAttempts, attempt api.Attempt) error {
	if isWaiting(attempt.Reason) {
		w.backoff.gaps[g.ID] = w.backoff.gaps[g.ID].next(checkEvery, pauseMax)
	}
	record := w.storage().end(g, past, attempt)
	past.Time = record.Time
	if record == past {
		return nil
	}
	w.Logger.Info("automatic refill finished", "gap", g.ID, "destination", w.destination, "reason", attempt.Reason,
		"failure", attempt.Failure, "attempts", record.Count)
	return w.commitAttempts(ctx, record)
}

func (w *worker) commitAttempts(ctx context.Context, record fsm.GapAttempts) error {
	if w.Facts().State.FeatureLevel() < fsm.Level9 {
		return w.CommitAttempts(ctx, &record)
	}
	return w.CommitDestinationAttempts(ctx, &fsm.DestinationAttempts{Destination: w.destination, GapAttempts: record})
}
