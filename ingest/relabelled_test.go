package ingest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// Only a gets a new label for one target, and then dies. b's buffer has the same scrapes under the old labels.
func TestSwitchoverAfterOnlyTheCurrentSourceWasRelabelled(t *testing.T) {
	t.Parallel()
	const interval, relabelled = 15 * time.Second, 3 * time.Minute
	for lives, doubledMax := range map[time.Duration]int64{
		// For 90 s, the old labels could belong to a second target with the same job and instance.
		time.Minute:      4,
		90 * time.Second: 6,
		// Later, only b's first scrape after a's last one is extra.
		105 * time.Second: 1,
		4 * time.Minute:   1,
	} {
		runSenders(t, fmt.Sprint("a dies after ", lives), func(s senders) {
			scrape := func(source, zone string) {
				list := scrapeOf(s.now(), "node", "work_total", "up")
				for i := range list {
					list[i].Labels = append(list[i].Labels, prompb.Label{Name: "zone", Value: zone})
				}
				s.send(named(source), append(list, scrapeOf(s.now(), "unchanged", "work_total", "up")...)...)
			}
			for at := time.Duration(0); at < relabelled+lives+2*time.Minute; at += interval {
				switch {
				case at < relabelled:
					scrape("a", "old")
				case at < relabelled+lives:
					scrape("a", "new")
					s.current("g", "a")
				}
				pass(interval / 3)
				scrape("b", "old")
				pass(interval * 2 / 3)
			}
			s.current("g", "b")
			missing, doubled := s.countRounds("node")
			expect.Equal(s, "missing scrapes", missing, 0)
			if doubled > doubledMax {
				s.Errorf("%d scrapes are stored under both label sets, want at most %d", doubled, doubledMax)
			}
		})
	}
}
