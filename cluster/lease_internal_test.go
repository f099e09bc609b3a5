package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/test/expect"
)

func TestLeaseRunsFromTheTimeThatAMajorityHasReached(t *testing.T) {
	const term, now = 7, 100
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	var c confirmations
	c.record("b", confirmation{term, at(90)})
	c.record("b", confirmation{term, at(10)}) // a slow RPC that a heartbeat has overtaken
	c.record("c", confirmation{term, at(80)})
	c.record("d", confirmation{term, at(70)})
	c.record("o", confirmation{term - 1, at(99)})
	c.record("n", confirmation{term, at(99)})
	for voters, want := range map[string]time.Time{
		"a": at(now), "ab": at(90), "abc": at(90), "abcd": at(80), "abcdx": at(80),
		"axy": {},     // x and y have never responded
		"aox": {},     // o has confirmed only an earlier term
		"bcd": at(80), // the leader is being removed, and has no vote
		"":    {},
	} {
		servers := []raft.Server{{ID: "n", Suffrage: raft.Nonvoter}}
		for _, name := range voters {
			servers = append(servers, raft.Server{ID: raft.ServerID(name), Suffrage: raft.Voter})
		}
		expect.Equal(t, "voters "+voters, c.byMajority(servers, "a", term, at(now)), want)
	}
}
