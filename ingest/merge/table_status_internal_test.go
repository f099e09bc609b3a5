package merge

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/test/expect"
)

func TestStandbyWithOtherBucketsTakesOverOnlyForALastingLack(t *testing.T) {
	for lack, counted := range map[time.Duration]time.Duration{time.Minute: 0, 5 * time.Minute: time.Minute} {
		c := fill.Comparison{Standby: "b", BucketsDiffer: true, CurrentLacks: fill.Difference{Count: 1, For: lack}}
		expect.Equal(t, "a lack of "+lack.String(), forSwitchovers([]fill.Comparison{c})["b"].CurrentLacksFor, counted)
	}
}
