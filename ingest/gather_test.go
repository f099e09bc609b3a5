package ingest_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOnlySmallServersAmongManyWaitForEachOther(t *testing.T) {
	t.Parallel()
	const interval = 100 * time.Millisecond
	for _, test := range []struct {
		name, agent string
		groups      int
		pause       time.Duration
		waits       bool
	}{
		{"many servers", "Prometheus/3.14.0", 100, 5 * time.Second, true},
		{"few servers", "Prometheus/3.14.0", 50, 5 * time.Second, false},
		{"one catches up", "Prometheus/3.14.0", 100, 0, false},
		{"a relay", "vmagent", 100, 5 * time.Second, false},
	} {
		runSenders(t, test.name, func(s senders) {
			send := func(group int) time.Duration {
				who, began := []func(*http.Request){by(fmt.Sprint("g", group), "a"), set("User-Agent", test.agent)}, time.Now()
				s.send(who, scrapeOf(s.now(), "t0", "up")...)
				return time.Since(began)
			}
			for group := range test.groups {
				send(group)
			}
			send(0)
			pass(test.pause + periodic.Until(interval) + time.Millisecond)
			expect.Equal(s, "whether the request waits", send(0) >= interval/2, test.waits)
		})
	}
}
