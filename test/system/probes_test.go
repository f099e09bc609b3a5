package system

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/upgrade"
)

// With a password on the web port, only the probes respond without it, and they say nothing but their status.
func TestOnlyProbesNeedNoPassword(t *testing.T) {
	n := harness.NewRig(t, 1).Start().Nodes[0]
	routes := upgrade.ListRoutes(t, n, harness.Root()).Lines()
	n.Stop()
	file := filepath.Join(t.TempDir(), "web.yml")
	hash := expect.Value(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost))
	expect.NoError(t, os.WriteFile(file, []byte("basic_auth_users: {ops: '"+string(hash)+"'}"), 0o600))
	n.Set("web", "config_file", file)
	n.Start().WaitReady()

	probes, closed := []string{"/-/healthy", "/-/ready", "/-/leader"}, 0
	routes = append(routes, "route web GET /-/ready/../../metrics", "route web GET /-/ready/", "route web POST /-/ready")
	for _, route := range routes {
		request, isOfWeb := strings.CutPrefix(route, "route web ")
		if !isOfWeb {
			continue
		}
		method, path, _ := strings.Cut(request, " ")
		status, body := upgrade.Request(t, n, "web", method, path, "")
		if method == http.MethodGet && slices.Contains(probes, path) {
			expect.Equal(t, request+": status", status, http.StatusOK)
			expect.Equal(t, request+": body", body, "")
		} else {
			expect.Equal(t, request, status, http.StatusUnauthorized)
			closed++
		}
	}
	expect.Equal(t, "the routes were found", closed > 15, true)
	requireText(t, expect.Value(harness.Get("http://ops:secret@"+n.Web+"/-/ready")), "is ready")
}
