package verify

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// Server a was current, has a target that b does not have, and is down when the gap is refilled.
func TestGapStaysOpenUntilADeadServerReturns(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	s := newScene(t, startPrometheusStorage(t))
	s.addTarget("app", "host")
	s.addTarget("own", "other")
	s.fillServers(always, func(_ int, set labels.Labels) bool { return set.Get("job") == "app" })
	s.storeWithListedGap("a", always)
	node := s.Nodes[0]
	node.Set("verify", "prometheus", []string{s.a.url, s.b.url})
	node.Set("verify", "query_url", s.storage.query)
	node.Reload()
	s.a.process.Terminate(t)

	expectOutput(t, node.Command("refill", "--gap", "1", "--prometheus", s.b.url), 1, "Sent 80 samples", "This run is partial")
	expectOutput(t, node.Command("verify"), 1, "was unreachable", "This run is partial")
	expectOutput(t, node.Command("status", "--wide"), 0, "lts is not verified", "the run was partial")
	expect.Equal(t, "the gaps without a", s.listedGaps(), "open")
	s.waitCount(`work_total{job="app"}`, scrapes)
	s.waitCount(`work_total{job="own"}`, scrapes-(gapTo-gapFrom))

	s.a.start()
	expectOutput(t, node.Command("refill", "--gap", "1"), 0, "Sent 80 samples", "The storage is complete.")
	expect.Equal(t, "the gaps with a", s.listedGaps(), "closed")
	s.waitCount("work_total", 2*scrapes)
}
