package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/server"
	"github.com/highlander-io/highlander/test/expect"
)

// A destination that is no longer in the configuration is forgotten after a day. It stays while it has a backlog or dead letters, since
// nobody else has these samples.
func TestUnconfiguredDestinationIsForgotten(t *testing.T) {
	url := newRefusingStorage(t)
	n := start(t, withDestination(url))
	add := func(name string) {
		n.configure(fmt.Sprintf("remote_write: [{name: lts, url: '%s'}, {name: %s, url: '%[1]s'}]\n", url, name))
		expect.NoError(t, n.Reload())
		n.eventually("registered", func() bool { return n.destination(name).Name != "" })
	}
	remove := func(name string) {
		n.configure(withDestination(url))
		expect.NoError(t, n.Reload())
		isAboutIt := func(p server.Problem) bool { return p.Kind == "destination_unconfigured" && p.Subject == name }
		n.eventually("a problem", func() bool { return slices.ContainsFunc(n.status().Problems, isAboutIt) })
	}
	checkRegistered := func(names ...string) {
		t.Helper()
		for _, name := range names {
			expect.Equal(t, "registered destination", n.destination(name).Name, name)
		}
	}
	add("backlog")
	remove("backlog")
	add("letters")
	n.writeSeries("crowded", "fine")
	n.eventually("a dead letter and no backlog", func() bool {
		d := n.destination("letters")
		return d.Samples.DeadLetter == 1 && d.Backlog.Entries == 0
	})
	remove("letters")
	add("old")
	remove("old")

	n.ahead.Add(int64(server.UnconfiguredMax - time.Hour))
	add("recent")
	remove("recent")
	checkRegistered("old")

	n.ahead.Add(int64(time.Hour + time.Minute))
	n.eventually("forgotten after a day", func() bool { return n.destination("old").Name == "" })
	checkRegistered("recent")

	// When the second destination is forgotten, the leader has finished its round for the first one, and has passed over all others.
	n.ahead.Add(int64(server.UnconfiguredMax))
	n.eventually("forgotten after a day", func() bool { return n.destination("recent").Name == "" })
	checkRegistered("backlog", "letters", "lts")
}
