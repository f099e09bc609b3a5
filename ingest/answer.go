package ingest

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/highlander-io/highlander/ingest/route"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
)

type tableRow struct {
	status     int
	written    bool
	retryAfter string
	allow      string
}

// table maps each outcome to an HTTP status. No other place does that. The status 429 is missing because Prometheus, by default, drops a
// request that is answered 429. The field written says whether the answer to a remote write 2.0 request contains counts. A 503 contains
// none: senders add up the counts of all attempts, and the next attempt counts everything.
var table = [...]tableRow{
	route.Buffered:    {status: http.StatusAccepted, written: true},
	route.Accepted:    {status: http.StatusNoContent, written: true},
	route.Rejected:    {status: http.StatusBadRequest, written: true},
	route.Forbidden:   {status: http.StatusForbidden, written: true},
	route.BadMethod:   {status: http.StatusMethodNotAllowed, allow: http.MethodPost},
	route.TooLarge:    {status: http.StatusRequestEntityTooLarge, written: true},
	route.Unsupported: {status: http.StatusUnsupportedMediaType},
	route.NeedsLabels: {status: http.StatusPreconditionFailed},
	route.Unavailable: {status: http.StatusServiceUnavailable, retryAfter: "1"},
}

// writtenHeaders are the response headers for route.WrittenCounts. Remote write 2.0 specifies them under "Required Written Response Headers".
var writtenHeaders = [len(route.WrittenCounts{})]string{
	"X-Prometheus-Remote-Write-Samples-Written",
	"X-Prometheus-Remote-Write-Histograms-Written",
	"X-Prometheus-Remote-Write-Exemplars-Written",
}

// setAcceptHeader tells the sender of an unsupported request what to send instead. RFC 9110 allows Accept-Encoding in a
// 415 response only if the encoding is the cause.
func setAcceptHeader(response, request http.Header) {
	if !isSupportedEncoding(request) {
		response.Set("Accept-Encoding", "snappy")
		return
	}
	types := []string{mediaType, mediaType + ";proto=" + protoV1, mediaTypeV2}
	for _, mode := range writeModes {
		types = append(types, mediaTypeV2+";mode="+mode)
	}
	response.Set("Accept", strings.Join(types, ", "))
}

func writeAnswer(w http.ResponseWriter, a route.Answer, protocol wire.Protocol) {
	row, header := &table[a.Outcome], w.Header()
	if row.written && protocol == wire.V2 {
		for i, n := range a.Written {
			header[writtenHeaders[i]] = []string{strconv.FormatUint(n, 10)}
		}
	}
	if row.retryAfter != "" {
		header.Set("Retry-After", row.retryAfter)
	}
	if row.allow != "" {
		header.Set("Allow", row.allow)
	}
	if a.Backlog != "" {
		header.Set(sitelink.HeaderBacklog, a.Backlog)
	}
	if a.HangUp {
		header.Set("Connection", "close")
	}
	if a.Reason == "" {
		w.WriteHeader(row.status)
		return
	}
	http.Error(w, a.Reason, row.status)
}
