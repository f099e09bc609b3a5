package unattended

import "time"

// pauseMax is the longest pause after a run that has got no further.
const pauseMax = time.Hour

// pause doubles with each run that has got no further. It is not replicated: a new leader may reach what this one cannot.
type pause struct {
	length time.Duration
	began  time.Time
}

func (p pause) isOver() bool { return time.Since(p.began) >= p.length-lookEvery/2 }

func (p pause) next(first, longest time.Duration) pause {
	return pause{min(max(2*p.length, first), longest), time.Now()}
}
