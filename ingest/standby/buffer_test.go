package standby_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/test/expect"
)

// A source becomes current. The buffer returns its requests in the order of their arrival.
func TestBackfillReturnsRequestsInOrder(t *testing.T) {
	run(t, 2, func(c *cluster) {
		leader, b := c.nodes[0], source("b")
		leader.mustAdd("b", "1", "2", "3", "2")
		leader.mustHave("b", "1", "2", "3")
		list := leader.List(b)
		if oldest, ok := leader.OldestArrival(b); !ok || oldest != list[0].Arrived || !slices.Equal(leader.Sources(), []standby.Source{b}) {
			t.Errorf("the oldest is of %d, %v; sources %v", oldest, ok, leader.Sources())
		}
		open := false
		for _, it := range list {
			if leader.CallIfEmpty(b, func() { open = true }) || open {
				t.Error("it opened while something was buffered")
			}
			if !leader.Remove(it, true) || leader.Remove(it, true) {
				t.Error("a request is removed once")
			}
			if _, err := leader.Read(it); err == nil {
				t.Error("a request can be read that was removed")
			}
		}
		if _, ok := leader.OldestArrival(b); ok || !leader.CallIfEmpty(b, func() { open = true }) || !open {
			t.Error("it did not open")
		}
		isCurrent := errors.New("the source is current")
		if err := leader.Add(t.Context(), request("b", "4"), func() error { return isCurrent }); !errors.Is(err, isCurrent) {
			t.Errorf("%v, want %v", err, isCurrent)
		}
		settle()
		c.nodes[1].mustHave("b")
	})
}

// A node sends a copy of an old request after newer ones were backfilled. The leader refuses it, and needs no copies of the current source.
func TestLateCopiesAreRefusedDuringBackfill(t *testing.T) {
	run(t, 3, func(c *cluster) {
		first, second, third := c.nodes[0], c.nodes[1], c.nodes[2]
		second.setDown(true)
		for _, name := range []string{"b", "c", "d"} {
			first.mustAdd(name, "1")
		}
		synctest.Wait() // it was tried
		second.setDown(false)
		third.setDown(true)
		first.restart() // before it has copied anything to the second
		time.Sleep(time.Millisecond)
		second.set(func(n *node) { n.current = "d" })
		second.lead(nil)
		second.mustAdd("b", "2")
		list := second.List(source("b"))
		third.setDown(false)
		settle()
		if now := second.List(source("b")); !slices.Equal(now, list) {
			t.Errorf("%d requests after %d", len(now), len(list))
		}
		third.mustHave("b", "1", "2") // while the backfill goes on
		second.mustHave("b", "2")
		settle()
		first.mustHave("c", "1") // what only one voter had reaches the others as well
		for _, n := range []*node{second, third} {
			n.mustHave("b", "2")
			n.mustHave("c", "1")
			n.mustHave("d")
		}
		if c.logged("too late for a backfill") != 1 {
			t.Errorf("the log does not tell once of what was found too late:\n%s", &c.logs)
		}
	})
}

// SBY-5: a source that uses more than its share of the buffer cannot take the rest from others.
func TestFullBufferLeavesRoomForOthers(t *testing.T) {
	const body, most = 64 << 10, 4 << 20
	run(t, 1, func(c *cluster) {
		n := c.nodes[0]
		c.bytes = most
		n.restart()
		n.lead(nil)
		for _, tt := range []struct {
			name string
			want int
		}{{"slow", most/body*3/4 + 1}, {"other", most/body/4 - 1}} {
			err, got := error(nil), 0
			for ; err == nil; got++ {
				err = n.add(tt.name, strings.Repeat("x", body-8)+fmt.Sprintf("%08d", got))
			}
			if got--; !errors.Is(err, standby.ErrFull) || got != tt.want {
				t.Errorf("%s may hold %d requests of %d, want %d: %v", tt.name, got, most/body, tt.want, err)
			}
		}
		n.expectMetric("highlander_standby_buffer_bytes", most)
		n.expectMetric("highlander_standby_buffer_full_total", 2)
		if got := c.logged("requests of standbys are rejected"); got != 1 {
			t.Errorf("the log tells of it %d times, want once", got)
		}
		n.TakeBefore(source("slow"), n.LatestArrival().UnixMicro()+1)
		n.mustAdd("other", "more")
	})
}

// If the disk fails, a standby's new request gets an error. The requests that are already buffered stay.
func TestFailedDiskKeepsBufferedRequests(t *testing.T) {
	run(t, 1, func(c *cluster) {
		n := c.nodes[0]
		n.fillMemory()
		expect.NoError(t, os.Remove(n.dir))
		if err := n.add("b", "1"); err == nil {
			t.Error("a request was buffered without a file")
		}
		expect.NoError(t, os.Mkdir(n.dir, 0o700))
		n.mustAdd("b", "1")
		n.set(func(n *node) { n.short = errors.New("10 bytes are free") })
		if err := n.add("b", "2"); err == nil || !strings.Contains(err.Error(), "10 bytes are free") {
			t.Errorf("%v, want the reason", err)
		}
		n.set(func(n *node) { n.short = nil })
		n.mustAdd("b", "2")
		n.mustHave("b", "1", "2")
	})
}

// Every change of the counters balances. Together they say what happened to each request, also under several leaders.
func TestCountersOfRequestsBalance(t *testing.T) {
	run(t, 2, func(c *cluster) {
		leader := c.nodes[0]
		total := make(map[standby.Source]fsm.StandbyCounters)
		expect := func(name string, want fsm.StandbyCounters) {
			t.Helper()
			for s, d := range leader.TakeCounts() {
				sum := total[s]
				sum.Add(d)
				if total[s] = sum; !d.Balanced() {
					t.Errorf("%v does not balance: %+v", s, d)
				}
			}
			if got := total[source(name)]; got != want {
				t.Errorf("%s: %+v, want %+v", name, got, want)
			}
			if again := leader.TakeCounts(); len(again) > 0 {
				t.Errorf("nothing has changed, but %+v", again)
			}
		}
		leader.mustAdd("b", "1", "22", "333", "4444", "333")
		expect("b", fsm.StandbyCounters{Requests: 4, Buffered: 4, BufferedBytes: 10})
		list := leader.List(source("b"))
		leader.Remove(list[0], true)
		leader.Remove(list[1], false)
		expect("b", fsm.StandbyCounters{Requests: 4, Buffered: 2, BufferedBytes: 7, Backfilled: 1, Discarded: 1})
		settle()
		leader.resign()
		leader = c.nodes[1]
		leader.lead(maps.Clone(total))
		leader.TakeBefore(source("b"), list[3].Arrived)
		leader.mustAdd("c", "1")
		expect("b", fsm.StandbyCounters{Requests: 4, Buffered: 1, BufferedBytes: 4, Backfilled: 1, Discarded: 2})
		expect("c", fsm.StandbyCounters{Requests: 1, Buffered: 1, BufferedBytes: 1})
		leader.TakeBefore(source("b"), leader.LatestArrival().UnixMicro()+1)
		expect("b", fsm.StandbyCounters{Requests: 4, Backfilled: 1, Discarded: 3})
	})
}
