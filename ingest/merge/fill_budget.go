package merge

import "time"

// A group's requests are written one at a time, each after its fills. If the fills take longer than the period that
// their scrapes cover, the current source falls further and further behind. So fills may take half as much time as the
// group's sample time advances. A source that is catching up earns that time quickly.

const (
	// fillDebtMax is how far fills may exceed their share before they are suspended. They resume when the excess has
	// halved.
	fillDebtMax = 30 * time.Second
	// idleAfter is how long the current source must write nothing before real time is credited instead of its sample
	// time.
	idleAfter = 5 * time.Second
)

// fillBudget accounts for the time that a group spends on fills. The group's lock guards it.
type fillBudget struct {
	debt        time.Duration
	clock       int64 // the sample time up to which the share is credited
	creditedAt  time.Time
	isSuspended bool
}

// spend records time that has gone into fills. If the debt exceeds fillDebtMax, fills are suspended, so that the
// current source can catch up.
func (b *fillBudget) spend(d time.Duration) {
	b.debt += d
	b.isSuspended = b.isSuspended || b.debt > fillDebtMax
}

// advance reduces the group's debt, the time by which its fills have exceeded their share, as the current source makes
// progress. clock is that source's newest sample time, and the sample time since the previous call is credited, up to
// an hour. It is called for each request of the current source.
func (b *fillBudget) advance(clock int64, now time.Time) {
	if b.clock != 0 && clock > b.clock {
		b.credit(time.Duration(min(clock-b.clock, time.Hour.Milliseconds())) * time.Millisecond)
	}
	b.clock = clock
	b.creditedAt = now
}

// creditIfIdle reduces the group's debt, the time by which its fills have exceeded their share, while the current
// source is silent. Sample time stands still then, so after idleAfter real time is credited instead.
func (b *fillBudget) creditIfIdle(now time.Time) {
	if idle := now.Sub(b.creditedAt); idle >= idleAfter {
		b.credit(idle)
		b.creditedAt = now
	}
}

// credit pays off debt with half of the time that has passed, which is the share that fills may take. Suspended fills
// resume once the debt is down to half of fillDebtMax.
func (b *fillBudget) credit(passed time.Duration) {
	b.debt = max(0, b.debt-passed/2)
	b.isSuspended = b.isSuspended && b.debt > fillDebtMax/2
}
