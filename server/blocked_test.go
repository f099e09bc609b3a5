package server_test

import (
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// The ways out of a blocked destination that the runbook names deliver the samples that already wait.
func TestReloadUnblocksTheBacklog(t *testing.T) {
	for _, way := range []string{"another URL", "relabelling"} {
		t.Run(way, func(t *testing.T) {
			strict := newStorage(t, "secret", "label is not allowed")
			n := start(t, withDestination(strict.URL))
			for i := range int64(5) {
				n.writeRequest("?highlander_group=prod&highlander_source=a", &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
					Labels:  []prompb.Label{{Name: "__name__", Value: "m"}, {Name: "secret", Value: "x"}},
					Samples: []prompb.Sample{{Timestamp: time.Now().UnixMilli() + i}},
				}}})
			}
			n.eventually("blocked", func() bool { return n.destination("lts").State == "blocked" })
			if way == "another URL" {
				n.configure(withDestination(newStorage(t).URL))
			} else {
				n.configure("remote_write: [{name: lts, url: '" + strict.URL + "', write_relabel_configs: [{regex: secret, action: labeldrop}]}]")
			}
			expect.NoError(t, n.Reload())
			n.eventually("delivered", func() bool { return n.destination("lts").Samples.Delivered == 5 })
		})
	}
}
