package client

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highlander-io/highlander/fsm/wire"
)

// Outcome is the result of one attempt. It tells the caller how to go on.
type Outcome uint8

// The outcomes of an attempt, and what the caller does next.
const (
	Delivered     Outcome = iota // the destination has accepted the request
	Retry                        // the destination or the network fails: send the request again later
	Limited                      // the destination limits its senders: send again later, in smaller requests
	TimedOut                     // the destination takes too long: send again later, in smaller requests
	TooLarge                     // the destination takes no request of that size: divide it
	WrongProtocol                // the destination does not speak remote write 2.0: send 1.0
	Refused                      // something in the request is wrong; Answer.Reason says what
	NotAllowed                   // the destination accepts nothing until an operator changes something
	Cancelled                    // the caller's context has ended
)

var outcomeNames = [Cancelled + 1]string{
	"delivered", "retry", "limited", "timed_out", "too_large", "wrong_protocol", "refused", "not_allowed", "cancelled",
}

func (o Outcome) String() string { return outcomeNames[o] }

// Reason says why samples are refused. TooOld, OutOfOrder and Duplicate are about the time of samples: to send such samples again never
// helps.
type Reason string

// The reasons for which samples are refused.
const (
	TooOld     Reason = "too_old"
	OutOfOrder Reason = "out_of_order" // the series has a newer sample
	Duplicate  Reason = "duplicate"    // the series has another value at that time
	Other      Reason = "refused"
)

// AboutTime says whether samples are refused only for their time.
func (r Reason) AboutTime() bool { return r == TooOld || r == OutOfOrder || r == Duplicate }

// webPage matches a tag of an HTML page. A proxy may answer 200 with its page for logins or for maintenance. The tag need not come first:
// pages also begin with a comment, an XML declaration or a byte order mark.
var webPage = regexp.MustCompile(`(?i)<(!doctype\s+html|html|head|body|meta|script)[\s>]`)

// classify turns an HTTP answer into an outcome.
func classify(r Request, status int, h http.Header, body string, now time.Time) Answer {
	if status/100 == 2 && webPage.MatchString(body) {
		return Answer{Outcome: NotAllowed, Status: status, Text: "the answer is a web page, which no storage sends; check the URL and the proxy"}
	}
	if strings.HasPrefix(strings.TrimSpace(body), "<") {
		body = "" // an HTML page says no more than the status code
	}
	a := Answer{Status: status, Text: firstLine(body), RetryAfter: retryAfter(h, now)}
	a.IsVictoriaMetrics = h.Get("X-Server-Hostname") != ""
	if r.Protocol == wire.V2 {
		a.Written, a.Confirmed = readWritten(h)
	}
	switch status {
	case http.StatusTooManyRequests:
		a.Outcome = Limited
	case http.StatusRequestTimeout, http.StatusGatewayTimeout:
		a.Outcome = TimedOut
	case http.StatusTooEarly:
		a.Outcome = Retry
	case http.StatusRequestEntityTooLarge:
		a.Outcome = TooLarge
	case http.StatusBadRequest, http.StatusConflict, http.StatusUnprocessableEntity:
		a.classifyRefusal(r, body)
	case http.StatusUnsupportedMediaType:
		a.Outcome = NotAllowed
		if r.Protocol == wire.V2 {
			a.Outcome = WrongProtocol
		}
	default:
		switch status / 100 {
		case 2:
			a.Outcome = Delivered
			// A receiver of remote write 2.0 confirms samples with Written headers. One that speaks only 1.0 has read an empty message.
			if r.Protocol == wire.V2 && !a.Confirmed && r.Samples > 0 {
				a.Outcome = WrongProtocol
			}
		case 5:
			a.Outcome = Retry
			if slices.ContainsFunc(refusedWith500, func(words string) bool { return strings.HasPrefix(body, words) }) {
				a.classifyRefusal(r, body)
			}
		default:
			a.Outcome = NotAllowed
		}
	}
	return a
}

// classifyRefusal classifies a refusal by its text, which has a line for each fault. The first fault that is not about time decides.
func (a *Answer) classifyRefusal(r Request, body string) {
	a.Outcome = Delivered // this stays if the destination has refused only exemplars or metadata
	isPartial := storesGoodSamples(a.Status, body)
	if isPartial && (a.Written == 0 || a.Written >= r.Samples) { // wrong counts: Mimir counts all samples as written, and Cortex often none
		a.Written, a.Confirmed = 0, false
	}
	if a.Confirmed && a.Written >= r.Samples && r.Samples > 0 {
		return
	}
	for line := range strings.SplitSeq(strings.TrimSpace(body), "\n") {
		outcome, reason := classifyLine(a.Status, line)
		if outcome == Delivered {
			continue
		}
		if a.Outcome == Delivered || !reason.AboutTime() {
			a.Outcome, a.Reason, a.Text = outcome, reason, shortenText(line)
		}
		if !reason.AboutTime() {
			break
		}
	}
	if isPartial && a.Reason == Other { // a search finds the refused series, which is better than their number
		a.Written, a.Confirmed = 0, false
	}
	if a.Outcome == Delivered && a.Confirmed { // the destination has not stored all samples, and no line says why
		a.Outcome, a.Reason = Refused, Other
	}
	a.Partial = a.Outcome == Refused && (a.Written > 0 || isPartial)
}

// storesGoodSamples says whether the answer comes from a receiver that stores the good samples of a refused request: Mimir, Cortex, and
// Thanos, which alone answers 409.
func storesGoodSamples(status int, body string) bool {
	return status == http.StatusConflict || strings.Contains(body, "err-mimir-") ||
		slices.ContainsFunc(cortexRefusals, func(words string) bool { return strings.HasPrefix(body, words) })
}

// cortexRefusals are the texts with which a refusal of Cortex begins. The first three come from its ingesters, the others from its
// distributors.
var cortexRefusals = []string{
	"maxFailure (quorum) on ", "not enough remaining instances to try", "user=",
	"timestamp too ", "series has too many labels", "label name too long for metric", "label value too long for metric",
	"labels size bytes exceeded", "sample invalid ", "sample missing metric name", "duplicate label name",
}

// refusals are the texts with which receivers explain a refusal. The first match counts. Samples in the future are "out of bounds" as well,
// but must not count as old ones.
var refusals = []struct {
	words   string
	outcome Outcome
	reason  Reason
}{
	{"received an exemplar", Delivered, ""},
	{"too far in the future", Refused, Other},
	{"out of order labels", Refused, Other}, // Thanos names all faults in one line, so this text comes before those about time
	{"label set contains", Refused, Other},
	{"too big", TooLarge, ""},
	{"message larger than max", TooLarge, ""},
	{"its message size", TooLarge, ""},
	{"out of order sample", Refused, OutOfOrder},
	{"err-mimir-sample-out-of-order", Refused, OutOfOrder},
	{"duplicate sample for timestamp", Refused, Duplicate},
	{"err-mimir-sample-duplicate-timestamp", Refused, Duplicate},
	{"out of bounds", Refused, TooOld},
	{"too old sample", Refused, TooOld},
	{"timestamp too old", Refused, TooOld},
	{"err-mimir-sample-timestamp-too-old", Refused, TooOld},
	{"timestamp is older than the out-of-order time window", Refused, TooOld},
	{"timestamp is too far in the past", Refused, TooOld},
	{"aggregator-sample-too-old", Refused, TooOld},
	{": conflict", Refused, OutOfOrder}, // old versions of Thanos name no other reason
	{"out of order exemplar", Delivered, ""},
	{"exemplars not ingested", Delivered, ""},
	{"the exemplar has been rejected", Delivered, ""},
	{"received a metric metadata", Delivered, ""},
	{"metadata limit of", Delivered, ""},
	{"label values were", Delivered, ""}, // Mimir has shortened them, and stored the samples
}

// refusedWith500 are the beginnings of answers that Prometheus gives with status 500 although it will never take the samples. It stores
// nothing of such a request, so one sample would stop delivery for ever.
var refusedWith500 = []string{
	"native histograms are disabled", "histogram has an invalid schema", "histogram has an unknown schema",
	"too old sample", // Prometheus until 2.49; for histograms of remote write 2.0 until 3.10
}

// classifyLine classifies one line of the text with which a destination explains a refusal.
func classifyLine(status int, line string) (Outcome, Reason) {
	if quoted := strings.IndexAny(line, `{'"`); quoted >= 0 && status != http.StatusConflict {
		line = line[:quoted] // labels can have any text, so the line ends before them
	}
	for _, r := range refusals {
		if strings.Contains(line, r.words) {
			return r.outcome, r.reason
		}
	}
	return Refused, Other
}

const (
	headerSamplesWritten    = "X-Prometheus-Remote-Write-Samples-Written"
	headerHistogramsWritten = "X-Prometheus-Remote-Write-Histograms-Written"
	headerExemplarsWritten  = "X-Prometheus-Remote-Write-Exemplars-Written"
)

// readWritten reads the Written headers of remote write 2.0. One of the three headers is enough to confirm a request. A missing header
// counts as zero.
func readWritten(h http.Header) (samples uint64, confirmed bool) {
	for _, name := range [...]string{headerSamplesWritten, headerHistogramsWritten, headerExemplarsWritten} {
		n, err := strconv.ParseUint(strings.TrimSpace(h.Get(name)), 10, 32)
		if err != nil {
			continue
		}
		confirmed = true
		if name != headerExemplarsWritten {
			samples += n
		}
	}
	return samples, confirmed
}

// retryAfterMax bounds what a Retry-After can ask for: a mistyped date must not stop delivery for a year.
const retryAfterMax = time.Hour

// retryAfter reads a Retry-After header (RFC 9110, section 10.2.3): seconds or a date. It returns zero if the header is missing or
// unreadable.
func retryAfter(h http.Header, now time.Time) time.Duration {
	v := strings.TrimSpace(h.Get("Retry-After"))
	if v == "" {
		return 0
	}
	if s, err := strconv.ParseUint(v, 10, 32); err == nil {
		return min(time.Duration(s)*time.Second, retryAfterMax)
	}
	t, err := http.ParseTime(v)
	if err != nil {
		return 0
	}
	return min(max(t.Sub(now), 0), retryAfterMax)
}
