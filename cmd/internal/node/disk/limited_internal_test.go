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
		next := State{TimeToFull: ofDisk}
		s.forecastLimited(&next, time.Unix(second, 0))
		return fmt.Sprint(next.TimeToFull, " ", next.LimitedBy)
	}
	expect.Equal(t, "without growth", forecastAt(0, 9000), "9000 ")
	expect.Equal(t, "the destination's is nearer", forecastAt(10, 9000), "150 down")
	expect.Equal(t, "the disk's is nearer", forecastAt(20, 50), "50 ")
	expect.Equal(t, "it is reached", forecastAt(161, 9000), "0 down")
}
