package client

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highlander-io/highlander/internal/wire"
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

// unknownPath matches the 400 with which the programs of VictoriaMetrics say what others say with 404. If only one pod
// behind a balancer responds so, it would pass as a verdict on series. Old versions begin with the client's address.
var unknownPath = regexp.MustCompile(`^(remoteAddr: "[^"]*"; requestURI: \S*; )?(unsupported path requested|missing -http\.pathPrefix)`)

// classify turns an HTTP answer into an outcome.
func classify(r Request, status int, h http.Header, body string, now time.Time) Answer {
	if status/100 == 2 && webPage.MatchString(body) {
		return Answer{Outcome: NotAllowed, Status: status, Text: describePage(body)}
	}
	isPage := isErrorPage(h, body)
	if isPage && isRefusal(status) {
		return Answer{Outcome: NotAllowed, Status: status, Text: describePage(body)}
	}
	body = findMessage(body)
	a := Answer{Status: status, Text: firstLine(body), RetryAfter: retryAfter(h, now)}
	a.NamesHost = h.Get("X-Server-Hostname") != ""
	if isPage {
		body = "" // a title decides nothing
	}
	if r.Protocol == wire.V2 {
		a.Written, a.Confirmed = readWritten(h)
	}
	switch status {
	case http.StatusTooManyRequests:
		a.Outcome = Limited
		if strings.Contains(body, "err-mimir-max-active-series") { // the series that Mimir knows are stored; a pause gains nothing
			a.Outcome, a.Reason, a.Partial = Refused, Other, true
			a.Written, a.Confirmed, a.RetryAfter = 0, false, 0
		}
	case http.StatusRequestTimeout, http.StatusGatewayTimeout:
		a.Outcome = TimedOut
	case http.StatusTooEarly:
		a.Outcome = Retry
	case http.StatusRequestEntityTooLarge:
		a.Outcome = TooLarge
	case http.StatusBadRequest, http.StatusConflict, http.StatusUnprocessableEntity:
		a.Outcome = NotAllowed
		if !unknownPath.MatchString(body) {
			a.classifyRefusal(r, body)
		}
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
			if grpcTooLarge.MatchString(beforeLabels(body)) {
				a.Outcome = TooLarge
			} else if slices.ContainsFunc(refusedWith500, func(words string) bool { return strings.HasPrefix(body, words) }) {
				a.classifyRefusal(r, body)
			}
		default:
			a.Outcome = NotAllowed
		}
	}
	return a
}

func isRefusal(status int) bool {
	return status == http.StatusBadRequest || status == http.StatusConflict || status == http.StatusUnprocessableEntity
}

// describePage returns the text for a web page that stands in for the answer of a storage.
func describePage(page string) string {
	title := findHeadline(page)
	if title != "" {
		title = ` with the title "` + title + `"`
	}
	return shortenText("the response is a web page" + title + ", which no storage sends; check the URL and the proxy")
}

// grpcTooLarge matches the errors of gRPC's limit on a message, which Cortex and Thanos pass on with a 5xx.
var grpcTooLarge = regexp.MustCompile(`message (after decompression )?larger than max`)

// classifyRefusal classifies a refusal by its text. The first fault that is not about time decides.
func (a *Answer) classifyRefusal(r Request, body string) {
	isPartial := storesGoodSamples(a.Status, body)
	if isPartial && (a.Written == 0 || a.Written >= r.Samples) { // wrong counts: Mimir counts all samples as written, and Cortex often none
		a.Written, a.Confirmed = 0, false
	}
	faults := strings.Split(strings.TrimSpace(body), "\n")
	if a.Status == http.StatusConflict { // Thanos has all faults in one line
		var refused uint64
		var isCounted bool
		faults, refused, isCounted = countThanosFaults(strings.Split(strings.Join(faults, "; "), "; "))
		if isCounted && len(body) < answerBytesMax {
			a.Written, a.Confirmed = r.Samples-min(refused, r.Samples), true
		}
	}
	if a.Confirmed && a.Written >= r.Samples && r.Samples > 0 {
		a.Outcome = Delivered
		return
	}
	a.Outcome, a.Reason = Refused, Other
	for i, fault := range faults {
		words := fault
		if a.Status != http.StatusConflict { // Thanos quotes no labels, and may put the address of a node in braces
			words = beforeLabels(fault)
		}
		outcome, reason := classifyFault(words)
		if i == 0 || !reason.AboutTime() {
			a.Outcome, a.Reason, a.Text = outcome, reason, shortenText(fault)
			a.IsFuture = strings.Contains(words, tooNew)
		}
		if !reason.AboutTime() {
			break
		}
	}
	if isPartial && a.Reason == Other { // a search finds the refused series, which is better than their number
		a.Written, a.Confirmed = 0, false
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

const tooNew = "too far in the future"

// histogramsOutOfOrder is the answer of Prometheus 3.0 to 3.3, whose window covers histograms only with a feature flag.
const histogramsOutOfOrder = "out-of-order native histogram ingestion is disabled"

// refusals are the texts with which receivers explain a refusal. The first match counts. Samples in the future are "out of bounds" as well,
// but must not count as old ones.
var refusals = []struct {
	words   string
	outcome Outcome
	reason  Reason
}{
	{"received an exemplar", Refused, Other}, // its time says nothing about that of the samples
	{tooNew, Refused, Other},
	{"too big", TooLarge, ""},
	{"message larger than max", TooLarge, ""},
	{"its message size", TooLarge, ""},
	{"out of order sample", Refused, OutOfOrder},
	{"err-mimir-sample-out-of-order", Refused, OutOfOrder},
	{"duplicate sample for timestamp", Refused, Duplicate},
	{"err-mimir-sample-duplicate-timestamp", Refused, Duplicate},
	{"out of bounds", Refused, TooOld},
	{"too old sample", Refused, TooOld},
	{histogramsOutOfOrder, Refused, TooOld},
	{"timestamp too old", Refused, TooOld},
	{"err-mimir-sample-timestamp-too-old", Refused, TooOld},
	{"timestamp is older than the out-of-order time window", Refused, TooOld},
	{"timestamp is too far in the past", Refused, TooOld},
	{"aggregator-sample-too-old", Refused, TooOld},
	{": conflict", Refused, OutOfOrder}, // old versions of Thanos name no other reason
}

// refusedWith500 are the beginnings of answers that Prometheus gives with status 500 although it will never take the samples. It stores
// nothing of such a request, so one sample would stop delivery for ever.
var refusedWith500 = []string{
	"native histograms are disabled", "histogram has an invalid schema", "histogram has an unknown schema",
	"too old sample", // Prometheus until 2.49; for histograms of remote write 2.0 until 3.10
	histogramsOutOfOrder,
}

// beforeLabels returns a text up to the first labels that it quotes. Labels can have any words in them.
func beforeLabels(text string) string {
	if quoted := strings.IndexAny(text, `{'"`); quoted >= 0 {
		return text[:quoted]
	}
	return text
}

// classifyFault classifies one fault of the text with which a destination explains a refusal.
func classifyFault(fault string) (Outcome, Reason) {
	for _, r := range refusals {
		if strings.Contains(fault, r.words) {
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

// thanosCount matches a fault of Thanos Receive that has a number: "add 3 samples: out of bounds".
var thanosCount = regexp.MustCompile(`\badd ([0-9]{1,9}) (samples|exemplars): [^:]+$`)

// thanosAbsent matches the error for an unreachable replica. The other replicas must have refused the samples, or the
// status would not be 409.
var thanosAbsent = regexp.MustCompile(`: target not available$|: rpc error: code = (Unavailable|DeadlineExceeded|Canceled) `)

// countThanosFaults parses the errors in a 409 from Thanos, and returns those that are not about exemplars. Thanos
// lists all errors, so one about exemplars cannot hide another.
//
// If every error has a count, and all errors about samples concern their timestamps, isCounted is true and refused is
// the number of refused samples. With replication each replica reports its own count, so refused may be too high. If a
// replica was unreachable, isCounted is false: identical errors are listed once, so refused could be too low.
func countThanosFaults(faults []string) (others []string, refused uint64, isCounted bool) {
	isCounted = true
	for _, fault := range faults {
		m := thanosCount.FindStringSubmatch(fault)
		if m != nil && m[2] == "exemplars" {
			continue
		}
		if m == nil && thanosAbsent.MatchString(fault) {
			isCounted = false
			continue
		}
		others = append(others, fault)
		if _, reason := classifyFault(fault); m == nil || !reason.AboutTime() {
			isCounted = false
			continue
		}
		n, _ := strconv.ParseUint(m[1], 10, 64) // the pattern allows only numbers that fit
		refused += n
	}
	return others, refused, isCounted
}
