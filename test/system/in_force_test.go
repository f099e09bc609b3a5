package system

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestCommandIsInForceWhenItReturns(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	n, a := r.Followers()[0], r.Source("a")
	change := func(path string, command harness.Map) { // without a process of its own, which would take time to exit
		expect.Eventually(t, fmt.Sprint(command), func() error {
			status, answer, err := n.Admin(t.Context(), path, command)
			return expect.ErrorUnless(status == http.StatusOK, "%d %s %v", status, answer, err)
		})
	}
	for range 3 {
		change("/v1/destination", harness.Map{"op": "pause", "name": "lts"})
		a.Burst(1)
		expect.Equal(t, "state after the pause", r.Destination("lts").State, "paused")
		change("/v1/destination", harness.Map{"op": "skip", "name": "lts"})
		expect.Equal(t, "samples at the storage", r.Storage.Log.ReceivedCount(), 0)

		change("/v1/gap", harness.Map{"op": "acknowledge"})
		_, gaps := callAdmin(t, n, http.MethodGet, "/v1/gaps", nil)
		if strings.Contains(gaps, `"open"`) || !strings.Contains(gaps, `"acknowledged"`) {
			t.Errorf("the follower that took the command lists %s", gaps)
		}

		change("/v1/destination", harness.Map{"op": "resume", "name": "lts"})
		expect.Equal(t, "state after the resume", r.Destination("lts").State, "up")
	}
}
