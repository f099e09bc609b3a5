package egress_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/egress"
)

// A balancer of connections, such as a Kubernetes Service, gives a new pod requests only on a new connection.
func TestConnectionsAreRenewedOnlyWhereThatIsCheap(t *testing.T) {
	for name, tt := range map[string]struct {
		latency     time.Duration
		bandwidth   int64
		least, most int64
	}{
		"a near storage":    {latency: time.Millisecond, least: 8, most: 10},
		"a far storage":     {latency: 300 * time.Millisecond, least: 1, most: 1},
		"limited bandwidth": {latency: time.Millisecond, bandwidth: 1 << 20, least: 1, most: 1},
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, nil)
			s.latency = tt.latency
			s.readsZstd = true
			var connections atomic.Int64
			dial := c.dial
			c.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				connections.Add(1)
				return dial(ctx, network, address)
			}
			d := withDefaults()
			d.Queue.MaxBytesPerSecond = tt.bandwidth
			d.Repeats = egress.RepeatsRefused
			c.lead(c.egress(d))
			for range 90 {
				c.batch("", time.Now().UnixMilli(), "a")
				time.Sleep(time.Second)
			}
			s.check(t, 90)
			if n := connections.Load(); n < tt.least || n > tt.most || s.requests() != 90 {
				t.Errorf("%d requests on %d connections, want 90 on %d to %d", s.requests(), n, tt.least, tt.most)
			}
		})
	}
}
