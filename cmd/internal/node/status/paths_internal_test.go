package status

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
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
