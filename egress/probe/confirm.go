package probe

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
)

const (
	// A reference must be older than the backlog by at least stepSizeMin, and by at least 1/stepsMax of the backlog's
	// time span. Each step of a window test confirms that much more of the window.
	stepSizeMin, stepsMax = 30 * time.Second, 32
	// roundsMax bounds the steps of a window test: each falls short of the step size by up to a scrape interval.
	roundsMax = 3 * stepsMax
)

// Reasons for which there is no jump.
const (
	NotConfirmed      = "the storage has not confirmed its window yet"
	noHistogram       = "the backlog has native histograms, and the window for them cannot be checked until one has been delivered"
	refusesHistograms = "the backlog has native histograms, and the storage refuses late ones"
)

// Need describes what a jump requires of the storage: an out-of-order window from the oldest waiting sample to the
// present.
type Need struct {
	backlog.Extent
	After  uint64          // the waiting samples come after this index
	Survey *backlog.Survey // covers the waiting samples
	Wanted time.Duration   // the window with a margin for the time that the backlog takes
}

// span returns the time from the oldest waiting sample to the present, which is the least window that a jump needs.
func (n *Need) span() time.Duration { return between(n.Oldest, n.Newest) }

// between returns the time from one sample time to another, or zero.
func between(from, to int64) time.Duration {
	if to <= from {
		return 0
	}
	return time.Duration(min(uint64(to-from), math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond
}

// WindowTest confirms an out-of-order window that is longer than the time span delivered so far.
//
// A storage measures its window from its newest sample, so an accepted repeat of a reference confirms only the time
// from the reference to that sample. It is then safe to move the storage's newest sample that far past the oldest
// waiting sample. A step does so by sending a later sample of the reference's series, and the next repeat confirms
// more. If any repeat is refused, all waiting samples are still within the window.
//
// For example, the reference is of 09:55, and the backlog begins at 10:00. Its repeat confirms five minutes, so a step may
// send the sample of 10:05. The same repeat then confirms ten minutes, and so on.
//
// Steps and repeats use the same series, because each ingester of a storage tracks its own newest sample.
type WindowTest struct {
	claim  *Claim
	need   Need
	finder *Finder
	series []*testSeries
	rounds int
}

// testSeries is the series used to confirm the window of one scope. reference.newest is the time of its newest sample
// in the storage.
type testSeries struct {
	reference
	confirmed time.Duration
	step      *payload.Request // the next one; nil: none
	stepAt    int64
}

// scopesOf returns the scopes that have samples in a part of the log.
func (c *Claim) scopesOf(e backlog.Extent) map[scope]bool {
	scopes := map[scope]bool{}
	for _, id := range e.Groups {
		scopes[scope{tenant: c.Profile.Database(id.Tenant)}] = true
	}
	for _, id := range e.WithHistograms {
		if c.WithHistograms {
			scopes[scope{tenant: c.Profile.Database(id.Tenant), isHistogram: true}] = true
		}
	}
	return scopes
}

// Confirmed returns the window that window tests have confirmed for all samples of a part of the log. That is the
// shortest window of their scopes, or zero if one of them has not been tested.
func (c *Claim) Confirmed(e backlog.Extent) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	least := c.Window
	for of := range c.scopesOf(e) {
		if c.databases[of] == nil {
			return 0
		}
		least = min(least, c.databases[of].confirmed)
	}
	return least
}

// LeadFor returns the most sample time that a stretch starting with first may span, or zero for no limit. There are two
// reasons for a limit.
//
// A window test has sent samples ahead of their turn, up to the time c.aheadTo. Until delivery has passed that time, a
// stretch must stay within the window that the test confirmed (c.aheadBy).
//
// A backlog that may be overtaken needs a reference that is older than its waiting samples. The cursor moves only at
// the end of a regrouped stretch, so without such a reference the stretch is kept just long enough to deliver one.
func (c *Claim) LeadFor(first *backlog.Batch, mayBeOvertaken bool) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, at := first.TimeRange()
	if at <= c.aheadTo && c.aheadBy > 0 {
		return c.aheadBy
	}
	wanted := 2 * stepSizeFor(between(at, c.Now().UnixMilli())) // a step gains less than its full size
	d := c.databases[scope{tenant: c.Profile.Database(first.Group.Tenant)}]
	hasOldReference := d != nil && len(d.references) > 0 && between(d.references[0].at, at) >= wanted
	if !mayBeOvertaken || hasOldReference {
		return 0
	}
	return wanted
}

// stepSizeFor returns how much each step of a window test must gain, so that a backlog of this time span is covered in
// about stepsMax steps.
func stepSizeFor(span time.Duration) time.Duration { return max(span/stepsMax, stepSizeMin) }

// NewWindowTest returns a window test, or the reason why there is none yet. It sends nothing. A test needs a reference
// for each scope that is older than the backlog by at least one step, and whose series continues in the backlog. If the
// references are too recent, it searches the log for older ones.
func (c *Claim) NewWindowTest(ctx context.Context, need Need, finder *Finder) (_ *WindowTest, whyNot string) {
	t := &WindowTest{claim: c, need: need, finder: finder}
	whyNot, lacking := t.chooseSeries()
	if len(lacking) > 0 {
		t.findOlderReferences(ctx, lacking)
		whyNot, _ = t.chooseSeries()
	}
	if whyNot != "" {
		return nil, whyNot
	}
	// The first step of a series that is behind the backlog is its first waiting sample, which overtakes nothing.
	behind := slices.DeleteFunc(slices.Clone(t.series), func(r *testSeries) bool { return r.newest >= need.Oldest })
	ended, err := t.findFirstSteps(ctx, behind)
	if err != nil {
		return nil, NotConfirmed
	}
	for _, r := range ended {
		c.forget(r.reference)
	}
	if len(ended) > 0 {
		return nil, NotConfirmed
	}
	return t, ""
}

// oldestReference returns the oldest time that a reference may have. An older one would test more than the configured
// window, or exceed sample_age_limit.
func (t *WindowTest) oldestReference() int64 {
	return max(t.finder.Filter.OldestAllowed(), t.need.Newest-profile.Reliable(t.claim.Window).Milliseconds())
}

// chooseSeries sets t.series to one reference for each scope in the backlog, or returns why the test cannot start. A
// reference must be at least one step older than the backlog. lacking lists the references that are too recent, and for
// which the log has not been searched for an older sample yet.
func (t *WindowTest) chooseSeries() (whyNot string, lacking []*testSeries) {
	c, from := t.claim, t.oldestReference()
	c.mu.Lock()
	defer c.mu.Unlock()
	t.series = nil
	for of := range c.scopesOf(t.need.Extent) {
		d := c.databases[of]
		if d == nil {
			return NotConfirmed, nil
		}
		ref, isFound := d.choose(t.need.Wanted, t.need.Oldest, from)
		switch {
		case time.Since(d.refused) < checkEvery:
			return refusesHistograms, nil
		case !isFound && of.isHistogram:
			return noHistogram, nil
		case !isFound:
			return NotConfirmed, nil
		case between(ref.at, t.need.Oldest) >= stepSizeFor(t.need.span()):
			t.series = append(t.series, &testSeries{reference: ref})
			continue
		case !d.isLogSearched:
			lacking = append(lacking, &testSeries{reference: ref})
		}
		whyNot = NotConfirmed
	}
	return whyNot, lacking
}

// forget gives up a reference whose series has ended, or is refused.
func (c *Claim) forget(ref reference) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[c.scopeOf(ref)]; d != nil {
		d.references = slices.DeleteFunc(d.references, func(other reference) bool { return other.sample == ref.sample })
	}
}

// Repeats returns a check that resends the reference of each test series, unless that could confirm no more than is
// already confirmed. An accepted repeat confirms a window from the reference (r.at) to the newest sample of its series
// in the storage (r.newest).
func (t *WindowTest) Repeats() (list []Check) {
	for _, r := range t.series {
		age := between(r.at, r.newest)
		if age <= r.confirmed {
			continue
		}
		repeat := t.claim.repeatOf(r.reference)
		list = append(list, Check{repeat.Request, func(a client.Answer) bool {
			if !repeat.RecordAnswer(a) {
				return false
			}
			r.confirmed = age
			t.claim.recordConfirmed(r.reference, age)
			return true
		}})
	}
	return list
}

// recordConfirmed records that the storage has accepted a repeat of ref that was age older than the newest sample of
// its series. That raises the confirmed window of the reference's scope.
func (c *Claim) recordConfirmed(ref reference, age time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[c.scopeOf(ref)]; d != nil {
		d.confirmed = max(d.confirmed, age)
	}
}

// confirmed returns the shortest window that any scope has confirmed. The scopes may share a database, so a step in one
// of them moves the newest sample for all.
func (t *WindowTest) confirmed() time.Duration {
	least := time.Duration(math.MaxInt64)
	for _, r := range t.series {
		least = min(least, r.confirmed)
	}
	return least
}

// HasPassed reports whether the oldest waiting sample is within the confirmed window of the present. If so, the storage
// will still accept the whole backlog after it has received current samples.
func (t *WindowTest) HasPassed() bool { return t.confirmed() >= t.need.span() }

// Steps returns the next steps. There are none once the wanted window is confirmed, or the log has no later samples. A
// step is at most the confirmed window ahead of the oldest waiting sample, so it cannot make that sample too old. A
// reference whose series seems to have ended is given up.
func (t *WindowTest) Steps(ctx context.Context) (list []Check) {
	confirmed := t.confirmed()
	t.rounds++
	if confirmed >= t.need.Wanted || t.rounds > roundsMax {
		return nil
	}
	upTo := min(t.need.Oldest+confirmed.Milliseconds(), t.need.Newest)
	unconfirmed := slices.DeleteFunc(slices.Clone(t.series), func(r *testSeries) bool { return r.confirmed >= t.need.Wanted })
	if t.findSteps(ctx, unconfirmed, upTo) != nil {
		return nil
	}
	for _, r := range unconfirmed {
		if r.step != nil {
			list = append(list, t.takeStep(r, confirmed))
		} else if backlog.IsLater(upTo, r.newest, successorWithin) {
			t.claim.forget(r.reference)
		}
	}
	return list
}

// takeStep returns the check that sends the pending step of a series. It records in the claim how far samples were sent
// ahead, and with which confirmed window, so that LeadFor keeps later requests within that window. An accepted step
// becomes the series' newest sample; after a refused one, the reference is given up.
func (t *WindowTest) takeStep(r *testSeries, confirmed time.Duration) Check {
	step, at := r.step, r.stepAt
	r.step = nil
	c := t.claim
	c.mu.Lock()
	defer c.mu.Unlock()
	c.aheadTo = max(c.aheadTo, at) // before the response, which may get lost
	c.aheadBy = max(c.aheadBy, confirmed)
	return Check{withoutLogIndex(step), func(a client.Answer) bool {
		if isAccepted(a) {
			r.newest = at
		} else if a.Outcome == client.Refused {
			c.forget(r.reference)
		}
		return isAccepted(a)
	}}
}
