package server_test

import (
	"github.com/highlander-io/highlander/api"

	"net/http"
	"slices"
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
			n.eventually("delivered", func() bool { return n.destination("lts").Samples.Delivered == 1 })
			if !hasBacklog {
				n.eventually("forgotten", func() bool { return n.destination("remote-0").Name == "" && len(n.status().Problems) == 0 })
				return
			}
			n.eventually("reported", func() bool {
				return slices.ContainsFunc(n.status().Problems, func(p api.Problem) bool {
					return p.Subject == "remote-0" && strings.Contains(p.Detail, "2 samples are waiting")
				})
			})
			expect.Equal(t, "backlog", n.destination("remote-0").Backlog.Samples, 2)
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
	n.eventually("delivered", func() bool { return n.destination("lts").Samples.Delivered == 1 })
	// The former name is forgotten only if its delivery has ended exactly where the new one's begins.
	n.eventually("forgotten", func() bool { return n.destination("remote-0").Name == "" })
}
