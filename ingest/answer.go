package ingest

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/highlander-io/highlander/fsm/wire"
)

// outcome is the result of a write request. The constants are in ascending order: if a body was divided, its part with the largest outcome
// decides the answer.
type outcome uint8

const (
	buffered    outcome = iota // a standby's request is in the standby buffer
	accepted                   // the samples are in the log, from this request or from an earlier copy of the request
	rejected                   // the sender must correct something; if only some series are bad, the others were accepted
	forbidden                  // the client may not write to this tenant or group
	badMethod                  // the HTTP method is not POST
	tooLarge                   // the body exceeds a size limit
	unsupported                // highlander cannot read this Content-Type or Content-Encoding
	unavailable                // highlander cannot accept the request now; the sender must send it again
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
	buffered:    {status: http.StatusAccepted, written: true},
	accepted:    {status: http.StatusNoContent, written: true},
	rejected:    {status: http.StatusBadRequest, written: true},
	forbidden:   {status: http.StatusForbidden, written: true},
	badMethod:   {status: http.StatusMethodNotAllowed, allow: http.MethodPost},
	tooLarge:    {status: http.StatusRequestEntityTooLarge, written: true},
	unsupported: {status: http.StatusUnsupportedMediaType},
	unavailable: {status: http.StatusServiceUnavailable, retryAfter: "1"},
}

// answer is highlander's answer to a write request.
type answer struct {
	outcome outcome
	reason  string // reason for the outcome, for a person; only if the status is 400 or above
	written writtenCounts
	hangUp  bool // close the connection after the answer, because the body was not read, or another node may do better
}

// answerError is an error that contains the answer to the request. Every other error is answered 503.
type answerError struct{ answer }

func (r *answerError) Error() string { return r.reason }

func newAnswerError(o outcome, reason string) error {
	return &answerError{answer{outcome: o, reason: reason}}
}

func answerForError(err error) answer {
	if r := (*answerError)(nil); errors.As(err, &r) {
		return r.answer
	}
	return answer{outcome: unavailable, reason: err.Error()}
}

// writtenCounts are the numbers of samples, histograms and exemplars that the answer to a remote write 2.0 request reports as written.
type writtenCounts [len(writtenHeaders)]uint64

// writtenHeaders are the response headers for writtenCounts. Remote write 2.0 specifies them under "Required Written Response Headers".
var writtenHeaders = [...]string{
	"X-Prometheus-Remote-Write-Samples-Written",
	"X-Prometheus-Remote-Write-Histograms-Written",
	"X-Prometheus-Remote-Write-Exemplars-Written",
}

func newWrittenCounts(c wire.Counts) writtenCounts {
	return writtenCounts{uint64(c.Floats), uint64(c.Histograms), uint64(c.Exemplars)}
}

// combineAnswers makes one answer for a body that was divided into several requests.
func combineAnswers(answers []answer) (all answer) {
	for _, a := range answers {
		if a.outcome > all.outcome {
			all.outcome, all.reason = a.outcome, a.reason
		}
		for i, n := range a.written {
			all.written[i] += n
		}
	}
	return all
}

func (a *answer) write(w http.ResponseWriter, protocol wire.Protocol) {
	row, header := &table[a.outcome], w.Header()
	if row.written && protocol == wire.V2 {
		for i, n := range a.written {
			header[writtenHeaders[i]] = []string{strconv.FormatUint(n, 10)}
		}
	}
	if row.retryAfter != "" {
		header.Set("Retry-After", row.retryAfter)
	}
	if row.allow != "" {
		header.Set("Allow", row.allow)
	}
	if a.hangUp {
		header.Set("Connection", "close")
	}
	if a.reason == "" {
		w.WriteHeader(row.status)
		return
	}
	http.Error(w, a.reason, row.status)
}
