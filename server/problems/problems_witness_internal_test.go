package problems

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/config"
)

func TestNodeDownSaysHowLongTheWitnessLasts(t *testing.T) {
	for _, test := range []struct {
		growth float64
		fullIn *float64
		isFull bool
		want   string
	}{
		{want: "The witness n3 has room for 60MiB of new undelivered samples."},
		{growth: 1 << 17, want: "The witness n3 has room for an outage of the storage of 8m."},
		{growth: 1 << 17, fullIn: new(120.0), want: "The witness n3 will be full in 2m."},
		{isFull: true, want: "The witness n3 is full."},
	} {
		witness := cluster.NodeStatus{Name: "n3", UUID: "fd8742a7-fe60-8c1a-b515-ea106b945555", Voter: true, Reachable: true}
		witness.Info = cluster.Info{Full: test.isFull, WALBytes: 10 << 20, Room: &cluster.Room{Capacity: 64 << 20, Retained: 6 << 20}}
		l := &Observation{
			Self: "n1", Config: new(config.Default()), OutageGrowth: test.growth,
			Reports: map[string]NodeReport{"n3": {FullIn: test.fullIn}},
			Members: []cluster.NodeStatus{{Name: "n1", Voter: true, Reachable: true, Leader: true}, {Name: "n2", Voter: true}, witness},
		}
		var found api.Problem
		findNodeDown(l, func(p api.Problem) { found = p })
		if !strings.HasSuffix(found.Detail, test.want) || strings.Contains(found.Action, "cluster remove") {
			t.Errorf("got %+v, want %q, and no advice to remove the node", found, test.want)
		}
	}
}
