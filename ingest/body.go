package ingest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/route"
	"github.com/highlander-io/highlander/internal/compact"
	"github.com/highlander-io/highlander/internal/wire"
)

// readBody reads the body of a request, within limits of size, memory and time.
func (h *Handler) readBody(w http.ResponseWriter, r *http.Request, rq *request) error {
	// SetReadDeadline fails for the ResponseWriters of tests, which have no connection.
	conn := http.NewResponseController(w)
	bounded := conn.SetReadDeadline(time.Now().Add(rq.options.BodyTimeout)) == nil
	buf, arrival := h.budget.NewBuffer(), h.budget.AddArrivingBody(conn)
	buf.MayMap = !rq.isToBeForwarded // see forwardedBody.abandon
	err := readInto(buf, r, rq.options, arrival)
	arrival.End()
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
func readInto(buf *decode.Buffer, r *http.Request, o *Options, arrival *decode.ArrivingBody) error {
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
			room = int(size)
			buf.Grow(room)
		}
		n, err := r.Body.Read(buf.Bytes[len(buf.Bytes):room])
		buf.Bytes = buf.Bytes[:len(buf.Bytes)+n]
		switch {
		case int64(len(buf.Bytes)) > o.MaxBodyBytes:
			return bodyTooLargeError(o)
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return route.Answer{Outcome: route.Unavailable, Reason: fmt.Sprintf("the rest of the body did not arrive within %v, or other requests needed its memory", o.BodyTimeout), HangUp: true}.AsError()
		case err != nil: // after a 503 the sender keeps the request, and sends it again
			return route.Answer{Outcome: route.Unavailable, Reason: "the body ended early: " + err.Error(), HangUp: true}.AsError()
		}
		arrival.Renew(o.BodyTimeout)
	}
}

func bodyTooLargeError(o *Options) error {
	return route.Answer{Outcome: route.TooLarge, Reason: fmt.Sprintf("the body is larger than %d bytes", o.MaxBodyBytes), HangUp: true}.AsError()
}

// isCompact reports whether a request's body is in the compact encoding, which other highlanders send.
func isCompact(header http.Header) bool {
	codings := header["Content-Encoding"]
	return len(codings) == 1 && codings[0] == compact.ContentEncoding
}

// dictionaryBytesMax returns the memory for the dictionaries of all senders of the compact encoding.
func (o *Options) dictionaryBytesMax() int64 { return 8 * o.MaxBodyBytes }

// restoreCompact replaces a compact body with the Snappy block of the same message, which it writes to block. A retry
// thus has the same request id, whichever labels it defines. On success, it sets rq.compactResult.
func (h *Handler) restoreCompact(l *leadership, rq *request, block *decode.Buffer) error {
	if err := rq.CheckAccess(rq.From.Group); err != nil { // a client that may not write gets no dictionary
		if from, ok := rq.SourceFor(wire.Identity{}); ok {
			h.observeForbidden(l, from)
		}
		return err
	}
	body, err := compact.Parse(rq.Body)
	if err != nil {
		return route.Refuse(route.Rejected, err.Error())
	}
	scratch := h.budget.NewBuffer()
	defer scratch.Release()
	if err = rq.reserveToRestore(body, scratch); err != nil {
		return err
	}
	owner := compact.Owner{Client: encodeClient(rq.Client, ""), Tenant: rq.From.Group.Tenant}
	message, isFull, err := l.dictionaries.Decode(scratch.Bytes, body, owner)
	switch {
	case errors.Is(err, compact.ErrUnknownSeries):
		return route.Refuse(route.NeedsLabels, err.Error())
	case err != nil:
		return route.Refuse(route.Rejected, err.Error())
	case isFull:
		rq.compactResult = compact.DecodedFull
	default:
		rq.compactResult = compact.Decoded
	}
	compressed := wire.Compress(message[len(message):], message)
	if int64(len(compressed)) > rq.options.MaxBodyBytes {
		return bodyTooLargeError(rq.options)
	}
	if !block.Reserve(int64(len(compressed))) {
		return decode.ErrOverloaded
	}
	block.Bytes = append(block.Bytes, compressed...)
	rq.Body = block.Bytes
	return nil
}

// reserveToRestore checks the sizes that a body declares, and gives scratch room for the message and its Snappy block.
func (rq *request) reserveToRestore(body *compact.Body, scratch *decode.Buffer) error {
	o, size := rq.options, int64(body.MessageBytes())
	if size > o.MaxDecodedBytes {
		return route.Refuse(route.TooLarge, fmt.Sprintf("the body is larger than %d bytes when decoded", o.MaxDecodedBytes))
	}
	room := size + int64(s2.MaxEncodedLen(int(size)))
	need := room + body.WorkingBytes()
	if need+2*o.MaxBodyBytes > o.MaxInflightBytes { // the received body and the final block need memory too
		return route.Refuse(route.TooLarge, fmt.Sprintf("decoding takes %d bytes of memory; send smaller requests", need))
	}
	if !scratch.Reserve(need) {
		return decode.ErrOverloaded
	}
	scratch.Bytes = slices.Grow(scratch.Bytes, int(room))
	return nil
}

// dictionaryBytes returns the memory that the dictionaries take on this node.
func (h *Handler) dictionaryBytes() float64 {
	if l := h.leadership.Load(); l != nil {
		return float64(l.dictionaries.Bytes())
	}
	return 0
}
