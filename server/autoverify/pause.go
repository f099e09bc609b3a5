package autoverify

import "time"

// pauseMax is the longest pause after a run that made no progress.
const pauseMax = time.Hour

// pause is a backoff that doubles after each run without progress. It is not replicated, because a new leader may be
// able to reach servers that this one cannot.
type pause struct {
	length time.Duration
	began  time.Time
}

// isOver reports whether the pause has passed. Work is checked only every checkEvery, so it allows half of that as
// tolerance: otherwise a pause would often last one check longer. The zero pause is always over.
func (p pause) isOver() bool { return time.Since(p.began) >= p.length-checkEvery/2 }

// next returns a pause that starts now and is twice as long as p, but between first and longest.
func (p pause) next(first, longest time.Duration) pause {
	return pause{min(max(2*p.length, first), longest), time.Now()}
}
