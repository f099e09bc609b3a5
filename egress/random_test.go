package egress_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// The storage and the log fail at random, and the leader changes. At the end every sample is stored or in a dead letter (EGR-1, EGR-2), in
// order (EGR-3), and the counters say so. A sample that the storage refused as out of order must have been sent before.
func TestRandomTrouble(t *testing.T) {
	rounds := 4
	if testing.Short() {
		rounds = 2
	}
	for seed := range rounds {
		for _, shards := range []int{1, 3} {
			run(t, fmt.Sprintf("seed %d, shards %d", seed, shards), func(t *testing.T) { runWithFaults(t, uint64(seed), shards, false) })
			if seed%4 == 3 {
				run(t, fmt.Sprintf("seed %d, shards %d, hidden faults", seed, shards), func(t *testing.T) { runWithFaults(t, uint64(seed), shards, true) })
			}
		}
	}
}

func isBad(p point) bool { return p.series == "bad_00001" && p.t%3 == 0 }

func runWithFaults(t *testing.T, seed uint64, shards int, hides bool) {
	r, own := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2)) // random decisions of the storage, and of the test
	c, s := newRig(t, nil)
	calm, away := false, false // away: tenant "t" is turned away
	s.hides = hides
	verdict := func(w *write) answer {
		switch {
		case seed%4 == 3:
			return s.cortex(w, isBad)
		case slices.ContainsFunc(w.samples, isBad):
			return answer{status: 400, body: "label value too long"}
		case seed%2 == 0:
			return likePrometheus(w)
		}
		return ok
	}
	stored := func(w *write) bool { a := verdict(w); return a.store || a.status == ok.status }
	s.program(func(w *write) answer { // runs while the storage is locked
		n := 100
		if !calm {
			n = r.IntN(24)
		}
		if n == 7 {
			away = !away
		}
		if w.tenant() == "t" && away && !calm {
			return answer{status: 403}
		}
		switch n {
		case 0:
			return answer{status: 503}
		case 1: // the samples are stored, but the answer is lost
			return answer{status: 504, store: stored(w)}
		case 2:
			return answer{status: 429}
		case 3:
			return answer{cut: true, store: stored(w)}
		case 4:
			return answer{cut: true}
		case 5:
			return answer{status: 401}
		case 6:
			if len(w.samples) > 20 {
				return answer{status: 413}
			}
		}
		return verdict(w)
	})
	d := to("lts")
	d.QueueConfig.MaxShards, d.QueueConfig.MaxSamplesPerSend = shards, 50+own.IntN(500)
	list := append(names("m", 15), names("bad", 2)...)
	var at int64
	var accepted []point
	batch := func(tenant string, names ...string) {
		c.batch(tenant, at, names...)
		for _, name := range names {
			accepted = append(accepted, point{name, at})
		}
	}
	for range 6 {
		uncertain := rand.New(rand.NewPCG(seed, 7))
		c.onCursor(func() (apply bool, err error) {
			switch uncertain.IntN(4) {
			case 0:
				return false, errLost
			case 1:
				return true, errLost
			}
			return true, nil
		})
		stop := c.lead(c.egress(d))
		for range 15 {
			at++
			batch("", list...)
			batch("t", names("other", 3)...)
			c.barrier()
		}
		before := c.destination("lts").Cursor
		n := s.requests()
		expect.EventuallyTrue(t, "some progress", func() bool { return c.destination("lts").Cursor > before || s.requests() > n+40 })
		c.deposed.Store(own.IntN(2) == 0) // the leader is deposed, or it stops in order
		stop()
		c.deposed.Store(false)
		c.onCursor(nil)
		if d := c.destination("lts"); !d.Balanced() {
			t.Fatalf("counters: %+v", d)
		}
	}
	s.mu.Lock()
	calm = true
	s.mu.Unlock()
	c.lead(c.egress(d))
	at++
	batch("", "end")
	batch("t", "other_end")
	s.checkNothingIsLost(t, c, c.drained(t, "lts"), accepted)
}

// checkNothingIsLost checks that the storage and the dead letters together have every accepted sample.
func (s *storage) checkNothingIsLost(t *testing.T, c *cluster, d fsm.Destination, accepted []point) {
	t.Helper()
	dead := map[point]bool{}
	for _, letter := range c.state.DeadLetters() {
		for _, p := range samplesOf(t, letter) {
			dead[p] = true
		}
	}
	if d.Delivered+d.DeadLetter+d.Dropped["out_of_order"] != d.Accepted {
		t.Errorf("counters: %+v", d)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.disorder, "bad_00001") // one leader gives up a refused sample, and the next one may deliver it
	if len(s.disorder) > 0 {
		t.Errorf("samples stored after newer ones of their series: %v", s.disorder)
	}
	lost, falsely := 0, 0
	for _, p := range accepted {
		switch {
		case s.hides && isBad(p): // in a repeated request, no answer shows that this sample is refused
		case !s.stored[p] && !dead[p]:
			lost++
		case s.stored[p] && dead[p] && p.series != "bad_00001": // of a refused series all may become dead letters
			falsely++
		}
	}
	if lost > 0 || falsely > 0 {
		t.Errorf("%d samples are neither stored nor dead letters, %d are both", lost, falsely)
	}
}
