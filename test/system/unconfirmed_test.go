package system

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The fake storage acknowledges samples of any age, like Mimir with ingest storage.
func TestAnOldBacklogIsAGapAtAStorageThatConfirmsAnyAge(t *testing.T) {
	r := harness.NewRig(t, 3)
	r.Storage.ConfirmsAnyAge = true
	r.Start()
	r.CommandUntilDone("destination", "pause", "lts")
	r.WaitDestination("lts", "to be paused", func(d harness.Destination) bool { return d.State == "paused" })
	r.Base = time.Now().Add(-3 * time.Hour)
	a := r.Source("a")
	a.Step = time.Minute
	a.Burst(180)
	r.CommandUntilDone("destination", "resume", "lts")
	expect.Eventually(t, "an unconfirmed gap", func() error {
		list := r.Nodes[0].Command("gap", "list").Stdout
		return expect.ErrorUnless(strings.Contains(list, "unconfirmed"), "%s", list)
	})
}
