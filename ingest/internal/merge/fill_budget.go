package merge

import "time"

// A group's requests are written one at a time, each behind its fills. If those take longer than the scrapes that they
// belong to, the current source falls behind without bound. So fills may use half of the sample time by which the group
// advances. A source that catches up earns that time quickly.

const (
	// fillDebtMax is how far fills may exceed their share before they are suspended. They resume at half of it.
	fillDebtMax = 30 * time.Second
	// idleAfter is how long the current source must write nothing until real time counts instead of its sample time.
	idleAfter = 5 * time.Second
)

// fillBudget accounts for the time that a group spends on fills. The group's lock guards it.
type fillBudget struct {
	debt        time.Duration
	clock       int64 // the sample time up to which the share is credited
	creditedAt  time.Time
	isSuspended bool
}

// spend records time that has gone into fills.
func (b *fillBudget) spend(d time.Duration) {
	b.debt += d
	b.isSuspended = b.isSuspended || b.debt > fillDebtMax
}

// advance is called for each request of the current source, with the newest sample time of that source.
func (b *fillBudget) advance(clock int64, now time.Time) {
	if b.clock != 0 && clock > b.clock {
		b.credit(time.Duration(min(clock-b.clock, time.Hour.Milliseconds())) * time.Millisecond)
	}
	b.clock = clock
	b.creditedAt = now
}

// creditIfIdle lets the debt of a group end while its current source is silent.
func (b *fillBudget) creditIfIdle(now time.Time) {
	if idle := now.Sub(b.creditedAt); idle >= idleAfter {
		b.credit(idle)
		b.creditedAt = now
	}
}

func (b *fillBudget) credit(passed time.Duration) {
	b.debt = max(0, b.debt-passed/2)
	b.isSuspended = b.isSuspended && b.debt > fillDebtMax/2
}
