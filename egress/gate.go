package egress

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"time"
)

// gate decides when a request may be sent: the oldest first, so many side by side as the pace allows, and one at a time
// while the destination fails.
type gate struct {
	queue Queue
	most  int        // requests in flight
	room  func() int // bytes in flight

	mu        sync.Mutex
	waiting   []*waiter // sorted by index
	inFlight  int
	bytes     int
	peak      int  // most requests in flight since takePeak
	isFailing bool // nothing was accepted since the last failure
	all       pause
	tenants   map[string]*pause // tenants that the destination refuses or limits
	timer     *time.Timer       // calls admit when the next pause ends
}

// pause is a series of failures, and the time before which nothing is sent. Requests that fail side by side count once.
type pause struct {
	failures int
	until    time.Time
}

type waiter struct {
	index    uint64
	tenant   string
	bytes    int
	admitted chan struct{}
}

// enter waits until a request may be sent. Unless it returns an error, the caller must call leave.
func (g *gate) enter(ctx context.Context, r *request, bytes int) error {
	w := &waiter{r.pieces[0].account.index, r.tenant, bytes, make(chan struct{})}
	g.mu.Lock()
	at := sort.Search(len(g.waiting), func(i int) bool { return g.waiting[i].index > w.index })
	g.waiting = slices.Insert(g.waiting, at, w)
	g.admit()
	g.mu.Unlock()
	select {
	case <-w.admitted:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if i := slices.Index(g.waiting, w); i >= 0 {
		g.waiting = slices.Delete(g.waiting, i, i+1)
	} else {
		g.inFlight, g.bytes = g.inFlight-1, g.bytes-bytes
	}
	g.admit()
	return context.Cause(ctx)
}

func (g *gate) leave(bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight, g.bytes = g.inFlight-1, g.bytes-bytes
	g.admit()
}

// admit lets in as many waiting requests as may be sent now. The caller holds the lock.
func (g *gate) admit() {
	if g.timer != nil {
		g.timer.Stop()
	}
	now, room, wake := time.Now(), g.room(), time.Time{}
	for i := 0; i < len(g.waiting); {
		w, until := g.waiting[i], g.all.until
		if own := g.tenants[w.tenant]; own != nil && own.until.After(until) {
			until = own.until
		}
		if until.After(now) {
			if i++; wake.IsZero() || until.Before(wake) {
				wake = until
			}
			continue
		}
		if g.inFlight > 0 && (g.isFailing || g.inFlight >= g.most || g.bytes+w.bytes > room) {
			break
		}
		g.inFlight, g.bytes = g.inFlight+1, g.bytes+w.bytes
		g.peak = max(g.peak, g.inFlight)
		g.waiting = slices.Delete(g.waiting, i, i+1)
		close(w.admitted)
	}
	if !wake.IsZero() {
		g.timer = time.AfterFunc(wake.Sub(now), func() { g.change(func() {}) })
	}
}

func (g *gate) change(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do()
	g.admit()
}

// noteFailure begins a pause for one tenant, or for all. It is as long as the destination has asked for, or longer. It
// returns the number of failures in a row.
func (g *gate) noteFailure(tenant string, isTenants bool, asked time.Duration) (inRow int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p, now := &g.all, time.Now()
	if g.isFailing = true; isTenants {
		if g.tenants[tenant] == nil {
			g.tenants[tenant] = &pause{}
		}
		p = g.tenants[tenant]
	}
	if !now.Before(p.until) {
		p.failures++
		asked = max(asked, backoff(p.failures, g.queue.MinBackoff, g.queue.MaxBackoff))
	}
	if until := now.Add(asked); until.After(p.until) {
		p.until = until
	}
	return p.failures
}

// noteRefusesAll lets only one request be in flight until one is accepted.
func (g *gate) noteRefusesAll() { g.change(func() { g.isFailing = true }) }

func (g *gate) noteAccepted(tenant string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isFailing, g.all.failures = false, 0
	if p := g.tenants[tenant]; p != nil {
		p.failures = 0
	}
	now := time.Now()
	maps.DeleteFunc(g.tenants, func(_ string, p *pause) bool { return p.failures == 0 && !p.until.After(now) })
}

// endPauses lets requests go at once, whatever the destination has asked for.
func (g *gate) endPauses() {
	g.change(func() {
		g.all.until = time.Time{}
		clear(g.tenants)
	})
}

func (g *gate) endPauseOf(tenant string) { g.change(func() { delete(g.tenants, tenant) }) }

// isPaused says whether a tenant has a pause of its own.
func (g *gate) isPaused(tenant string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.tenants[tenant]
	return p != nil && p.until.After(time.Now())
}

func (g *gate) bytesInFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.bytes
}

// takePeak returns the most requests that were in flight since the last call.
func (g *gate) takePeak() (peak int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	peak, g.peak = g.peak, g.inFlight
	return peak
}

// backoff returns the pause after so many failures in a row. It doubles from low to high. Each pause is shortened at random by at most a
// tenth, so that several nodes or destinations do not retry at the same moment.
func backoff(failures int, low, high time.Duration) time.Duration {
	d := low
	for ; failures > 1 && d < high; failures-- {
		d *= 2
	}
	d = min(d, high)
	return d - time.Duration(rand.Int64N(int64(d)/10+1))
}

// sleep waits for d unless ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
