package route

import (
	"errors"
	"fmt"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/wire"
)

// Options are the operator's settings for routing. They are immutable; a reload creates new Options.
type Options struct {
	DefaultGroup string
	// These decide what happens to series that name no source: they are rejected, or accepted regardless of which
	// source is current. If neither is set, the client's host is their source.
	RejectsUnidentified, PassesUnidentified bool
	Permissions                             []Permission // if empty, every client may write to every group
}

// Request is a write request on the leader. A body that mixes sources becomes several requests.
type Request struct {
	decode.Request // its Source is set from From
	Envelope
	From tracker.Request // the source that URL, headers or labels name

	seen         *tracker.Source // the tracker's observations of the source
	isCut        bool            // Merger.Write may have taken samples out of its scan
	isPart       bool            // it is one of the requests into which a body was divided
	countedBytes int             // its size in the rate of its source
}

// Envelope has the properties of a request other than its source and its body.
type Envelope struct {
	Routing         *Options
	Client          Client
	Host            string   // the client's address without the port
	Path            string   // which remote_write entry of its server has sent it; see fsm.JoinPath
	TenantHeaders   []string // the headers that name its tenant
	Ignored         []Ignored
	RetriesRejected bool // the sender retries indefinitely after a 400
}

// sourceOf returns the group and source of a request, as the key that the standby buffer and the counters use.
func sourceOf(from tracker.Request) standby.Source {
	return standby.Source{Group: from.Group, Name: from.Source}
}

// Outcome is the result of a write request. The constants are in ascending order: if a body was divided, its part with the largest outcome
// decides the answer.
type Outcome uint8

// The outcomes.
const (
	Buffered    Outcome = iota // the request is in the standby buffer
	Accepted                   // the samples are in the log, from this request or from an earlier copy of the request
	Rejected                   // the sender must correct something; if only some series are bad, the others were accepted
	Forbidden                  // the client may not write to this tenant or group
	BadMethod                  // the HTTP method is not POST
	TooLarge                   // the body exceeds a size limit
	Unsupported                // highlander cannot read this Content-Type or Content-Encoding
	NeedsLabels                // a compact body refers to series that the leader does not know
	Unavailable                // highlander cannot accept the request now; the sender must send it again
)

// Answer is highlander's answer to a write request.
type Answer struct {
	Outcome Outcome
	Reason  string // reason for the outcome, for a person; only if the status is 400 or above
	Backlog string // the periods of the sender's undelivered samples as JSON, if it has asked for them
	Written WrittenCounts
	HangUp  bool // close the connection after the answer, because the body was not read, or another node may do better
	// IsLeaderChanging says that the outcome is Unavailable because the node does not lead, or is stopping.
	IsLeaderChanging bool
}

// WrittenCounts are the numbers of samples, histograms and exemplars that the answer to a remote write 2.0 request reports as written.
type WrittenCounts [3]uint64

// newWrittenCounts returns the values for remote write 2.0's response headers: samples, histograms and exemplars
// written.
func newWrittenCounts(c wire.Counts) WrittenCounts {
	return WrittenCounts{uint64(c.Floats), uint64(c.Histograms), uint64(c.Exemplars)}
}

// outcomeOfBadSeries returns the outcome of a request in which some series were rejected and the others stored. A
// remote write 1.0 sender that would retry a 400 indefinitely gets Accepted. The exception is series that name no
// source: then the sender should keep its samples until the configuration is fixed.
func (rq *Request) outcomeOfBadSeries(rejected decode.Rejections, series int) (o Outcome, reason string) {
	isUnidentified := slices.ContainsFunc(rejected, func(r decode.Rejection) bool { return r.Reason == reasonUnidentified })
	if rq.RetriesRejected && rq.Protocol == wire.V1 && !isUnidentified {
		return Accepted, ""
	}
	return Rejected, rejected.Text(series)
}

type answerError struct{ Answer }

func (e *answerError) Error() string { return e.Reason }

// AsError returns an error for which AnswerFor returns this answer.
func (a Answer) AsError() error { return &answerError{a} }

// Refuse returns the error for an answer with a reason.
func Refuse(o Outcome, reason string) error { return Answer{Outcome: o, Reason: reason}.AsError() }

// AnswerFor returns the answer to a request that has failed. Unless the error says otherwise, the sender must try again.
func AnswerFor(err error) Answer {
	if e, is := errors.AsType[*answerError](err); is {
		return e.Answer
	}
	switch e, is := errors.AsType[*decode.BodyError](err); {
	case !is:
		isLeaderChanging := errors.Is(err, commit.ErrNoLeader) || cluster.MayPassAtNextLeader(err)
		return Answer{Outcome: Unavailable, Reason: err.Error(), IsLeaderChanging: isLeaderChanging}
	case e.IsTooLarge:
		return Answer{Outcome: TooLarge, Reason: e.Reason}
	default:
		return Answer{Outcome: Rejected, Reason: e.Reason}
	}
}

// combineAnswers makes one answer for a body that was divided into several requests. It has the worst outcome with its
// reason, and the sums of the written counts.
func combineAnswers(answers []Answer) (all Answer) {
	for _, a := range answers {
		if a.Outcome > all.Outcome {
			all.Outcome, all.Reason = a.Outcome, a.Reason
		}
		all.IsLeaderChanging = all.IsLeaderChanging || a.IsLeaderChanging
		for i, n := range a.Written {
			all.Written[i] += n
		}
	}
	return all
}

const nameBytesMax = 256 // longest name of a tenant, group or source

var (
	errNameUTF8    = errors.New("not valid UTF-8")
	errNameControl = errors.New("holds a control character or an invisible one")
)

// CheckName returns an error if a text cannot be the name of a tenant, group or source. Names become metric labels, log fields, table cells
// and, for tenants, headers.
func CheckName(s string) error {
	if len(s) > nameBytesMax {
		return fmt.Errorf("longer than %d bytes", nameBytesMax)
	}
	if !utf8.ValidString(s) {
		return errNameUTF8
	}
	for _, c := range s {
		if unicode.IsControl(c) || unicode.In(c, unicode.Cf, unicode.Zl, unicode.Zp) { // invisible characters are not allowed: two names must not look alike
			return errNameControl
		}
	}
	return nil
}
