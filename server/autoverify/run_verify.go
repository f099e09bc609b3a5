package autoverify

import (
	"cmp"
	"context"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/api/proof"
	"github.com/highlander-io/highlander/fsm"
)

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
	err := w.runVerify(ctx, f, due, nil)
	after := f.State.Proof(name)
	isPartial := after.Last.IsNarrowed
	if after.Last.IsFinished() && !isPartial && after.AwaitedTo <= after.CheckedTo {
		w.backoff.verify = pause{}
	} else {
		w.backoff.verify = w.backoff.verify.next(min(f.Every(name), retryAfter), pauseMax)
	}
	return err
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
