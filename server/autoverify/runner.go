package autoverify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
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
	// Not periodic.Ticks, whose first tick may come immediately. After a boot, the servers and the storage need time too.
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
	// partialTo is the end of the time that partial runs have compared. It is zero after a run with all servers.
	partialTo int64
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

// pauseMax is the longest pause after a run that made no progress.
const pauseMax = time.Hour

// pause is a backoff that doubles after each run without progress. It is not replicated, because a new leader may be
// able to reach servers that this one cannot.
type pause struct {
	length time.Duration
	began  time.Time
}

// isOver reports whether the pause has passed. Work is checked only every checkEvery, so it allows half of that as
// tolerance: otherwise a pause would often last one check longer. The zero pause is always over.
func (p pause) isOver() bool { return time.Since(p.began) >= p.length-checkEvery/2 }

// next returns a pause that starts now and is twice as long as p, but between first and longest.
func (p pause) next(first, longest time.Duration) pause {
	return pause{min(max(2*p.length, first), longest), time.Now()}
}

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

// recheckPauseMax is the longest pause between two rechecks of findings that stay open.
const recheckPauseMax = 6 * time.Hour

// verify starts the scheduled run if it is due, and otherwise rechecks open findings. If the run fails, is partial, or
// finds that samples are still on their way (AwaitedTo is after CheckedTo), the pause before the next run grows.
func (w *worker) verify(ctx context.Context) error {
	f := w.Facts()
	if !f.mayVerify(w.destination) || ctx.Err() != nil {
		return nil
	}
	name := w.destination
	p := f.proofOf(name)
	due, isDue := p.Due(f.Now, f.knownPeriod(w.destination), f.Every(name))
	if !isDue || !w.backoff.verify.isOver() {
		return w.recheckFindings(ctx, f, p)
	}
	err := w.runScheduled(ctx, f, due)
	after := f.State.Proof(name)
	isPartial := after.Last.IsNarrowed
	if isPartial {
		w.backoff.partialTo = due.To
	} else if after.Last.Result != fsm.VerifyFailed {
		w.backoff.partialTo = 0
	}
	if after.Last.IsFinished() && !isPartial && after.AwaitedTo <= after.CheckedTo {
		w.backoff.verify = pause{}
	} else {
		w.backoff.verify = w.backoff.verify.next(min(f.Every(name), retryAfter), pauseMax)
	}
	return err
}

// runScheduled runs verify for the period that is due. A partial run verifies no time, so that period grows while a
// server is down. Retries therefore need all servers, and further partial runs read only the new time, at the usual
// interval.
func (w *worker) runScheduled(ctx context.Context, f *Facts, due fsm.Period) error {
	if w.backoff.partialTo == 0 {
		return w.runVerify(ctx, f, due, nil)
	}
	err := w.runVerify(ctx, f, due, []string{"--all-servers"})
	hasFailed := f.State.Verification(w.destination).Last.Result == fsm.VerifyFailed
	if err != nil || !hasFailed || due.To-w.backoff.partialTo < f.Every(w.destination).Milliseconds() {
		return err
	}
	return w.runVerify(ctx, f, fsm.Period{From: max(due.From, w.backoff.partialTo), To: due.To}, nil)
}

// recheckFindings rechecks one part of the open findings, taking the parts in turn. A replay or a late shard may have
// delivered the missing samples in the meantime. The pause between rechecks doubles while they resolve nothing, and
// starts over with a new finding.
func (w *worker) recheckFindings(ctx context.Context, f *Facts, p *proof.Proof) error {
	looks := p.Rechecks(f.knownPeriod(w.destination))
	if len(looks) == 0 {
		w.backoff.rechecks = recheckState{}
		return nil
	}
	l, open := &w.backoff.rechecks, p.Open()
	if newest := open[len(open)-1].From; newest > l.newest {
		*l = recheckState{newest: newest, pause: pause{retryAfter, time.Now()}}
	}
	if !l.isOver() {
		return nil
	}
	look := looks[l.turn%len(looks)]
	err := w.runVerify(ctx, f, look.Period, proof.Flags(look.FoundBy))
	if hasResolved := len(f.proofOf(p.Destination).Rechecks(f.knownPeriod(w.destination))) < len(looks); !hasResolved {
		l.turn++
		l.pause = l.next(retryAfter, recheckPauseMax)
	}
	return err
}

// recheckState tracks the progress of rechecking open findings.
type recheckState struct {
	pause
	turn   int
	newest int64 // the start of the newest finding; a newer finding restarts the rechecks
}

// runVerify runs verify for period p. The command records its own result, as in a manual run. If it does not, runVerify
// records a failure. It detects that by whether the last run in the replicated state has changed.
func (w *worker) runVerify(ctx context.Context, f *Facts, p fsm.Period, flags []string) error {
	name, period := w.destination, api.NewPeriod(p)
	before := f.State.Verification(name).Last
	result, err := w.run(ctx, append([]string{
		"verify", "--since=" + period.From.Format(time.RFC3339), "--until=" + period.To.Format(time.RFC3339), "--destination=" + name,
	}, flags...)...)
	if err != nil {
		return err
	}
	after := f.State.Proof(name)
	isRecorded := after.Last != before
	if isRecorded && (after.Last.Result != fsm.VerifyFailed || after.Failure != "") { // then it is logged too
		return nil
	}
	run := proof.Run{Failure: cmp.Or(result.Failure, "its result was not recorded")}
	w.Logger.Warn("verify run failed", "destination", name, "failure", run.Failure)
	if isRecorded {
		return nil
	}
	run.VerifyRun = fsm.VerifyRun{Destination: name, Result: fsm.VerifyFailed, Time: w.Facts().Now.UnixMilli()}
	return w.Proofs.Record(ctx, &run, f.Every(name))
}
