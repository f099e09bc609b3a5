package badlink

import (
	"math/rand/v2"
	"time"
)

// Kind names the fault that a link has again and again.
type Kind string

// The kinds of links.
const (
	Clean    Kind = "clean"
	Resets   Kind = "resets"   // all connections are reset every 5 to 15 s
	Silences Kind = "silences" // all connections go silent every 20 to 60 s
	HalfUp   Kind = "half-up"  // the link is up for 30 s and down for 30 s
)

// Kinds lists all kinds of links.
var Kinds = []Kind{Clean, Resets, Silences, HalfUp}

// StartFaults gives the link the faults of a kind until the test ends. They come speedup times as often as the kind
// says. The same seed gives the same times.
func (l *Link) StartFaults(kind Kind, speedup float64, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	wait := func(secondsMin, secondsMax float64) bool {
		seconds := (secondsMin + random.Float64()*(secondsMax-secondsMin)) / speedup
		return sleepUntil(l.ctx, time.Now().Add(time.Duration(seconds*float64(time.Second))))
	}
	l.tasks.Go(func() {
		for kind == Resets && wait(5, 15) {
			l.Reset()
		}
		for kind == Silences && wait(20, 60) {
			l.Silence()
		}
		for kind == HalfUp && wait(30, 30) {
			if l.Down(); wait(30, 30) {
				l.Up()
			}
		}
	})
}
