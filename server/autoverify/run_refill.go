package autoverify

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
)

// storage returns the present facts for refills at this worker's destination, such as the records of earlier runs.
func (w *worker) storage() *storageFacts { return w.Facts().storage(w.destination) }

// refillGaps refills the open gaps that are due at this worker's destination, one after another, if verify.refill_gaps
// is set. It forgets the backoff of gaps that no longer need a refill.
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

// refillIfDue refills a gap if it is due and its pause is over. It reloads the gap first, because the preceding runs
// may have taken a long time. If the gap has to wait and has no record yet (Gap is 0), it commits an empty one. An old
// gap without a record is ignored, whereas one with a record is reported as given up.
func (w *worker) refillIfDue(ctx context.Context, id uint64) error {
	s := w.storage()
	gaps := s.listGaps().Gaps
	i := slices.IndexFunc(gaps, func(g api.Gap) bool { return g.ID == id })
	if i < 0 {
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

// refill runs the refill command for g, and records its start and its outcome. past is the record of the earlier runs.
// If the last run had to wait, a run that may not send comes first. It ends with RefillNotShown if the wait is over and
// samples are missing, and only then does the real run start.
func (w *worker) refill(ctx context.Context, g *api.Gap, past fsm.GapAttempts) error {
	// A run that may send samples must be recorded in the replicated state first. To avoid that while a gap is waiting,
	// first use a run that cannot send to check whether the gap still has to wait.
	if reason, _ := reasonOf(past); isWaiting(reason) {
		attempt, err := w.runRefill(ctx, g, false)
		if err != nil {
			return err
		}
		if attempt.HasSurvivor && w.isPartialRunDue(g, past) {
			return w.refillFromSurvivors(ctx, g, past, attempt)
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

// isPartialRunDue reports whether g has waited long enough for a server that is down, and may be refilled without it.
// The time of a record does not change while its runs keep waiting for the same thing.
func (w *worker) isPartialRunDue(g *api.Gap, past fsm.GapAttempts) bool {
	s := w.storage()
	reason, _ := reasonOf(past)
	hasWaited := reason == api.RefillAwaitsServers && !s.isWithin(serverWait-checkEvery, past.Time)
	return hasWaited && !w.backoff.gaps[g.ID].hasRunPartial && s.begin(g, past).MayResume
}

// refillFromSurvivors sends what the servers that are up have of g. That cannot close the gap, so an outcome that would
// count as an attempt is recorded as waiting, which is the outcome of the preceding run. A new leader repeats this run,
// and sends only what is still missing.
func (w *worker) refillFromSurvivors(ctx context.Context, g *api.Gap, past fsm.GapAttempts, waiting api.Attempt) error {
	record := w.storage().begin(g, past)
	if err := w.commitAttempts(ctx, record); err != nil {
		return err
	}
	attempt, err := w.runRefill(ctx, g, true, "--allow-partial")
	if err != nil {
		return err
	}
	w.Logger.Info("partial automatic refill finished", "gap", g.ID, "destination", w.destination, "reason", attempt.Reason,
		"failure", attempt.Failure)
	if isAttempt(attempt.Reason) && attempt.Reason != api.RefillClosed {
		w.backoff.gaps[g.ID] = gapBackoff{hasRunPartial: true}
		waiting.HasSentAll = attempt.HasSentAll
		attempt = waiting
	}
	return w.endRefill(ctx, g, record, attempt)
}

// runRefill runs `highlander refill` for one gap. Without maySend, the command only checks what is missing. A run that
// reports no reason, for example after a crash, counts as failed.
func (w *worker) runRefill(ctx context.Context, g *api.Gap, maySend bool, flags ...string) (api.Attempt, error) {
	attempt, err := w.run(ctx, append([]string{
		"refill", fmt.Sprint("--gap=", g.ID), "--destination=" + w.destination, fmt.Sprint("--send-nothing=", !maySend),
	}, flags...)...)
	attempt.Reason = cmp.Or(attempt.Reason, api.RefillFailed)
	return attempt, err
}

// endRefill records the outcome of a run. If the run found that it must wait, the pause before the next one grows. If
// only the time of the record would change, nothing is logged or committed.
func (w *worker) endRefill(ctx context.Context, g *api.Gap, past fsm.GapAttempts, attempt api.Attempt) error {
	if isWaiting(attempt.Reason) {
		b := w.backoff.gaps[g.ID]
		b.pause = b.next(checkEvery, pauseMax)
		w.backoff.gaps[g.ID] = b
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

// commitAttempts writes a record to the replicated state.
func (w *worker) commitAttempts(ctx context.Context, record fsm.GapAttempts) error {
	return w.CommitDestinationAttempts(ctx, &fsm.DestinationAttempts{Destination: w.destination, GapAttempts: record})
}
