package admission

import (
	"testing"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

func TestWhichLogsAreWatchedClosely(t *testing.T) {
	const gib = 1 << 30
	for name, test := range map[string]struct {
		info cluster.Info
		want bool
	}{
		"a large one":            {cluster.Info{Room: &cluster.Room{Capacity: 50 * gib}, WALBytes: gib}, false},
		"a small one":            {cluster.Info{Room: &cluster.Room{Capacity: gib}}, true},
		"near its limit":         {cluster.Info{Room: &cluster.Room{Capacity: 5 * gib}, WALBytes: 4 * gib}, true},
		"large, but nearly full": {cluster.Info{Room: &cluster.Room{Capacity: 500 * gib}, NearlyFull: true}, true},
		"not polled yet":         {cluster.Info{}, true},
	} {
		expect.Equal(t, name, mayFillSoon(cluster.NodeStatus{Reachable: true, Info: test.info}), test.want)
	}
}
