package egress_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
)

// A balancer of connections, such as a Kubernetes Service, gives a new pod requests only on a new connection.
func TestConnectionsAreRenewedOnlyWhereThatIsCheap(t *testing.T) {
	for name, tt := range map[string]struct {
		latency     time.Duration
		connect     time.Duration
		bandwidth   int64
		least, most int64
	}{
		"a near storage":         {latency: time.Millisecond, least: 8, most: 10},
		"a slow storage near by": {latency: 300 * time.Millisecond, connect: time.Millisecond, least: 8, most: 10},
		"a far storage":          {latency: 300 * time.Millisecond, connect: 300 * time.Millisecond, least: 1, most: 1},
		"limited bandwidth":      {latency: time.Millisecond, bandwidth: 1 << 20, least: 1, most: 1},
	} {
		run(t, name, func(t *testing.T) {
			c, s := newRig(t, nil)
			s.latency = tt.latency
			s.readsZstd = true
			var connections atomic.Int64
			dial := c.dial
			c.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				connections.Add(1)
				time.Sleep(tt.connect)
				return dial(ctx, network, address)
			}
			d := withDefaults()
			d.QueueConfig.MaxBytesPerSecond = config.Bytes(tt.bandwidth)
			d.AcceptsRepeats = config.RepeatsRefused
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

func TestDeliveryGoesOnWhileNoNewConnectionOpens(t *testing.T) {
	errLookUp := errors.New("server misbehaving")
	for name, connect := range map[string]func(ctx context.Context) (net.Conn, error){
		"the nameserver fails": func(context.Context) (net.Conn, error) { return nil, errLookUp },
		"the nameserver is silent": func(ctx context.Context) (net.Conn, error) {
			select {
			case <-ctx.Done():
			case <-time.After(20 * time.Second):
			}
			return nil, errLookUp
		},
		"a balancer closes new connections": func(context.Context) (net.Conn, error) {
			ours, theirs := net.Pipe()
			return ours, theirs.Close()
		},
	} {
		for beside, bad := range map[string][]fsm.GroupID{"": nil, ", beside a refused tenant": {{Tenant: "c", Name: "bad"}}} {
			run(t, name+beside, func(t *testing.T) {
				s := newScene(t, append(bad, fsm.GroupID{Tenant: "a", Name: "good"})...)
				s.setFault(&answer{status: 401}, isOfBadGroup)
				var isBroken atomic.Bool
				dial := s.dial
				s.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					if isBroken.Load() {
						return connect(ctx)
					}
					return dial(ctx, network, address)
				}
				s.elect()
				s.runFor(time.Minute)
				isBroken.Store(true)
				if behind := s.runFor(45 * time.Second); behind > sceneInterval {
					t.Errorf("the storage was %v behind", behind)
				}
				isBroken.Store(false)
				s.finish(t)
			})
		}
	}
}
