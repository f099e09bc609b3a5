package server_test

import (
	"github.com/highlander-io/highlander/api"

	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/test/expect"
)

// A destination that is no longer in the configuration is forgotten after a day. It stays while it has a backlog or dead letters, since
// nobody else has these samples.
func TestUnconfiguredDestinationIsForgotten(t *testing.T) {
	url := newRefusingStorage(t)
	n := start(t, withDestination(url))
	add := func(name string) {
		n.configure(fmt.Sprintf("remote_write: [{name: lts, url: '%s'}, {name: %s, url: '%[1]s', bearer_token: %[2]s}]\n", url, name))
		expect.NoError(t, n.Reload())
		n.eventually("registered", func() bool { return n.destination(name).Name != "" })
	}
	remove := func(name string) {
		n.configure(withDestination(url))
		expect.NoError(t, n.Reload())
		isAboutIt := func(p api.Problem) bool { return p.Kind == "destination_unconfigured" && p.Subject == name }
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

// After a day, a removed destination loses its backlog only if that keeps the writes for another one going.
func TestRemovedDestinationDoesNotFillTheLog(t *testing.T) {
	expect.Slow(t)
	for name, c := range map[string]struct {
		whenFull    string
		status      int
		isForgotten bool
	}{
		"it alone fills the log":      {"reject", http.StatusNoContent, true},
		"the other storage is down":   {"reject", http.StatusServiceUnavailable, false},
		"the oldest samples give way": {"drop_oldest", http.StatusNoContent, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			storage := fmt.Sprintf("storage: {max_bytes: 32MiB, when_full: %s}\n", c.whenFull)
			url := serveTenants(t, func(string) int { return c.status })
			n := start(t, storage+fmt.Sprintf("remote_write: [{name: lts, url: '%s'}, {name: trial, url: '%[1]s/trial'}]\n", url))
			n.configure(storage + withDestination(url))
			expect.NoError(t, n.Reload())
			for range 200 {
				if n.destination("trial").Backlog.Bytes < 27<<20 {
					n.writeNames("", 0, 200, longName)
				}
			}
			time.Sleep(2 * time.Second)
			expect.Equal(t, "kept on the first day", n.destination("trial").Name, "trial")
			n.ahead.Add(int64(server.UnconfiguredMax))
			if c.isForgotten {
				n.eventually("forgotten", func() bool { return n.destination("trial").Name == "" })
				return
			}
			time.Sleep(3 * time.Second)
			expect.Equal(t, "kept after a day", n.destination("trial").Name, "trial")
		})
	}
}

// The new name has another login, so it does not take over. It has no backlog of its own, because the full log rejects all writes.
func TestRenamedDestinationKeepsTheBacklogThatFillsTheLog(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	const storage = "storage: {max_bytes: 32MiB}\n"
	url := serveTenants(t, func(string) int { return http.StatusServiceUnavailable })
	n := start(t, storage+fmt.Sprintf("remote_write: [{name: old, url: '%s', bearer_token: old}]\n", url))
	for range 200 {
		if n.destination("old").Backlog.Bytes < 27<<20 {
			n.writeNames("", 0, 200, longName)
		}
	}
	n.configure(storage + withDestination(url))
	expect.NoError(t, n.Reload())
	n.eventually("registered", func() bool { return n.destination("lts").Name != "" })
	time.Sleep(2 * time.Second)
	n.ahead.Add(int64(server.UnconfiguredMax))
	time.Sleep(3 * time.Second)
	expect.Equal(t, "kept after a day", n.destination("old").Name, "old")
}
