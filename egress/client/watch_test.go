package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestSilenceEndsAnAttempt(t *testing.T) {
	const never = time.Hour
	for name, tt := range map[string]struct {
		pause, response, patience time.Duration // the pause comes before each tenth of the body
		want                      client.Outcome
		isCut                     bool
		took                      time.Duration
	}{
		"slow storage":        {response: 25 * time.Second, want: client.Delivered, took: 25 * time.Second},
		"silent storage":      {response: never, want: client.TimedOut, took: 30 * time.Second},
		"swallowed request":   {response: never, patience: 5 * time.Second, want: client.Retry, isCut: true, took: 5 * time.Second},
		"slow link":           {pause: 2 * time.Second, patience: 5 * time.Second, want: client.Delivered, took: 20 * time.Second},
		"silent link":         {pause: never, want: client.Retry, isCut: true, took: 8 * time.Second},
		"silent link, longer": {pause: never, patience: 20 * time.Second, want: client.Retry, isCut: true, took: 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			const tenth = 64 << 10
			dial := dialTo(t, func(_ http.ResponseWriter, r *http.Request) {
				for range 10 {
					time.Sleep(tt.pause)
					_, _ = io.CopyN(io.Discard, r.Body, tenth)
				}
				time.Sleep(tt.response)
			})
			c := open(t, client.Options{URL: "http://storage", Dial: dial})
			a := c.Send(t.Context(), client.Request{Body: make([]byte, 10*tenth), Patience: tt.patience})
			if a.Outcome != tt.want || a.Cut != tt.isCut || a.Took.Truncate(time.Second) != tt.took {
				t.Errorf("%s: %s, %#v", name, a.Outcome, a)
			}
			time.Sleep(11 * never) // the handler ends
		})
	}
}

func TestRetryAfterSilenceGetsNewConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dialed atomic.Int32
		var isSilent atomic.Bool
		dial := dialTo(t, func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadAll(r.Body)
			if time.Sleep(time.Second); isSilent.Swap(false) {
				<-r.Context().Done()
			}
		})
		c := open(t, client.Options{URL: "http://storage", Dial: func(ctx context.Context, n, a string) (net.Conn, error) {
			dialed.Add(1)
			return dial(ctx, n, a)
		}})
		r := request()
		r.Patience = 5 * time.Second
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() { c.Send(t.Context(), r) })
		}
		both.Wait()
		isSilent.Store(true)
		expect.Equal(t, "is cut", c.Send(t.Context(), r).Cut, true)
		expect.Equal(t, "outcome", c.Send(t.Context(), r).Outcome, client.Delivered)
		expect.Equal(t, "connections", dialed.Load(), 3)
	})
}

func TestSilentHandshakeIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
		a := open(t, client.Options{URL: "https://storage", Dial: dial}).Send(t.Context(), request())
		if a.Outcome != client.Retry || a.Cut || a.Took != 8*time.Second {
			t.Errorf("%#v", a)
		}
	})
}

func TestBrokenConnectionIsCut(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"before the response": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"within a refusal": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, "out of bounds\n")
		},
	} {
		a := open(t, client.Options{URL: serve(t, handler)}).Send(t.Context(), request())
		if a.Outcome != client.Retry || !a.Cut {
			t.Errorf("%s: %#v", name, a)
		}
	}
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
	a := open(t, client.Options{URL: "http://storage", Dial: refuse}).Send(t.Context(), request())
	expect.Equal(t, "a refused connection is cut", a.Cut, false)
}

// The peer reads only after the attempt has ended. An orderly close would give it all that the kernel had taken.
func TestAbandonedRequestIsReset(t *testing.T) {
	const soon = 300 * time.Millisecond
	for want, tt := range map[client.Outcome]struct{ timeout, patience, cancel time.Duration }{
		client.TimedOut:  {soon, 0, time.Hour},
		client.Retry:     {time.Hour, soon, time.Hour},
		client.Cancelled: {time.Hour, 0, soon},
	} {
		listener := expect.Value(net.Listen("tcp", "127.0.0.1:0"))
		defer listener.Close()
		ctx, cancel := context.WithTimeout(t.Context(), tt.cancel)
		defer cancel()
		c := open(t, client.Options{URL: "http://" + listener.Addr().String(), Timeout: tt.timeout})
		a := c.Send(ctx, client.Request{Body: make([]byte, 1<<20), Patience: tt.patience})
		expect.Equal(t, "outcome", a.Outcome, want)
		peer := expect.Value(listener.Accept())
		defer peer.Close()
		if n, err := io.Copy(io.Discard, peer); !errors.Is(err, syscall.ECONNRESET) || n >= 1<<20 {
			t.Errorf("%s: the peer reads %d bytes and %v, want a reset", want, n, err)
		}
	}
}
