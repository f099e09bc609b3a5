package probe

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm"
)

const (
	// witnessEvery is the most sample time between two new witnesses, and witnessesMax how many a database keeps.
	witnessEvery, witnessesMax = 5 * time.Minute, 32
	// checkEvery is the least time between two checks of a database that no jump asks for.
	checkEvery = 5 * time.Minute
)

// Claim is the out-of-order window that the configuration names, with what the storage has shown of it. It keeps
// delivered samples of many ages, so that one of the right age can be repeated.
//
// Without a window in the configuration there is no Claim: the pointer is nil.
type Claim struct {
	Window        time.Duration
	IsOneDatabase bool // the destination does not separate tenants
	// WithHistograms says that native histograms may be overtaken, so they need witnesses of their own.
	WithHistograms bool
	Now            func() time.Time

	mu        sync.Mutex
	databases map[subject]*database
	refusals  map[string]Refusal // by tenant: those that contradict the window

	// A ladder has sent samples ahead of their turn, up to the time aheadTo. aheadBy was confirmed for them.
	aheadTo int64
	aheadBy time.Duration
}

// subject is what a window is confirmed for: one kind of sample of one tenant.
type subject struct {
	tenant      string
	isHistogram bool
}

// database has the witnesses of one subject.
type database struct {
	witnesses []witness // the oldest first; each has a successor
	next      witness   // it waits for its successor
	newest    int64     // of all delivered samples

	confirmed  time.Duration // the highest age at which a ladder's repeat was accepted
	refused    time.Time     // when one was last refused
	isRecalled bool          // the log has been searched for an older witness

	isDue   bool
	dueAge  time.Duration // of the sample that the check should repeat
	checked time.Time
}

// Check is a probe that tests the window.
type Check struct {
	Request *payload.Request
	// NoteAnswer learns from the response, and says whether the storage has accepted the probe.
	NoteAnswer func(client.Answer) bool
}

// goingFirst takes the position in the log from a probe. Without one it goes first at the gate, where it would otherwise
// wait for the rest of its window, and it does not count for the speed.
func goingFirst(r *payload.Request) *payload.Request {
	r.Pieces[0].Account = &payload.Account{Group: r.Group()}
	return r
}

// Refusal is the response to a repeat that lay within the window.
type Refusal struct {
	Tenant string
	Age    time.Duration // of the sample, by the node's clock
	Answer string
}

// Reliable returns the part of a window that is relied on: nine tenths.
func Reliable(window time.Duration) time.Duration { return window - window/10 }

func (c *Claim) keyOf(tenant string) string {
	if c.IsOneDatabase {
		return ""
	}
	return tenant
}

// isWithin says whether a time is within the window, even if another site has moved the storage's clock to the present.
func (c *Claim) isWithin(at int64) bool {
	return !backlog.IsLater(c.Now().UnixMilli(), at, Reliable(c.Window))
}

// isBelieved says whether there is a window that the tenant's database has not contradicted.
func (c *Claim) isBelieved(tenant string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isContradicted := c.refusals[c.keyOf(tenant)]
	return !isContradicted
}

// NoteDelivered looks for witnesses in a request that the destination has stored. It rarely decodes anything.
func (c *Claim) NoteDelivered(r *payload.Request) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.databases == nil || len(c.databases) > 2*fsm.GroupsMax {
		c.databases = map[subject]*database{}
		c.refusals = map[string]Refusal{}
	}
	c.findWitnesses(subject{tenant: c.keyOf(r.Tenant)}, r)
	if c.WithHistograms {
		c.findWitnesses(subject{tenant: c.keyOf(r.Tenant), isHistogram: true}, r)
	}
}

func (c *Claim) findWitnesses(of subject, r *payload.Request) {
	d := c.databases[of]
	if d == nil { // the first check goes as soon as there is a witness
		d = &database{newest: math.MinInt64, isDue: !of.isHistogram, next: witness{isHistogram: of.isHistogram}}
		c.databases[of] = d
	}
	now := c.Now().UnixMilli()
	for _, p := range r.Pieces {
		if p.Counts.Samples() == 0 || backlog.IsLater(p.Counts.MaxTime, now, fsm.FutureMax) {
			continue
		}
		d.newest = max(d.newest, p.Counts.MaxTime)
		if d.covers(p.Counts.MinTime, min(witnessEvery, c.Window/4)) {
			continue
		}
		d.next.notePiece(p, r)
		if d.next.sample != nil && d.next.hasSuccessor {
			d.keep(d.next)
			d.next = witness{isHistogram: of.isHistogram}
		}
	}
}

// covers says whether a time lies among the witnesses, or within a gap of them. An overtaken part brings older ones.
func (d *database) covers(at int64, gap time.Duration) bool {
	n := len(d.witnesses)
	return n > 0 && !backlog.IsLater(at, d.witnesses[n-1].at, gap) && !backlog.IsLater(d.witnesses[0].at, at, gap)
}

// keep adds a witness. If there are too many, it drops the one that leaves the smallest gap for
// its age, so old witnesses lie further apart than young ones.
func (d *database) keep(w witness) {
	d.witnesses = append(d.witnesses, w)
	slices.SortStableFunc(d.witnesses, func(a, b witness) int { return cmp.Compare(a.at, b.at) })
	if len(d.witnesses) <= witnessesMax {
		return
	}
	gapWithout := func(i int) float64 {
		return float64(d.witnesses[i+1].at-d.witnesses[i-1].at) / float64(d.newest-d.witnesses[i].at)
	}
	spare := 1
	for i := 2; i < len(d.witnesses)-1; i++ {
		if gapWithout(i) < gapWithout(spare) {
			spare = i
		}
	}
	d.witnesses = slices.Delete(d.witnesses, spare, spare+1)
}

// choose returns the youngest witness from a time on that is an age older than another time, or else the oldest one
// from that time on.
func (d *database) choose(age time.Duration, than, from int64) (chosen witness, isFound bool) {
	for _, w := range slices.Backward(d.witnesses) {
		if w.at < from {
			break
		}
		chosen = w
		if backlog.IsLater(than, w.at, age) {
			break
		}
	}
	return chosen, chosen.sample != nil
}

// repeatOf returns the check that repeats a witness.
func (c *Claim) repeatOf(w witness) Check {
	return Check{goingFirst(w.repeat()), func(a client.Answer) bool { return c.noteRepeat(w, a) }}
}

func (c *Claim) subjectOf(w witness) subject { return subject{c.keyOf(w.sample.Tenant), w.isHistogram} }

// Doubt asks for a check, because samples from a time on were refused for their time.
func (c *Claim) Doubt(tenant string, oldest int64) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[subject{tenant: c.keyOf(tenant)}]; d != nil && c.isWithin(oldest) {
		d.isDue = true
		d.dueAge = max(d.dueAge, c.Now().Sub(time.UnixMilli(oldest)))
	}
}

// TakeDue returns the checks that are due without a jump: the first one, one after a doubt, and those that show when a
// storage has been set right. No sample is older than notBefore.
func (c *Claim) TakeDue(notBefore int64) (list []Check) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := max(notBefore, c.Now().Add(-Reliable(c.Window)).UnixMilli())
	for _, d := range c.databases {
		if !d.isDue || time.Since(d.checked) < checkEvery {
			continue
		}
		if w, isFound := d.choose(d.dueAge, d.newest, from); isFound {
			d.checked = time.Now()
			list = append(list, c.repeatOf(w))
		}
	}
	return list
}

// noteRepeat learns from the response to a repeat, and says whether the storage has accepted it.
func (c *Claim) noteRepeat(w witness, a client.Answer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := c.keyOf(w.sample.Tenant)
	d := c.databases[c.subjectOf(w)]
	switch {
	case d == nil:
	case isAccepted(a) && w.isHistogram:
	case isAccepted(a):
		if _, isContradicted := c.refusals[key]; !isContradicted || d.isOldest(w.at, c.isWithin) {
			delete(c.refusals, key)
			d.isDue = false
			d.dueAge = 0
		}
	case a.Outcome == client.WrongProtocol: // the witnesses cannot be sent any more
		d.witnesses = nil
		d.next.sample = nil
	case ResultOf(a) == NoEvidence: // a failure says nothing about the window
	case w.isHistogram: // a true window may cover only the floats
		d.confirmed = 0
		d.refused = time.Now()
	case c.isWithin(w.at): // otherwise another site may have moved the window past it
		c.refusals[key] = Refusal{Tenant: key, Age: max(c.Now().Sub(time.UnixMilli(w.at)), 0), Answer: a.String()}
		d.confirmed = 0
		d.isDue = true
		d.dueAge = c.Window
		d.checked = time.Now()
	}
	return isAccepted(a)
}

// isOldest says whether no witness within the window is older than a time.
func (d *database) isOldest(at int64, isWithin func(at int64) bool) bool {
	return !slices.ContainsFunc(d.witnesses, func(w witness) bool { return w.at < at && isWithin(w.at) })
}

// Contradiction returns a refusal that the window does not allow, unless the storage has been set right since.
func (c *Claim) Contradiction() (r Refusal, isFound bool) {
	if c == nil {
		return r, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.refusals) == 0 {
		return r, false
	}
	return c.refusals[slices.Min(slices.Collect(maps.Keys(c.refusals)))], true
}
