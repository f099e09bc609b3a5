package ingest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/highlander-io/highlander/test/expect"
)

// The current source's service discovery is stuck, so the standby takes over. A write in flight often fails just then,
// and the table is rebuilt when the standby's stale markers have left the buffer.
func TestDeletedPodsEndAfterAStuckSourceIsReplaced(t *testing.T) {
	t.Parallel()
	for _, failedWrites := range []int{0, 1} {
		runFills(t, fmt.Sprint(failedWrites, " failed writes"), 1, func(c *cluster) {
			a, b := c.newScrapers()
			c.scrape(2*time.Minute, a, b)
			for i := range b.targets {
				b.targets[i].unknown = true
			}
			b.targets = append(b.targets, c.newScraper("new", b.interval, 8, 1).targets...)
			c.scrape(20*time.Second, a, b)
			for i := range a.targets {
				a.targets[i].fails = true
			}
			for end := c.now().Add(5 * time.Minute); c.group("g").Current != "b" && c.now().Before(end); {
				c.scrape(scrapeTick, a, b)
			}
			c.current("g", "b")
			for range failedWrites {
				c.once(1, func() error { return errLost })
			}
			c.scrape(2*time.Minute, a, b)

			logged := c.loggedSamples()
			for i := range a.targets {
				up := logged[fmt.Sprint("up/t", i)]
				expect.Equal(c, fmt.Sprint("`up` of pod ", i, " has ended"), value.IsStaleNaN(up[len(up)-1].value), true)
			}
		})
	}
}
