package proof

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
)

// reachOf returns how far back the next regular run can check, in milliseconds. every is the time between scheduled
// runs. If it is 0, there is no schedule, and reachOf assumes the daily timer that ships with the Linux packages.
func reachOf(every time.Duration) int64 {
	if every == 0 {
		return 28 * hour
	}
	return max(fsm.VerifyReach, 2*every).Milliseconds()
}

// advance moves the schedule past the run r. settledTo is the time before which r expects no more samples, and every is
// the time between scheduled runs.
//
// If r began after p.SettledTo, moving on would skip the time in between. So nothing moves, unless that time is too old
// for a scheduled run to check anyway. If samples were still on their way, AwaitedTo ends up after CheckedTo, which
// makes Due repeat that part.
func (p *Proof) advance(r *Run, settledTo int64, every time.Duration) {
	if p.CheckedTo != 0 && r.Period.From > p.SettledTo && r.Period.To-p.SettledTo < reachOf(every) {
		return
	}
	p.AwaitedTo = max(p.AwaitedTo, r.Period.To)
	p.SettledTo = max(p.SettledTo, settledTo, r.Period.From)
	if to := r.judgedTo(); to > p.CheckedTo {
		p.CheckedTo = to
		p.CheckedAt = r.Time
	}
}

// Due returns the period that a scheduled run should check now, if any. known is the period from the start of the
// cluster to the newest samples that should have arrived. every is the time between scheduled runs.
//
// The first run, or the first after a clock was ahead, checks the end of known, for the length of every. Later runs
// continue at SettledTo once that much time has passed. A run is due earlier if the last run saw samples that were
// still on their way.
func (p *Proof) Due(now time.Time, known fsm.Period, every time.Duration) (due fsm.Period, isDue bool) {
	length, oldest := every.Milliseconds(), known.To-reachOf(every)
	due = fsm.Period{From: p.SettledTo, To: known.To}
	switch {
	case p.CheckedTo == 0, p.CheckedTo > now.Add(fsm.FutureMax).UnixMilli():
		due.From = known.To - length
		if p.CheckedTo == 0 && p.Failure != "" { // the period of the first run, at CheckedAt, is still to be checked
			due.From = max(due.From-max(now.UnixMilli()-p.CheckedAt, 0), oldest)
		}
		due.From = max(due.From, known.From) // the cluster cannot have lost older samples
		return due, due.To-due.From >= minute
	case p.AwaitedTo > max(p.CheckedTo, oldest) && p.Last.Result != fsm.VerifyFailed && p.Failure == "":
		// While the destination is behind, a longer period would only show more samples in transit.
		due.To = min(due.To, p.AwaitedTo+999) // a command takes whole seconds
	case known.To-p.CheckedTo < length-minute/2:
		return due, false
	}
	due.From = max(due.From, oldest)
	return due, due.From < due.To
}

// recheckMax is the longest period that one recheck of findings covers.
const recheckMax = 2 * hour

// Rechecks returns the runs that would recheck the open findings, newest first. Each is a copy of its finding, with a
// period of at most recheckMax. known ends at the newest samples that should have arrived. Time that lies more than
// fsm.VerifyReach before that is omitted, because servers retain little more than a week of data.
func (p *Proof) Rechecks(known fsm.Period) (rechecks []fsm.ProofFinding) {
	kept := fsm.Period{From: known.To - fsm.VerifyReach.Milliseconds(), To: known.To}
	for _, f := range slices.Backward(p.Open()) {
		whole := periods{f.Period}.widened().within(kept).enclosure()
		for to := whole.To; to > whole.From; to -= recheckMax {
			f.Period = fsm.Period{From: max(to-recheckMax, whole.From), To: to}
			rechecks = append(rechecks, f)
		}
	}
	return rechecks
}
