package refill

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
)

func TestGapThatReachesBeyondTheRefillKeepsARest(t *testing.T) {
	gaps := []api.Gap{{ID: 1, IntervalSeconds: 15, Missing: []api.Period{{From: time.Unix(1000, 0), To: time.Unix(1600, 0)}}}}
	for name, c := range map[string]struct{ compared, want compare.Period }{
		"all of it":             {compare.Period{From: 900_000, To: 1_700_000}, compare.Period{From: 900_000, To: 1_700_000}},
		"without its last 20s":  {compare.Period{From: 900_000, To: 1_580_000}, compare.Period{From: 900_000, To: 1_555_000}},
		"without its first 20s": {compare.Period{From: 1_020_000, To: 1_700_000}, compare.Period{From: 1_045_001, To: 1_700_000}},
		"its first half":        {compare.Period{From: 900_000, To: 1_300_000}, compare.Period{From: 900_000, To: 1_300_000}},
		"another period":        {compare.Period{From: 1_610_000, To: 1_700_000}, compare.Period{From: 1_610_000, To: 1_700_000}},
	} {
		closable, _ := closablePart(c.compared, c.compared, gaps)
		expect.Equal(t, name, closable, c.want)
	}
}
