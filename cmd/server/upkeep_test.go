package server

import (
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// A destination that is no longer in the configuration is forgotten after a day. It stays while it has a backlog or dead letters, since
// nobody else has these samples.
func TestUnconfiguredDestinationIsForgotten(t *testing.T) {
	l := newStorage(t)
	n := start(t, "remote_write: [{name: letters, url: '"+newRefusingStorage(t)+"'}, {name: lts, url: '"+l.URL+"'}]\n")
	n.writeSeries("crowded", "fine")
	n.eventually("a dead letter and no backlog", func() bool {
		d, _ := n.state.Destination("letters")
		return d.DeadLetter == 1 && d.Backlog.Entries == 0
	})
	for _, configured := range []string{"remote_write: [{name: old, url: '" + l.URL + "'}, {name: lts, url: '" + l.URL + "'}]\n", withDestination(l.URL)} {
		n.configure(configured)
		expect.NoError(t, n.Reload())
		n.eventually("registered", func() bool { _, known := n.state.Destination("old"); return known })
	}
	for _, subject := range []string{"letters", "old"} {
		n.eventually("a problem", func() bool {
			return slices.ContainsFunc(n.problems.list(), func(p Problem) bool { return p.Kind == kindUnconfigured && p.Subject == subject })
		})
	}
	tomorrow := time.Now().Add(unconfiguredMax + time.Minute)
	n.eventually("forgotten tomorrow", func() bool {
		return slices.Equal(n.upkeep.findUnusedDestinations(n.node.Nodes(), tomorrow), []string{"old"})
	})
	if got := n.upkeep.findUnusedDestinations(n.node.Nodes(), time.Now()); got != nil {
		t.Errorf("%v are forgotten at once", got)
	}
	n.write("?highlander_source=a", time.Now().UnixMilli())
	if got := n.upkeep.findUnusedDestinations(n.node.Nodes(), tomorrow); got != nil {
		t.Errorf("%v are forgotten with a backlog", got)
	}
}
