package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

// Each request needs far longer than its timeout and its patience, and the storage takes its time to respond.
func TestBandwidthIsKeptAndUsed(t *testing.T) {
	const limit, seconds = 10_000, 100
	for _, senders := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			var arrived atomic.Int64
			dial := dialTo(t, func(_ http.ResponseWriter, r *http.Request) {
				for err := error(nil); err == nil; {
					var n int64
					n, err = io.CopyN(io.Discard, r.Body, 100)
					arrived.Add(n)
				}
				time.Sleep(500 * time.Millisecond)
			})
			c := open(t, client.Options{URL: "http://storage", BytesPerSecond: limit, Timeout: time.Second, Dial: dial})
			ctx, cancel := context.WithCancel(t.Context())
			var all sync.WaitGroup
			for range senders {
				all.Go(func() {
					for ctx.Err() == nil {
						a := c.Send(ctx, client.Request{Body: make([]byte, 12*limit), Patience: time.Second})
						if ctx.Err() == nil && (a.Outcome != client.Delivered || a.Took-a.Throttled > time.Second) {
							t.Errorf("%s, %#v", a.Outcome, a)
						}
					}
				})
			}
			for second := int64(1); second <= seconds; second++ {
				time.Sleep(time.Second)
				if got := arrived.Load(); got > (second+1)*limit {
					t.Errorf("%d bytes after %d s", got, second)
				}
			}
			if got := arrived.Load(); got < seconds*limit*95/100 {
				t.Errorf("%d senders use only %d bytes of %d", senders, got, seconds*limit)
			}
			cancel()
			all.Wait()
			time.Sleep(time.Second) // the handlers end
		})
	}
}

func TestThrottledBodyStopsWithTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaseEnd := time.Now().Add(3 * time.Second)
		a := open(t, client.Options{
			URL: "http://storage", BytesPerSecond: 1000,
			Dial: dialTo(t, func(_ http.ResponseWriter, r *http.Request) {
				if _, err := io.ReadAll(r.Body); err == nil {
					t.Error("the whole body has arrived")
				}
			}),
			MaySend: func() error {
				if time.Now().After(leaseEnd) {
					return errors.New("no lease")
				}
				return nil
			},
		}).Send(t.Context(), client.Request{Body: make([]byte, 10_000)})
		expect.Equal(t, "outcome", a.Outcome, client.Retry)
		expect.Equal(t, "withheld", a.IsWithheld, true)
	})
}
