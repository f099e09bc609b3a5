package admin

import (
	"encoding/json"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// FuzzLetterSeries reads the series of dead letters with arbitrary bodies, as the command that shows them does.
func FuzzLetterSeries(f *testing.F) {
	raw, err := (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "a", Value: "b\n"}},
		Samples: []prompb.Sample{{Value: 1, Timestamp: 2}},
	}}}).Marshal()
	expect.NoError(f, err)
	f.Add(raw, byte(wire.V1))
	f.Add([]byte("\x22\x00\x22\x08__name__\x22\x02up\x2a\x04\x0a\x02\x01\x02\x2a\x04\x0a\x02\x01\x09\x2a\x03\x0a\x01\x01"), byte(wire.V2))
	f.Fuzz(func(t *testing.T, raw []byte, protocol byte) {
		series, err := listDeadLetterSeries(fsm.DeadLetter{ID: "x", Protocol: wire.Protocol(protocol), Body: wire.Compress(nil, raw)})
		if err != nil {
			return
		}
		if text, err := json.Marshal(series); err != nil || !json.Valid(text) {
			t.Fatalf("%q, %v", text, err)
		}
	})
}
