package probe

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
)

const (
	// A witness must be older than the backlog by footholdMin, and by a stepsMax-th of the backlog's age. That foothold is
	// the height of each step.
	footholdMin, stepsMax = 30 * time.Second, 32
	// roundsMax bounds the steps of a ladder: each is lower than the foothold by up to a scrape interval.
	roundsMax = 3 * stepsMax
)

// Reasons for which there is no jump.
const (
	NotConfirmed      = "the storage has not confirmed its window yet"
	noHistogram       = "the backlog has native histograms, and none was delivered yet by which their window could be checked"
	refusesHistograms = "the backlog has native histograms, and the storage refuses late ones"
)

// Need is what a jump demands of the storage: a window from the oldest waiting sample to the present.
type Need struct {
	backlog.Extent
	After  uint64          // the waiting samples lie behind this index
	Survey *backlog.Survey // of these
	Wanted time.Duration   // the window with a margin for the time that the backlog takes
}

func (n *Need) span() time.Duration { return between(n.Oldest, n.Newest) }

// between returns the time from one sample time to another, or zero.
func between(from, to int64) time.Duration {
	if to <= from {
		return 0
	}
	return time.Duration(min(uint64(to-from), math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
}

// Ladder confirms a window that is longer than the time that was delivered. A storage measures the window from its
// newest sample, so an accepted repeat shows only the time from the witness to that. But the clock may then move as far
// beyond the oldest waiting sample: a step does that, with a later sample of the witness's series, and the next repeat
// shows more. Whichever repeat is refused, all waiting samples are still within the window.
//
// Steps and repeats keep to one series, because each ingester of a storage has a clock of its own.
type Ladder struct {
	claim   *Claim
	need    Need
	lookout *Lookout
	rails   []*rail
	rounds  int
}

// rail is the series by which one subject is confirmed. Its witness knows the newest sample that the storage has of it.
type rail struct {
	witness
	confirmed time.Duration
	step      *payload.Request // the next one; nil: none
	stepAt    int64
}

// subjectsOf lists what the samples of a part of the log need a window for.
func (c *Claim) subjectsOf(e backlog.Extent) map[subject]bool {
	subjects := map[subject]bool{}
	for _, id := range e.Groups {
		subjects[subject{tenant: c.keyOf(id.Tenant)}] = true
	}
	for _, id := range e.WithHistograms {
		if c.WithHistograms {
			subjects[subject{tenant: c.keyOf(id.Tenant), isHistogram: true}] = true
		}
	}
	return subjects
}

// Confirmed returns the window that ladders have confirmed for all samples of a part of the log.
func (c *Claim) Confirmed(e backlog.Extent) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	least := c.Window
	for of := range c.subjectsOf(e) {
		if c.databases[of] == nil {
			return 0
		}
		least = min(least, c.databases[of].confirmed)
	}
	return least
}

// LeadFor returns how much sample time a stretch may span that begins with a batch; zero means no bound. A cursor moves
// only at the end of a regrouped stretch, so one that may be overtaken ends with the foothold. And until the cursor has
// passed the steps of a ladder, no request may get further ahead of their series than was confirmed.
func (c *Claim) LeadFor(first *backlog.Batch, mayBeOvertaken bool) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, at := first.TimeRange()
	if at <= c.aheadTo && c.aheadBy > 0 {
		return c.aheadBy
	}
	wanted := 2 * footholdFor(between(at, c.Now().UnixMilli())) // steps are lower than their foothold
	d := c.databases[subject{tenant: c.keyOf(first.Group.Tenant)}]
	hasFoothold := d != nil && len(d.witnesses) > 0 && between(d.witnesses[0].at, at) >= wanted
	if !mayBeOvertaken || hasFoothold {
		return 0
	}
	return wanted
}

func footholdFor(span time.Duration) time.Duration { return max(span/stepsMax, footholdMin) }

// NewLadder returns a ladder, or the reason why there is none yet. It sends nothing.
func (c *Claim) NewLadder(ctx context.Context, need Need, lookout *Lookout) (_ *Ladder, whyNot string) {
	l := &Ladder{claim: c, need: need, lookout: lookout}
	whyNot, lacking := l.chooseRails()
	if len(lacking) > 0 {
		l.recall(ctx, lacking)
		whyNot, _ = l.chooseRails()
	}
	if whyNot != "" {
		return nil, whyNot
	}
	// The first step of a series that is behind the backlog is its first waiting sample, which overtakes nothing.
	behind := slices.DeleteFunc(slices.Clone(l.rails), func(r *rail) bool { return r.newest >= need.Oldest })
	ended, err := l.findFirstSteps(ctx, behind)
	if err != nil {
		return nil, NotConfirmed
	}
	for _, r := range ended {
		c.forget(r.witness)
	}
	if len(ended) > 0 {
		return nil, NotConfirmed
	}
	return l, ""
}

// oldestWitness returns the time before which a repeat would ask for more than the configured window.
func (l *Ladder) oldestWitness() int64 {
	return max(l.lookout.Filter.OldestAllowed(), l.need.Newest-Reliable(l.claim.Window).Milliseconds())
}

// chooseRails chooses a witness for each subject. lacking has those that are too young, and were not looked for in the log.
func (l *Ladder) chooseRails() (whyNot string, lacking []*rail) {
	c, from := l.claim, l.oldestWitness()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.rails = nil
	for of := range c.subjectsOf(l.need.Extent) {
		d := c.databases[of]
		if d == nil {
			return NotConfirmed, nil
		}
		w, isFound := d.choose(l.need.Wanted, l.need.Oldest, from)
		switch {
		case time.Since(d.refused) < checkEvery:
			return refusesHistograms, nil
		case !isFound && of.isHistogram:
			return noHistogram, nil
		case !isFound:
			return NotConfirmed, nil
		case between(w.at, l.need.Oldest) >= footholdFor(l.need.span()):
			l.rails = append(l.rails, &rail{witness: w})
			continue
		case !d.isRecalled:
			lacking = append(lacking, &rail{witness: w})
		}
		whyNot = NotConfirmed
	}
	return whyNot, lacking
}

// forget gives up a witness whose series has ended, or is refused.
func (c *Claim) forget(w witness) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[c.subjectOf(w)]; d != nil {
		d.witnesses = slices.DeleteFunc(d.witnesses, func(other witness) bool { return other.sample == w.sample })
	}
}

// Repeats returns the repeats that can show more than was confirmed.
func (l *Ladder) Repeats() (list []Check) {
	for _, r := range l.rails {
		age := between(r.at, r.newest)
		if age <= r.confirmed {
			continue
		}
		repeat := l.claim.repeatOf(r.witness)
		list = append(list, Check{repeat.Request, func(a client.Answer) bool {
			if !repeat.NoteAnswer(a) {
				return false
			}
			r.confirmed = age
			l.claim.noteConfirmed(r.witness, age)
			return true
		}})
	}
	return list
}

func (c *Claim) noteConfirmed(w witness, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[c.subjectOf(w)]; d != nil {
		d.confirmed = max(d.confirmed, age)
	}
}

// confirmed returns the window that all subjects have confirmed. They may share a database, and so its clock.
func (l *Ladder) confirmed() time.Duration {
	least := time.Duration(math.MaxInt64)
	for _, r := range l.rails {
		least = min(least, r.confirmed)
	}
	return least
}

// IsHighEnough says whether the oldest waiting sample is within the confirmed window of the present.
func (l *Ladder) IsHighEnough() bool { return l.confirmed() >= l.need.span() }

// Steps returns the next steps. There are none once the wanted window is confirmed, or the log has no later samples.
func (l *Ladder) Steps(ctx context.Context) (list []Check) {
	confirmed := l.confirmed()
	l.rounds++
	if confirmed >= l.need.Wanted || l.rounds > roundsMax {
		return nil
	}
	upTo := min(l.need.Oldest+confirmed.Milliseconds(), l.need.Newest)
	climbing := slices.DeleteFunc(slices.Clone(l.rails), func(r *rail) bool { return r.confirmed >= l.need.Wanted })
	if l.findSteps(ctx, climbing, upTo) != nil {
		return nil
	}
	for _, r := range climbing {
		if r.step != nil {
			list = append(list, l.takeStep(r, confirmed))
		} else if backlog.IsLater(upTo, r.newest, successorWithin) {
			l.claim.forget(r.witness)
		}
	}
	return list
}

func (l *Ladder) takeStep(r *rail, confirmed time.Duration) Check {
	step, at := r.step, r.stepAt
	r.step = nil
	c := l.claim
	c.mu.Lock()
	defer c.mu.Unlock()
	c.aheadTo = max(c.aheadTo, at) // before the response, which may get lost
	c.aheadBy = max(c.aheadBy, confirmed)
	return Check{goingFirst(step), func(a client.Answer) bool {
		if isAccepted(a) {
			r.newest = at
		} else if a.Outcome == client.Refused {
			c.forget(r.witness)
		}
		return isAccepted(a)
	}}
}
