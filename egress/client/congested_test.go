package client_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLeaseIsCheckedAgainOnceConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := dialTo(t, func(http.ResponseWriter, *http.Request) { t.Error("a request has arrived") })
		expires := time.Now().Add(time.Second)
		c := open(t, client.Options{
			URL: "http://storage",
			Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
				time.Sleep(5 * time.Second)
				return dial(ctx, network, address)
			},
			MaySend: func() error { return expect.ErrorUnless(time.Now().Before(expires), "the lease has expired") },
		})
		if a := c.Send(t.Context(), request()); a.Outcome != client.Retry || !a.IsWithheld || a.Cut {
			t.Errorf("%#v", a)
		}
	})
}

func TestHandshakeMayTakeTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { // a record of the handshake arrives byte by byte
			defer far.Close()
			_, _ = far.Read(make([]byte, 1<<16))
			for _, b := range []byte{22, 3, 3, 1, 0, 2, 0, 0} {
				time.Sleep(5 * time.Second)
				_, _ = far.Write([]byte{b})
			}
		}()
		dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
		a := open(t, client.Options{URL: "https://storage", Dial: dial}).Send(t.Context(), request())
		expect.Equal(t, a.Text, a.Took, 30*time.Second)
		time.Sleep(time.Minute) // the peer ends
	})
}
