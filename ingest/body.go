package ingest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

// readBody reads the body of a request, within limits of size, memory and time.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request, rq *request) error {
	// SetReadDeadline fails for the ResponseWriters of tests, which have no connection.
	conn := http.NewResponseController(w)
	bounded := conn.SetReadDeadline(time.Now().Add(rq.options.BodyTimeout)) == nil
	buf, endArrival := newBuffer(&h.budget), h.budget.addArrivingBody(conn)
	err := buf.readFrom(r, rq.options)
	endArrival()
	if err != nil { // keep the read deadline: net/http reads the rest of the body before it releases the connection
		buf.release()
		return err
	}
	if bounded { // remove the read deadline: when it passes, net/http cancels the request
		_ = conn.SetReadDeadline(time.Time{})
	}
	rq.received, rq.body = buf, buf.b
	return nil
}

const (
	// firstRead is the memory for a body before any of it has arrived. It does not depend on the declared length. Otherwise a few clients
	// could use up the budget if they declare large bodies and send nothing.
	firstRead = 4 << 10
	// readGrowth is the factor by which the buffer for a body grows when it is full.
	readGrowth = 8
)

// readFrom reads the body of a request into the buffer. The buffer grows while the body arrives.
func (buf *buffer) readFrom(r *http.Request, o *Options) error {
	whole := r.ContentLength
	if whole < 0 {
		whole = o.MaxBodyBytes + 1 // room for one byte above the limit, to notice a body that is too large
	}
	for room := 0; ; {
		if len(buf.b) == room {
			if int64(room) == r.ContentLength {
				return nil
			}
			size := min(max(firstRead, readGrowth*int64(room)), whole)
			if !buf.reserveMemory(size) {
				return errOverloaded
			}
			if room = int(size); cap(buf.b) < room {
				buf.b = append(make([]byte, 0, room), buf.b...)
			}
		}
		n, err := r.Body.Read(buf.b[len(buf.b):room])
		buf.b = buf.b[:len(buf.b)+n]
		switch {
		case int64(len(buf.b)) > o.MaxBodyBytes:
			return bodyTooLargeError(o)
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return &answerError{answer{outcome: unavailable, reason: fmt.Sprintf("the body did not arrive within %v, or others needed its memory", o.BodyTimeout), hangUp: true}}
		case err != nil: // after a 503 the sender keeps the request, and sends it again
			return &answerError{answer{outcome: unavailable, reason: "the body ended early: " + err.Error(), hangUp: true}}
		}
	}
}

func bodyTooLargeError(o *Options) error {
	return &answerError{answer{outcome: tooLarge, reason: fmt.Sprintf("the body is larger than %d bytes", o.MaxBodyBytes), hangUp: true}}
}
