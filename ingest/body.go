package ingest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/route"
)

// readBody reads the body of a request, within limits of size, memory and time.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request, rq *request) error {
	// SetReadDeadline fails for the ResponseWriters of tests, which have no connection.
	conn := http.NewResponseController(w)
	bounded := conn.SetReadDeadline(time.Now().Add(rq.options.BodyTimeout)) == nil
	buf, endArrival := h.budget.NewBuffer(), h.budget.AddArrivingBody(conn)
	err := readInto(buf, r, rq.options)
	endArrival()
	if err != nil { // keep the read deadline: net/http reads the rest of the body before it releases the connection
		buf.Release()
		return err
	}
	if bounded { // remove the read deadline: when it passes, net/http cancels the request
		_ = conn.SetReadDeadline(time.Time{})
	}
	rq.received, rq.Body = buf, buf.Bytes
	return nil
}

const (
	// firstRead is the memory for a body before any of it has arrived. It does not depend on the declared length. Otherwise a few clients
	// could use up the budget if they declare large bodies and send nothing.
	firstRead = 4 << 10
	// readGrowth is the factor by which the buffer for a body grows when it is full.
	readGrowth = 8
)

// readInto reads the body of a request into a buffer. The buffer grows while the body arrives.
func readInto(buf *decode.Buffer, r *http.Request, o *Options) error {
	whole := r.ContentLength
	if whole < 0 {
		whole = o.MaxBodyBytes + 1 // room for one byte above the limit, to notice a body that is too large
	}
	for room := 0; ; {
		if len(buf.Bytes) == room {
			if int64(room) == r.ContentLength {
				return nil
			}
			size := min(max(firstRead, readGrowth*int64(room)), whole)
			if !buf.Reserve(size) {
				return decode.ErrOverloaded
			}
			if room = int(size); cap(buf.Bytes) < room {
				buf.Bytes = append(make([]byte, 0, room), buf.Bytes...)
			}
		}
		n, err := r.Body.Read(buf.Bytes[len(buf.Bytes):room])
		buf.Bytes = buf.Bytes[:len(buf.Bytes)+n]
		switch {
		case int64(len(buf.Bytes)) > o.MaxBodyBytes:
			return bodyTooLargeError(o)
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return route.Answer{Outcome: route.Unavailable, Reason: fmt.Sprintf("the body did not arrive within %v, or other requests needed its memory", o.BodyTimeout), HangUp: true}.AsError()
		case err != nil: // after a 503 the sender keeps the request, and sends it again
			return route.Answer{Outcome: route.Unavailable, Reason: "the body ended early: " + err.Error(), HangUp: true}.AsError()
		}
	}
}

func bodyTooLargeError(o *Options) error {
	return route.Answer{Outcome: route.TooLarge, Reason: fmt.Sprintf("the body is larger than %d bytes", o.MaxBodyBytes), HangUp: true}.AsError()
}
