package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

// After a pause, the bytes of one second can be sent at once. Then requests wait, so that the limit is kept.
func TestBandwidth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noLease := func() error { return errors.New("no lease") } // ends each attempt after its wait for bandwidth
		c, err := client.New(client.Options{URL: "http://storage", BytesPerSecond: 1000, MaySend: noLease})
		expect.NoError(t, err)
		began := time.Now()
		for i, tt := range []struct {
			bytes int
			after time.Duration
		}{{400, 0}, {600, 0}, {500, 500 * time.Millisecond}, {3500, 4 * time.Second}, {0, 4 * time.Second}} {
			expect.Equal(t, "answer", c.Send(t.Context(), client.Request{Body: make([]byte, tt.bytes)}).Text, "no lease")
			if got := time.Since(began).Round(time.Millisecond); got != tt.after {
				t.Errorf("request %d of %d bytes leaves after %v, want %v", i, tt.bytes, got, tt.after)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		time.AfterFunc(100*time.Millisecond, cancel)
		if a := c.Send(ctx, client.Request{Body: make([]byte, 500)}); a.Outcome != client.Cancelled {
			t.Errorf("cancelled while it waits: %+v", a)
		}
	})
}
