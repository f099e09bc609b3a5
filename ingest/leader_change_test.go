package ingest_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	raft "github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

func TestFollowerHoldsARequestWhileTheLeaderChanges(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*cluster){
		"the leader stops":   func(c *cluster) { expect.NoError(c, c.nodes[0].Drain(c.Context())) },
		"the leader is dead": func(c *cluster) { c.nodes[0].down.Store(true) },
		"nobody leads":       func(c *cluster) { c.leader.Store(-1) },
	} {
		for successor, who := range map[int]string{1: "the follower itself", 2: "another node"} {
			t.Run(name+", and then "+who, func(t *testing.T) {
				run(t, 3, func(c *cluster) {
					fault(c)
					body, status := c.sample("__name__", "up"), make(chan int)
					go func() { status <- c.nodes[1].post(body).Code }()
					pass(950 * time.Millisecond)
					c.leader.Store(0) // whom elect deposes
					c.elect(successor)
					expect.Equal(t, "status", <-status, 204)
					expect.Equal(t, "batches", len(c.batches()), 1)
					c.nodes[1].idle()
				})
			})
		}
	}
}

func TestFollowerHoldsADividedRequestWhileTheLeaderChanges(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		c.nodes[1].expect(204, c.both("a", false))
		pass(time.Second)
		c.once(1, func() error { return raft.ErrNotLeader })
		c.nodes[1].expect(204, c.both("a", false))
		c.nodes[1].idle()
	})
}

func TestFollowerHoldsRequestsForTwoSecondsOfEachChange(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		follower := c.nodes[1]
		timeUntil503 := func() time.Duration {
			began := time.Now()
			follower.expect(503, c.sample("__name__", "up"))
			return time.Since(began)
		}
		c.leader.Store(-1)
		expect.Equal(t, "the first request without a leader", timeUntil503(), 2*time.Second)
		expect.Equal(t, "the next one", timeUntil503(), 0)
		c.leader.Store(0)
		c.nodes[0].refuseAll("storage is full")
		expect.Equal(t, "one that the leader rejects", timeUntil503(), 0)
		follower.forwardTo(func(*http.Request) (*http.Response, error) { return nil, errors.New("connection refused") })
		expect.Equal(t, "the first one of the next change", timeUntil503(), 2*time.Second)
		follower.idle()
	})
}
