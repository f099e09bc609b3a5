package system

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// Each refused tenant has a cursor of its own, and any one of them keeps the whole log.
func TestFiftyRefusedTenantsDoNotKeepTheLogFull(t *testing.T) {
	const tenants, rounds = 50, 3
	r := harness.NewRig(t, 1).Set("storage", "max_bytes", "16MiB").Set("storage", "when_full", "drop_oldest").Start()
	r.Storage.Refuse(harness.IfSeries("refused", harness.Reply{Status: 401}))
	healthy := r.Source("a")
	healthy.Series = 2000
	healthy.Padding = 70
	for range rounds {
		for i := range tenants {
			writeAs(t, r.Nodes[0], fmt.Sprint("tenant", i), harness.NewPoint("__name__", "refused"))
		}
		healthy.Burst(5)
	}
	healthy.Burst(150) // more than the log holds
	d := r.WaitDestination(r.Storage.Name, "no backlog", func(d harness.Destination) bool { return d.Backlog.Entries == 0 })
	if dropped := d.Samples.Dropped["full"]; dropped < tenants*rounds {
		t.Errorf("%d samples are dropped, want at least the %d of the refused tenants", dropped, tenants*rounds)
	}
}

func writeAs(t *testing.T, n *harness.Node, tenant string, point harness.Point) {
	t.Helper()
	body := harness.EncodeV1([]harness.Point{point})
	url := n.WriteURL() + "?highlander_group=g&highlander_source=a"
	expect.Eventually(t, "204 for "+tenant, func() error {
		req := expect.Value(http.NewRequestWithContext(t.Context(), http.MethodPost, url, bytes.NewReader(body)))
		req.Header.Set("Content-Type", harness.ContentV1)
		req.Header.Set("Content-Encoding", "snappy")
		req.Header.Set("X-Scope-OrgID", tenant)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return expect.ErrorUnless(resp.StatusCode == http.StatusNoContent, "status %d", resp.StatusCode)
	})
}
