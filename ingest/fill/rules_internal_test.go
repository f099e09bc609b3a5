package fill

import (
	"math"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestVerdictsOnFalls(t *testing.T) {
	const before, after = 1_000_000, 1_015_000
	during, earlier := []fsm.Period{{From: before + 1000, To: after + 5000}}, []fsm.Period{{From: before - 30_000, To: before - 15_000}}
	for _, tt := range []struct {
		name      string
		to        float64 // from 100
		resets    []fsm.Period
		usedReset int64
		want      fall
	}{
		{"it stays", 100, nil, never, noFall},
		{"it is no number", math.NaN(), nil, never, noFall},
		{"no reset", 1, nil, never, fallUnexplained},
		{"a reset at another time", 1, earlier, never, fallUnexplained},
		{"a reset", 1, during, never, fallByReset},
		{"a reset, long after the last one", 1, during, before - 2*skewMax, fallByReset},
		{"a reset, and a small fall", 90, during, never, fallNearReset},
		{"a reset that has explained a fall", 1, during, before, fallNearReset},
		{"a reset that has explained a fall, and a small fall", 90, during, before, fallUnexplained},
	} {
		g := target{resets: tt.resets}
		from := wire.Reading{Sample: wire.Sample{Time: before}, Value: 100}
		to := wire.Reading{Sample: wire.Sample{Time: after}, Value: tt.to}
		expect.Equal(t, tt.name, g.judgeFall(from, to, tt.usedReset), tt.want)
	}
}
