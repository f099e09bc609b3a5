package status

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

func TestWhenTheSizeOfASampleIsMeasured(t *testing.T) {
	at := time.Unix(1000, 0)
	m := flowMeter{sampleBytes: 5, sampleBytesAt: at, sampleBytesRate: 1000}
	for name, c := range map[string]struct {
		rate      float64
		span, age time.Duration
		want      bool
	}{
		"a steady rate":          {1050, acceptedPeriod, 14 * time.Minute, false},
		"after a long time":      {1000, acceptedPeriod, 15 * time.Minute, true},
		"the clock has jumped":   {1000, acceptedPeriod, -time.Hour, true},
		"soon after a start":     {1000, 2 * time.Minute, time.Minute, true},
		"more series":            {1200, acceptedPeriod, time.Minute, true},
		"fewer series":           {800, acceptedPeriod, time.Minute, true},
		"it was measured lately": {5000, time.Minute, 59 * time.Second, false},
	} {
		expect.Equal(t, name, m.isSampleSizeDue(c.rate, c.span, at.Add(c.age)), c.want)
	}
}
