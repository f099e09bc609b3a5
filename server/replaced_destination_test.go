package server_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// An operator tries --remote-write.url, and then writes a configuration file that gives the same storage a name.
func TestDestinationOfAFlagIsReplacedByANamedOne(t *testing.T) {
	for name, hasBacklog := range map[string]bool{"all was delivered": false, "samples are waiting": true} {
		t.Run(name, func(t *testing.T) {
			url := newStorage(t).URL
			n := start(t, "remote_write: [{name: remote-0, url: '"+url+"'}]\n")
			at := time.Now().UnixMilli()
			send := func() {
				at++
				expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at), http.StatusNoContent)
			}
			send()
			n.eventually("delivered", func() bool { return n.destination("remote-0").Samples.Delivered == 1 })
			if hasBacklog {
				n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": "pause", "name": "remote-0"})
				send()
			}
			n.configure(withDestination(url))
			expect.NoError(t, n.Reload())
			send()
			want := uint64(2)
			if hasBacklog {
				expect.Equal(t, "backlog", n.destination("lts").Backlog.Samples, 2)
				n.admin(http.MethodPost, "/v1/destination", map[string]string{"op": "resume", "name": "lts"})
				want++
			}
			n.eventually("delivered", func() bool { return n.destination("lts").Samples.Delivered == want })
			n.eventually("renamed", func() bool { return n.destination("remote-0").Name == "" && len(n.status().Problems) == 0 })
		})
	}
}

// The storage gets each sample once, and those from before the change first.
func TestDestinationIsRenamedDuringAnOutage(t *testing.T) {
	var isUp atomic.Bool
	url := serveTenants(t, func(string) int {
		if isUp.Load() {
			return http.StatusNoContent
		}
		return http.StatusServiceUnavailable
	})
	named := func(name string) string {
		return "remote_write: [{name: " + name + ", url: '" + url + "', queue_config: {max_backoff: 30ms}}]\n"
	}
	n, at := start(t, named("remote-0")), time.Now().UnixMilli()
	expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at, at+1), http.StatusNoContent)
	n.configure(named("lts"))
	expect.NoError(t, n.Reload())
	n.eventually("registered", func() bool { return n.destination("lts").Name != "" })
	expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at+2), http.StatusNoContent)
	isUp.Store(true)
	n.eventually("delivered", func() bool { return n.destination("lts").Samples.Delivered == 3 })
	expect.Equal(t, "the former name", n.destination("remote-0").Name, "")
}

func TestOnlyTheSameAccountGetsTheBacklogOfAFormerName(t *testing.T) {
	t.Parallel()
	const user = "basic_auth: {username: a, password: p}"
	for name, c := range map[string]struct {
		before, after string
		want          uint64
	}{
		"another user":     {user, "basic_auth: {username: b, password: p}", 0},
		"another token":    {"bearer_token: a", "bearer_token: b", 0},
		"another tenant":   {"headers: {X-Scope-OrgID: a}", "headers: {X-Scope-OrgID: b}", 0},
		"another key":      {"http_headers: {Api-Key: {secrets: [a]}}", "http_headers: {Api-Key: {secrets: [b]}}", 0},
		"the same key":     {"http_headers: {Api-Key: {secrets: [a]}}", "http_headers: {Api-Key: {secrets: [a]}}", 2},
		"the same token":   {"bearer_token: a", "authorization: {credentials: a}", 2},
		"another password": {user, "basic_auth: {username: a, password: q}", 2},
		"another way":      {user, user + ", enable_http2: false, tls_config: {server_name: x}", 2},
		"other rules":      {user, user + ", write_relabel_configs: [{target_label: env, replacement: x}]", 0},
		"two new names":    {user, user + "}, {name: a-team, url: URL, bearer_token: b", 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var isUp atomic.Bool
			url := serveTenants(t, func(string) int {
				if isUp.Load() {
					return http.StatusNoContent
				}
				return http.StatusServiceUnavailable
			})
			entry := func(name, login string) string {
				file := "remote_write: [{name: " + name + ", url: URL, queue_config: {max_backoff: 30ms}, " + login + "}]\n"
				return strings.ReplaceAll(file, "URL", "'"+url+"'")
			}
			n, at := start(t, entry("old", c.before)), time.Now().UnixMilli()
			expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at, at+1), http.StatusNoContent)
			n.configure(entry("new", c.after))
			expect.NoError(t, n.Reload())
			n.eventually("registered", func() bool { return n.destination("new").Name != "" })
			expect.Equal(t, "status", n.write("?highlander_group=prod&highlander_source=a", at+2), http.StatusNoContent)
			isUp.Store(true)
			n.eventually("delivered", func() bool { return n.destination("new").Backlog.Entries == 0 })
			expect.Equal(t, "earlier samples that the new name has got", n.destination("new").Samples.Delivered-1, c.want)
			expect.Equal(t, "the former name keeps its backlog", n.destination("old").Backlog.Samples > 0, c.want == 0)
		})
	}
}
