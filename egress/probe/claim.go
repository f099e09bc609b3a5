package probe

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/egress/profile"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// referenceEvery is the most sample time between two new references. referencesMax is how many a database keeps.
	referenceEvery, referencesMax = 5 * time.Minute, 32
	// checkEvery is the minimum time between two checks of a database, except for the checks before a jump.
	checkEvery = 5 * time.Minute
)

// Claim holds the out-of-order window that the configuration claims for the storage, and what tests have shown about
// it. It keeps delivered samples of many ages as references, so that a test can resend one of the right age.
//
// Without a window in the configuration there is no Claim: the pointer is nil.
type Claim struct {
	Window  time.Duration
	Profile *profile.Profile // it is told of each contradiction
	// WithHistograms says that native histograms may be overtaken, so they need references of their own.
	WithHistograms bool
	Now            func() time.Time
	// OwnAfter is the cursor at the time when the destination last changed. Earlier entries may have gone to another
	// account, or through other relabelling rules, so they supply no reference.
	OwnAfter uint64

	mu        sync.Mutex
	databases map[scope]*database

	// Window tests have sent samples ahead of their turn, up to the time aheadTo. aheadBy is the window confirmed at
	// that point.
	aheadTo int64
	aheadBy time.Duration
}

// scope is what a window is confirmed for: one kind of sample of one tenant.
type scope struct {
	tenant      string
	isHistogram bool
}

// database has the references of one scope.
type database struct {
	references []reference // oldest first; a newer sample of each one's series is delivered
	next       reference   // the next reference, until a newer sample of its series is delivered
	newest     int64       // of all delivered samples

	confirmed     time.Duration // the highest age at which a window test's repeat was accepted
	refused       time.Time     // when a repeat was last refused; set only for histograms
	isLogSearched bool          // the log has been searched for an older reference

	isDue   bool
	dueAge  time.Duration // of the sample that the check should repeat
	checked time.Time
}

// Check is a probe that tests the window.
type Check struct {
	Request *payload.Request
	// RecordAnswer learns from the response, and reports whether the storage has accepted the probe.
	RecordAnswer func(client.Answer) bool
}

// withoutLogIndex removes a probe's log index, and returns the probe. Waiting requests are sent in the order of their
// indexes, so the probe then goes first. It also does not count for the measured speed.
func withoutLogIndex(r *payload.Request) *payload.Request {
	r.Pieces[0].Account = &payload.Account{Group: r.Group()}
	return r
}

// isWithin reports whether a sample time is within the reliable part of the window, measured from the node's clock.
// That holds even if another site has moved the storage's newest sample to the present.
func (c *Claim) isWithin(at int64) bool {
	return !backlog.IsLater(c.Now().UnixMilli(), at, profile.Reliable(c.Window))
}

// RecordDelivered looks for references in a request that the destination has stored. It rarely decodes anything.
func (c *Claim) RecordDelivered(r *payload.Request) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.databases == nil || len(c.databases) > 2*fsm.GroupsMax {
		c.databases = map[scope]*database{}
	}
	c.findReferences(scope{tenant: c.Profile.Database(r.Tenant)}, r)
	if c.WithHistograms {
		c.findReferences(scope{tenant: c.Profile.Database(r.Tenant), isHistogram: true}, r)
	}
}

// findReferences updates one scope from a delivered request. It advances the newest delivered time, and looks for a new
// reference where the existing ones do not cover a piece's time. A candidate (d.next) is kept once a newer sample of
// its series is delivered. Pieces with samples in the future are ignored. The caller holds the lock.
func (c *Claim) findReferences(of scope, r *payload.Request) {
	d := c.databases[of]
	if d == nil { // the first check goes as soon as there is a reference
		d = &database{newest: math.MinInt64, isDue: !of.isHistogram, next: reference{isHistogram: of.isHistogram}}
		c.databases[of] = d
	}
	now := c.Now().UnixMilli()
	for _, p := range r.Pieces {
		if p.Counts.Samples() == 0 || backlog.IsLater(p.Counts.MaxTime, now, fsm.FutureMax) {
			continue
		}
		d.newest = max(d.newest, p.Counts.MaxTime)
		if d.covers(p.Counts.MinTime, min(referenceEvery, c.Window/4)) {
			continue
		}
		d.next.observe(p, r)
		if d.next.isUsable() {
			d.keep(d.next)
			d.next = reference{isHistogram: of.isHistogram}
		}
	}
}

// covers reports whether the references make a new one for the sample time at unnecessary: at lies between the oldest
// and the newest reference, or at most gap outside. It can be before the oldest one, because an overtaken backlog is
// delivered after newer samples.
func (d *database) covers(at int64, gap time.Duration) bool {
	n := len(d.references)
	return n > 0 && !backlog.IsLater(at, d.references[n-1].at, gap) && !backlog.IsLater(d.references[0].at, at, gap)
}

// keep adds a reference. If there are then more than referencesMax, it removes the one whose two neighbours are closest
// together relative to its age, so old references lie further apart than young ones. The oldest and the newest always
// stay.
func (d *database) keep(ref reference) {
	d.references = append(d.references, ref)
	slices.SortStableFunc(d.references, func(a, b reference) int { return cmp.Compare(a.at, b.at) })
	if len(d.references) <= referencesMax {
		return
	}
	gapWithout := func(i int) float64 {
		return float64(d.references[i+1].at-d.references[i-1].at) / float64(d.newest-d.references[i].at)
	}
	spare := 1
	for i := 2; i < len(d.references)-1; i++ {
		if gapWithout(i) < gapWithout(spare) {
			spare = i
		}
	}
	d.references = slices.Delete(d.references, spare, spare+1)
}

// choose picks the delivered sample that is sent again to test the storage's out-of-order window. Before a backlog of two
// hours is overtaken, for example, the storage must accept a repeat that is two hours old.
//
// It returns the newest reference that is more than age older than the time `than`, or else the oldest reference. It
// ignores references before the time `from`.
func (d *database) choose(age time.Duration, than, from int64) (chosen reference, isFound bool) {
	for _, ref := range slices.Backward(d.references) {
		if ref.at < from {
			break
		}
		chosen = ref
		if backlog.IsLater(than, ref.at, age) {
			break
		}
	}
	return chosen, chosen.sample != nil
}

// repeatOf returns the check that sends a reference's sample again. Its response shows whether the storage accepts a
// sample of that age out of order, and updates the claim.
func (c *Claim) repeatOf(ref reference) Check {
	return Check{withoutLogIndex(ref.repeat()), func(a client.Answer) bool { return c.recordRepeat(ref, a) }}
}

// scopeOf returns the scope whose window a reference tests: its tenant's floats or histograms.
func (c *Claim) scopeOf(ref reference) scope {
	return scope{c.Profile.Database(ref.sample.Tenant), ref.isHistogram}
}

// RequestCheck schedules a check of the window, after the storage has refused samples for their timestamps. oldest is
// the time of the oldest of them. If that is outside the window, the refusal is expected and nothing is scheduled.
func (c *Claim) RequestCheck(tenant string, oldest int64) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[scope{tenant: c.Profile.Database(tenant)}]; d != nil && c.isWithin(oldest) {
		d.isDue = true
		d.dueAge = max(d.dueAge, c.Now().Sub(time.UnixMilli(oldest)))
	}
}

// TakeDue returns the checks that are due independently of a jump: the first check of a database, a check after
// RequestCheck, and the checks that detect when a contradicted window has been fixed. None uses a sample older than
// notBefore.
func (c *Claim) TakeDue(notBefore int64) (list []Check) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := max(notBefore, c.Now().Add(-profile.Reliable(c.Window)).UnixMilli())
	for _, d := range c.databases {
		if !d.isDue || time.Since(d.checked) < checkEvery {
			continue
		}
		if ref, isFound := d.choose(d.dueAge, d.newest, from); isFound {
			d.checked = time.Now()
			list = append(list, c.repeatOf(ref))
		}
	}
	return list
}

// recordRepeat learns from the response to a repeat, and reports whether the storage has accepted it.
func (c *Claim) recordRepeat(ref reference, a client.Answer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	result := ResultOf(a)
	switch d := c.databases[c.scopeOf(ref)]; {
	case d == nil: // it was forgotten while the request was in flight
	case result == SampleAccepted:
		c.recordAccepted(d, ref)
	case result == SampleRefused:
		c.recordRefused(d, ref, a)
	case a.Outcome == client.WrongProtocol: // the references cannot be sent any more
		d.references = nil
		d.next.sample = nil
	}
	return result == SampleAccepted
}

// recordAccepted ends the checks of a database's window after the storage has accepted a repeat of a float. If the
// claim was contradicted, only a repeat of the oldest reference within the window counts. That shows that an operator
// has fixed the storage, so the contradiction is removed.
func (c *Claim) recordAccepted(d *database, ref reference) {
	if ref.isHistogram {
		return
	}
	// Suppose 12h is configured, and the storage has 1h. An accepted sample from ten minutes ago does not show a fix.
	if c.Profile.IsContradicted(ref.sample.Tenant) && !d.isOldest(ref.at, c.isWithin) {
		return
	}
	c.Profile.RecordWindowFixed(ref.sample.Tenant)
	d.isDue = false
	d.dueAge = 0
}

// recordRefused withdraws the confirmed window after a refused repeat, which shows that the storage does not have the
// configured window. It records the refusal for the status, and schedules further checks, which detect when the storage
// has been fixed. A refused histogram only stops histograms from being overtaken for a while.
func (c *Claim) recordRefused(d *database, ref reference, a client.Answer) {
	// The window of some storages covers only floats. The configuration is right then, but histograms must stay in
	// order.
	if ref.isHistogram {
		d.confirmed = 0
		d.refused = time.Now()
		return
	}
	// Another site may write to the same tenant, and have moved the window past so old a sample.
	if !c.isWithin(ref.at) {
		return
	}
	age := max(c.Now().Sub(time.UnixMilli(ref.at)), 0)
	c.Profile.RecordContradiction(profile.Contradiction{Tenant: ref.sample.Tenant, Age: age, Answer: a.String()})
	d.confirmed = 0
	d.isDue = true
	d.dueAge = c.Window
	d.checked = time.Now()
}

// isOldest reports whether no reference within the window is older than a time.
func (d *database) isOldest(at int64, isWithin func(at int64) bool) bool {
	return !slices.ContainsFunc(d.references, func(ref reference) bool { return ref.at < at && isWithin(ref.at) })
}
