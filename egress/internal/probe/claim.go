package probe

import (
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
	Now           func() time.Time

	mu        sync.Mutex
	databases map[string]*database // by tenant
	refusals  map[string]Refusal   // by tenant: those that contradict the window
}

// database has the witnesses of one tenant.
type database struct {
	witnesses []witness // the oldest first; each has a successor
	next      witness   // it waits for its successor
	newest    int64     // of all delivered samples

	isDue   bool
	dueAge  time.Duration // of the sample that the check should repeat
	checked time.Time
}

// Check is a repeat that tests the window.
type Check struct {
	Request *payload.Request
	at      int64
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
	if c.databases == nil || len(c.databases) > fsm.GroupsMax {
		c.databases = map[string]*database{}
		c.refusals = map[string]Refusal{}
	}
	d := c.databases[c.keyOf(r.Tenant)]
	if d == nil {
		d = &database{newest: math.MinInt64, isDue: true} // the first check goes as soon as there is a witness
		c.databases[c.keyOf(r.Tenant)] = d
	}
	now := c.Now().UnixMilli()
	for _, p := range r.Pieces {
		if p.Counts.Samples() == 0 || backlog.IsLater(p.Counts.MaxTime, now, fsm.FutureMax) {
			continue
		}
		d.newest = max(d.newest, p.Counts.MaxTime)
		if n := len(d.witnesses); n > 0 && !backlog.IsLater(p.Counts.MinTime, d.witnesses[n-1].at, min(witnessEvery, c.Window/4)) {
			continue
		}
		d.next.notePiece(p, r)
		if d.next.sample != nil && d.next.hasSuccessor {
			d.keepNext()
		}
	}
}

// keepNext makes the waiting sample a witness. If there are too many, it drops the one that leaves the smallest gap for
// its age, so old witnesses lie further apart than young ones.
func (d *database) keepNext() {
	d.witnesses = append(d.witnesses, d.next)
	d.next = witness{}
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

// choose returns the youngest witness from a time on that is an age older than the newest delivered sample, or else the
// oldest one from that time on.
func (d *database) choose(age time.Duration, from int64) (check Check, isFound bool) {
	for _, w := range slices.Backward(d.witnesses) {
		if w.at < from {
			break
		}
		check = Check{Request: w.repeat(), at: w.at}
		// Without an index it goes first at the gate. Otherwise it would wait for the rest of its window.
		check.Request.Pieces[0].Account = &payload.Account{Group: w.sample.Group()}
		if backlog.IsLater(d.newest, w.at, age) {
			break
		}
	}
	return check, check.Request != nil
}

// ChecksFor returns a check for the database of each group, as near to an age as the witnesses allow. No sample is older
// than notBefore. isComplete is false if a database has no witness.
func (c *Claim) ChecksFor(groups []fsm.GroupID, age time.Duration, notBefore int64) (list []Check, isComplete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	checks := map[string]Check{}
	for _, id := range groups {
		key := c.keyOf(id.Tenant)
		d := c.databases[key]
		if d == nil || len(d.witnesses) == 0 {
			return nil, false
		}
		check, isFound := d.choose(age, max(notBefore, d.newest-Reliable(c.Window).Milliseconds()))
		if !isFound {
			return nil, false
		}
		checks[key] = check
	}
	return slices.Collect(maps.Values(checks)), true
}

// Doubt asks for a check, because samples from a time on were refused for their time.
func (c *Claim) Doubt(tenant string, oldest int64) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.databases[c.keyOf(tenant)]; d != nil && c.isWithin(oldest) {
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
		if check, isFound := d.choose(d.dueAge, from); isFound {
			d.checked = time.Now()
			list = append(list, check)
		}
	}
	return list
}

// NoteAnswer learns from the response to a check, and says whether the storage has accepted it.
func (c *Claim) NoteAnswer(check Check, a client.Answer) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := c.keyOf(check.Request.Tenant)
	d := c.databases[key]
	switch {
	case d == nil:
	case isAccepted(a):
		if _, isContradicted := c.refusals[key]; !isContradicted || d.isOldest(check, c.isWithin) {
			delete(c.refusals, key)
			d.isDue = false
			d.dueAge = 0
		}
	case a.Outcome == client.WrongProtocol: // the witnesses cannot be sent any more
		d.witnesses = nil
		d.next = witness{}
	case a.Outcome != client.Refused && a.Outcome != client.Delivered: // a failure says nothing about the window
	case c.isWithin(check.at): // otherwise another site may have moved the window past it
		c.refusals[key] = Refusal{Tenant: key, Age: max(c.Now().Sub(time.UnixMilli(check.at)), 0), Answer: a.String()}
		d.isDue = true
		d.dueAge = c.Window
		d.checked = time.Now()
	}
	return isAccepted(a)
}

// isOldest says whether no witness within the window is older than that of a check.
func (d *database) isOldest(check Check, isWithin func(at int64) bool) bool {
	return !slices.ContainsFunc(d.witnesses, func(w witness) bool { return w.at < check.at && isWithin(w.at) })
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
