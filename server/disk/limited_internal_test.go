package disk

import (
	"fmt"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestForecastTakesTheNearestLimit(t *testing.T) {
	backlogs := map[string]LimitedBacklog{"healthy": {Bytes: 10, Limit: 100}}
	s := &Storage{options: Options{LimitedBacklogs: func() map[string]LimitedBacklog { return backlogs }}}
	forecastAt := func(second int64, ofDisk float64) string {
		backlogs["down"] = LimitedBacklog{Bytes: 1000 * second, Limit: 160_000}
		next := State{TimeToFull: ofDisk, TimeToLimit: s.forecastLimited(time.Unix(second, 0))}
		return fmt.Sprint(next.TimeToNearestLimit(), " ", next.TimeToLimit)
	}
	expect.Equal(t, "without growth", forecastAt(0, 9000), "9000 map[down:+Inf healthy:+Inf]")
	expect.Equal(t, "the destination's is nearer", forecastAt(10, 9000), "150 map[down:150 healthy:+Inf]")
	expect.Equal(t, "the disk's is nearer", forecastAt(20, 50), "50 map[down:140 healthy:+Inf]")
	expect.Equal(t, "it is reached", forecastAt(161, 9000), "0 map[down:0 healthy:+Inf]")
}
