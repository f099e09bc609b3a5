package unattended

import "time"

// pauseMax is the longest pause after a run that made no progress.
const pauseMax = time.Hour

// pause is a backoff that doubles after each run without progress. It is not replicated, because a new leader may be
// able to reach servers that this one cannot.
type pause struct {
	length time.Duration
	began  time.Time
}

func (p pause) isOver() bool { return time.Since(p.began) >= p.length-checkEvery/2 }

func (p pause) next(first, longest time.Duration) pause {
	return pause{min(max(2*p.length, first), longest), time.Now()}
}
