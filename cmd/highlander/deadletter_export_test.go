package main

import (
	"math"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestExportOfDeadLetters(t *testing.T) {
	up := []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "job", Value: "a\"\\\n"}}
	v1 := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{
		{Labels: up, Samples: []prompb.Sample{{Timestamp: 3000, Value: math.Inf(1)}, {Timestamp: 2000, Value: 0.1}}},
		{Labels: up, Samples: []prompb.Sample{{Timestamp: 4000, Value: math.Float64frombits(value.StaleNaN)}}},
		{Labels: up, Histograms: []prompb.Histogram{{}, {}}},
		{Labels: up[1:], Samples: []prompb.Sample{{}}},
	}}
	v2 := writev2.Request{
		Symbols: []string{"", "__name__", "up", "job", "a\"\\\n", "a.b"},
		Timeseries: []writev2.TimeSeries{
			{LabelsRefs: []uint32{1, 2, 3, 4}, Samples: []writev2.Sample{
				{Timestamp: 1500, Value: math.NaN()}, {Timestamp: 2000, Value: 0.1}, {Timestamp: 3000, Value: 7},
			}},
			{LabelsRefs: []uint32{1, 5, 5, 2}, Samples: []writev2.Sample{{Timestamp: 1000, Value: 1}}},
		},
	}
	a := newFakeAdmin(t)
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{{ID: "x", Tenant: "t"}, {ID: "y", Tenant: "t"}, {ID: "z"}}
	a.answers["GET /v1/dead-letters/x/body"] = api.LetterBody{
		Protocol: wire.V1, Body: wire.Compress(nil, expect.Value(v1.Marshal())),
	}
	a.answers["GET /v1/dead-letters/y/body"] = api.LetterBody{
		Protocol: wire.V2, Body: wire.Compress(nil, expect.Value(v2.Marshal())),
	}
	status, out, errOut := a.do("dead-letter", "export", "--tenant", "t")
	expect.Equal(t, "status", status, exitDone)
	expect.Equal(t, "text", out, `{"a.b","a.b"="up"} 1 1.000
up{job="a\"\\\n"} NaN 1.500
up{job="a\"\\\n"} 0.1 2.000
up{job="a\"\\\n"} +Inf 3.000
# EOF
`)
	expect.Equal(t, "report", errOut, "Exported 4 samples of 2 dead letters.\n"+
		"warning: left out 2 samples: OpenMetrics text has no native histograms\n"+
		"warning: left out 1 sample: OpenMetrics text has no staleness markers\n"+
		"warning: left out 1 sample: the series has no name, a duplicate label, or labels that are not UTF-8\n"+
		"warning: left out 1 sample: the series has another value at the same time\n")
	a.check(t, "dead-letter export", exitFailed, "several tenants; export each with one of: --tenant '', --tenant t")
	a.check(t, "dead-letter export none", exitFailed, "no dead letter matches")
}

// CLI-4: a sender's control characters and direction marks reach no terminal. A file gets the labels as they are.
func TestExportEscapesLabelsOnlyForATerminal(t *testing.T) {
	const hostile = "\x1b[2J\u202e"
	request := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels: []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "job", Value: hostile}}, Samples: []prompb.Sample{{}},
	}}}
	a := newFakeAdmin(t)
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{{ID: "x"}}
	a.answers["GET /v1/dead-letters/x/body"] = api.LetterBody{Protocol: wire.V1, Body: wire.Compress(nil, expect.Value(request.Marshal()))}
	a.check(t, "dead-letter export", exitDone, hostile, "do not print it to a terminal")
	p := newTestProgram()
	p.isTerminal = true
	p.check(t, "dead-letter export --storage.path "+a.dir, exitDone, `up{job="\u001b[2J\u202e"}`, "write the output to a file")
}
