package egress_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// newGreptimeRig has a storage that responds like GreptimeDB: it returns vmagent's handshake, confirms remote write 2.0,
// and refuses a whole 1.0 request that has a native histogram.
func newGreptimeRig(t *testing.T) (*cluster, *storage, contents) {
	got := contents{}
	c, s := newRig(t, func(w *write) answer {
		if w.protocol == wire.V1 && w.counts.Histograms > 0 {
			return answer{status: 400, body: "remote write v1 native histogram ingestion is unsupported; use remote write v2"}
		}
		return got.accept(w)
	})
	s.handshake = 200
	return c, s, got
}

// refill commits a late batch, as the command refill does.
func (c *cluster) refill(list ...prompb.TimeSeries) {
	raw := expect.Value((&prompb.WriteRequest{Timeseries: list}).Marshal())
	c.operate(&fsm.LateBatch{Destination: "lts", Batch: fsm.Batch{
		Group: fsm.GroupID{Name: "g"}, Part: 1, Parts: 1, Protocol: wire.V1,
		Counts: expect.Value(scan(raw, wire.V1, wire.Unbounded)), Time: time.Now().UnixMilli(), Body: wire.Compress(nil, raw),
	}})
}

func TestARefillsHistogramsReachGreptimeDBByVersion2(t *testing.T) {
	for _, hasElection := range []bool{false, true} {
		run(t, fmt.Sprint("with an election: ", hasElection), func(t *testing.T) {
			c, _, got := newGreptimeRig(t)
			c.writeAs(wire.V2, customBuckets("h", 9, 1), exponential("e", 9, 1))
			stop := c.lead(c.egress(toV2("lts")))
			c.drained(t, "lts")
			if hasElection {
				c.depose(stop)
				c.lead(c.egress(toV2("lts")))
			}
			c.refill(customBuckets("h", 1, 1), exponential("e", 1, 1), floatSample("up", 1, 1))
			expect.Equal(t, "outcome", outcome(c.drained(t, "lts")), "delivered 5, dead letters 0, dropped map[]")
			expect.Equal(t, "at the storage", got.String(), "e[native@9 native@1] h[native@9 native@1] up[1@1]")
		})
	}
}

func TestOnlyHistogramsAreConvertedToVersion2ForGreptimeDB(t *testing.T) {
	run(t, "", func(t *testing.T) {
		c, s, got := newGreptimeRig(t)
		c.writeAs(wire.V1, customBuckets("h", 1, 1))
		c.deliver(t, toV2("lts"))
		c.writeAs(wire.V1, floatSample("up", 2, 1))
		c.drained(t, "lts")
		expect.Equal(t, "at the storage", got.String(), "h[native@1] up[1@2]")
		expect.Equal(t, "protocol of floats", s.writes[len(s.writes)-1].protocol, wire.V1)
	})
}
