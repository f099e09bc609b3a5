package status

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestServerIsAsGoodAsItsBestPath(t *testing.T) {
	now := time.Unix(1e9, 0)
	old := now.Add(-time.Hour)
	servers := foldPaths([]api.SourceStatus{
		{Name: "a", State: "current"},
		{Name: "b", State: "silent", Filled: 7, Received: 7},
		{Name: fsm.JoinPath("b", "n1"), State: "silent", LastRequestAt: old, NewestSampleAt: old, Received: 3},
		{Name: fsm.JoinPath("b", "n2"), State: "standby", LastRequestAt: now, NewestSampleAt: old, Coverage: 40},
		{Name: fsm.JoinPath("b", "n3"), State: "standby", LastRequestAt: now, NewestSampleAt: now, Coverage: 1},
	})
	expect.Equal(t, "servers", len(servers), 2)
	expect.Equal(t, "paths of a", len(servers[0].Paths), 0)
	b := servers[1]
	expect.Equal(t, "b", fmt.Sprint(b.Name, " ", b.State, " ", b.Coverage, b.Filled, b.Received), "b standby 1 7 10")
	expect.Equal(t, "its newest sample", b.NewestSampleAt, now)
	var paths []string
	for _, p := range b.Paths {
		paths = append(paths, p.Name+" "+p.State)
	}
	expect.Equal(t, "its paths", fmt.Sprint(paths), "[n1 silent n2 ready n3 ready]")
}

func TestPathsFollowTheirLastRequests(t *testing.T) {
	now := time.Now()
	describe := func(plainState string, plainAge time.Duration, pathState string, pathAge time.Duration) (text string) {
		servers := markSilentPaths(foldPaths([]api.SourceStatus{
			{Name: fsm.JoinPath("a", "n1"), State: pathState, LastRequestAt: now.Add(-pathAge)},
			{Name: "a", State: plainState, LastRequestAt: now.Add(-plainAge)},
		}), now)
		for _, p := range servers[0].Paths {
			text += p.NameText() + " " + p.StateText() + ";"
		}
		return text
	}
	expect.Equal(t, "back to one URL", describe("current", 0, "silent", time.Minute), "")
	expect.Equal(t, "and then stopped", describe("silent", time.Minute, "silent", time.Hour), "")
	expect.Equal(t, "both kinds of entry", describe("current", 0, "standby", time.Second), "via no path in use;via n1 ready;")
	expect.Equal(t, "a dead server", describe("silent", time.Hour, "current", 2*time.Minute), "via n1 silent;")
}
