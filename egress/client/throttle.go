package client

import (
	"context"
	"io"
	"net/http"
	"time"

	"golang.org/x/time/rate"
)

// throttle limits the total bytes per second of all request bodies as they are written. It must run after the signer,
// which reads a whole body before anything is sent.
type throttle struct {
	limiter *rate.Limiter
	maySend func() error
	next    http.RoundTripper
}

// RoundTrip sends a copy of the request whose body can be read only as fast as the bandwidth limit allows.
func (t *throttle) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.ContentLength == 0 {
		return t.next.RoundTrip(req)
	}
	limited := *req
	limited.Body = &throttledBody{req.Body, req.Context(), t}
	limited.GetBody = func() (io.ReadCloser, error) {
		body, err := req.GetBody()
		return &throttledBody{body, req.Context(), t}, err
	}
	return t.next.RoundTrip(&limited)
}

// wait blocks until the bandwidth limit allows n more bytes, and extends the attempt's timeout by that time. After
// waiting it asks Options.MaySend again, and returns its error as a withheldError.
func (t *throttle) wait(ctx context.Context, n int) error {
	reservation := t.limiter.ReserveN(time.Now(), n)
	delay := reservation.Delay()
	if delay == 0 {
		return nil
	}
	watchOf(ctx).recordThrottle(delay)
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		reservation.Cancel()
		return ctx.Err()
	}
	if t.maySend != nil { // the permission from the start of the attempt may have expired
		if err := t.maySend(); err != nil {
			return withheldError{err}
		}
	}
	return nil
}

// withheldError carries an error of Options.MaySend through net/http.
type withheldError struct{ error }

type throttledBody struct {
	io.ReadCloser
	ctx      context.Context
	throttle *throttle
}

// piecesPerSecond is how finely bodies share the bandwidth. Small pieces keep each connection moving, so that no
// server gives it up.
const piecesPerSecond = 20

// Read reads a small piece of the body, and returns once the bandwidth limit allows that piece to be sent.
func (b *throttledBody) Read(p []byte) (int, error) {
	piece := max(b.throttle.limiter.Burst()/piecesPerSecond, 1)
	n, err := b.ReadCloser.Read(p[:min(len(p), piece)])
	if n > 0 {
		if err := b.throttle.wait(b.ctx, n); err != nil {
			return 0, err
		}
	}
	return n, err
}
