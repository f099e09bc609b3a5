package server_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/server"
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
				return slices.ContainsFunc(n.status().Problems, func(p server.Problem) bool {
					return strings.Contains(p.Action, "lts does not get 1 sample")
				})
			})
			expect.Equal(t, "backlog", n.destination("remote-0").Backlog.Samples, 2)
		})
	}
}
