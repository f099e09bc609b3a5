package system

import (
	"os"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestConfigReloadReportsItsOutcome(t *testing.T) {
	t.Parallel()
	storage := "http://" + harness.Address(harness.FreePort())
	n := harness.NewNode(t, "n1", harness.DestinationAt("lts", storage+"/api/v1/write")).Start().WaitReady()
	reload := func(code int, texts ...string) {
		t.Helper()
		r := n.Command("config", "reload")
		requireText(t, r.Stdout+r.Stderr, texts...)
		expect.Equal(t, "exit status", r.Code, code)
	}
	n.SetDestinations(harness.DestinationAt("lts", storage+"/api/v1/import"))
	n.WriteConfig()
	reload(1, "not a remote-write path", "stays in effect")
	n.SetDestinations(harness.DestinationAt("lts", storage+"/api/v1/write"), harness.DestinationAt("new", storage+"/api/v1/import"))
	n.WriteConfig()
	reload(0, "Reloaded", "warning: ", "use /api/v1/write")
	n.Process.WaitOutput(t, "is not a remote-write path")

	expect.NoError(t, os.WriteFile(n.ConfigFile(), []byte("storge: {}\nsorces: {}\n"), 0o600))
	reload(1, `:1: unknown key "storge"`, `:2: unknown key "sorces"`, "stays in effect")
	requireText(t, n.Must("config", "show"), "/api/v1/import")

	n.Set("web", "listen_address", harness.Address(harness.FreePort()))
	n.WriteConfig()
	reload(1, "Restart the node to apply web.listen_address.")
}
