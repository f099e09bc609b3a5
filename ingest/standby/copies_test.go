package standby_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/ingest/standby"
)

// SBY-1: a request is refused until another node has a copy. A metric counts the requests that only the leader has.
func TestRequestNeedsASecondCopy(t *testing.T) {
	run(t, 2, func(c *cluster) {
		leader, other := c.nodes[0], c.nodes[1]
		for name, change := range map[string]func(*node, bool){
			"down":   func(n *node, is bool) { n.down = is },
			"silent": func(n *node, is bool) { n.silent = is },
			"short": func(n *node, is bool) {
				if n.short = nil; is {
					n.short = errors.New("no room")
				}
			},
		} {
			other.set(func(n *node) { change(n, true) })
			if err := leader.add("b", name); !errors.Is(err, standby.ErrNoCopy) {
				t.Errorf("%s: %v, want %v", name, err, standby.ErrNoCopy)
			}
			other.set(func(n *node) { change(n, false) })
			settle()
			leader.mustAdd("b", name) // the same request comes again
			if got := len(other.texts("b")); got != len(leader.texts("b")) {
				t.Errorf("%s: the other node has %d requests", name, got)
			}
		}
		leader.expectMetric(singleCopies, 0)
		other.setDown(true)
		settle()
		leader.expectMetric(singleCopies, 3)
	})
}

// A new leader waits until a node on a slow connection has sent all its copies.
func TestNewLeaderWaitsForSlowVoter(t *testing.T) {
	run(t, 2, func(c *cluster) {
		first, second := c.nodes[0], c.nodes[1]
		var texts []string
		for i := range 10 {
			texts = append(texts, fmt.Sprint(i, strings.Repeat("x", 10_000)))
		}
		first.mustAdd("b", texts...)
		first.restart()
		second.set(func(n *node) { n.slow = 1500 * time.Millisecond })
		began := time.Now()
		first.lead(nil)
		if took := time.Since(began); took < 10*time.Second {
			t.Errorf("it was ready after %v: this proves nothing", took)
		}
		first.mustHave("b", texts...)
	})
}

// A slow node gets copies of new requests in the order of their arrival. Otherwise the requests of some standbys would never be confirmed.
func TestSlowVoterGetsCopiesInOrder(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.nodes[1].set(func(n *node) { n.slow = 100 * time.Millisecond })
		names, copied := []string{"b", "c", "d", "e"}, make(chan string)
		for _, name := range names {
			go func() {
				c.nodes[0].mustAdd(name, strings.Repeat(name, 1<<20)) // a message of its own
				copied <- name
			}()
			time.Sleep(time.Millisecond)
		}
		for _, want := range names {
			if got := <-copied; got != want {
				t.Errorf("%s was copied, want %s", got, want)
			}
		}
	})
}

// SBY-3: a node drops exactly the copies that the leader no longer has, also while new copies arrive all the time.
func TestVotersDropWhatTheLeaderDropped(t *testing.T) {
	run(t, 2, func(c *cluster) {
		leader, voter := c.nodes[0], c.nodes[1]
		leader.mustAdd("b", "1", "2", "3")
		leader.mustAdd("c", "4")
		settle()
		leader.set(func(n *node) { n.counts = errors.New("no majority") })
		list := leader.List(source("b"))
		leader.set(func(n *node) { n.counts = errors.New("no majority") }) // before the drop: an order may be due at this moment
		if n := len(leader.TakeBefore(source("b"), list[1].Arrived)); n != 1 {
			t.Errorf("%d dropped, want 1", n)
		}
		leader.TakeBefore(source("c"), list[2].Arrived*2)
		settle()
		voter.mustHave("b", "1", "2", "3") // until it is counted
		leader.set(func(n *node) { n.counts = nil })
		voter.set(func(n *node) { n.slow = 10 * time.Millisecond })
		var senders sync.WaitGroup
		for sender := range 3 {
			senders.Go(func() {
				for began, i := time.Now(), 0; time.Since(began) < 8*time.Second; i++ {
					leader.mustAdd("busy", fmt.Sprint(sender, "/", i))
				}
			})
		}
		time.Sleep(7 * time.Second)
		voter.mustHave("b", "2", "3")
		voter.mustHave("c")
		senders.Wait()
	})
}

// A leader that does not know yet that it was deposed cannot change the copies on other nodes.
func TestDeposedLeaderChangesNoCopies(t *testing.T) {
	run(t, 3, func(c *cluster) {
		old, next, third := c.nodes[0], c.nodes[1], c.nodes[2]
		old.mustAdd("b", "1")
		settle()
		old.setDown(true) // it reaches the others, and they do not reach it
		next.lead(nil)
		next.mustAdd("b", "2")
		old.TakeBefore(source("b"), next.LatestArrival().UnixMicro()+1)
		settle()
		next.mustAdd("c", "3")
		settle()
		next.mustHave("b", "1", "2")
		next.mustHave("c", "3")
		old.resign()
		old.setDown(false)
		settle()
		third.mustHave("b", "1", "2")
		old.mustHave("b", "1", "2")
	})
}

// A new leader has no room for the requests that it lacks. It gets ready without them: otherwise no group could switch over.
func TestLeaderWithoutRoomGetsReady(t *testing.T) {
	run(t, 3, func(c *cluster) {
		old, next := c.nodes[0], c.nodes[1]
		next.set(func(n *node) { n.short = errors.New("no room") })
		old.mustAdd("b", "one")
		old.resign()
		next.lead(nil)
		next.set(func(n *node) { n.short = nil })
		settle()
		next.mustHave("b", "one")
	})
}
