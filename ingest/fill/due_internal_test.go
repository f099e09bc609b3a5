package fill

import (
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func upAt(t *testing.T, ms int64) Body {
	req := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "instance", Value: "i"}, {Name: "job", Value: "j"}},
		Samples: []prompb.Sample{{Value: 1, Timestamp: ms}},
	}}}
	scan := new(wire.Request)
	expect.NoError(t, scan.Scan(expect.Value(req.Marshal()), wire.V1, wire.Labels{}))
	return Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{}), Believed: forever}
}

// The standby scrapes 14 s before the current source. Its samples are older than the horizon long before they are due.
func TestRowsAreNotJudgedUntilAHeldSampleIsDue(t *testing.T) {
	const start, interval, lead = 1_767_366_245_000, 30_000, 14_000
	memory := new(Memory)
	memory.SetMax(64 << 20)
	table := New(memory, "a", never)
	defer table.Close()
	at := int64(start)
	for ; at < start+5*interval; at += interval {
		table.Hold(upAt(t, at), "b", new(standby.Item), 0)
		own := upAt(t, at+lead)
		table.Inspect(own)
		expect.Value(table.Admit(own, true))
	}
	table.Hold(upAt(t, at), "b", new(standby.Item), 0)
	expect.Equal(t, "held samples", table.Held(), 1)
	for usual := at; usual < at+2*interval; usual += 500 {
		horizon := Horizon{Usual: usual, Retried: usual - RetryTime.Milliseconds()}
		r := &table.rows[0]
		o := table.judgeAtHorizon(r, table.held.oldest(r), horizon)
		expect.Equal(t, "a sample may be due", table.mayHaveDueSamples(horizon), o != wait(notDue))
	}
}
