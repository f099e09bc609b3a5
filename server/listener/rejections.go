package listener

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highlander-io/highlander/internal/compact"
)

const (
	// rejectionMemory is the time without a rejected request after which a Rejection is over. Sources may send only every two minutes.
	rejectionMemory = 5 * time.Minute
	// reasonBytesMax bounds the part of an answer that is kept.
	reasonBytesMax = 300
)

// Rejection is a run of write requests that got the same status from 400 to 499. Prometheus does not send such requests again.
type Rejection struct {
	Status      int
	Requests    int
	Since, Last time.Time
	Client      string // address of the last request, without the port
	Reason      string // text of the last answer
	// User and Group are what the last request claimed. User is empty unless the web configuration file has that user.
	User, Group string
	// IsRetried is set for a run whose senders keep the rejected samples, and send them again.
	IsRetried bool
	// HasKnownSource is set if a rejected request has named a source of the cluster.
	HasKnownSource bool
}

// Rejections remembers the write requests that a port has rejected. It sees all answers, also those to a wrong password or a wrong path.
type Rejections struct {
	Now func() time.Time

	// Port.Serve sets these.
	isUser        func(name string) bool
	observeDenied func(http.ResponseWriter, *http.Request) bool

	mu       sync.Mutex
	byStatus map[runKey]Rejection
}

// runKey separates the senders that retry from those that lose samples, so that neither hides the other.
type runKey struct {
	status    int
	isRetried bool
}

// List returns the rejections that are not over.
func (r *Rejections) List() []Rejection {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(r.byStatus)), r.isOver)
}

func (r *Rejections) isOver(run Rejection) bool { return r.Now().Sub(run.Last) >= rejectionMemory }

// watchAnswers notes the write requests that next rejects. Browsers and port scanners do not count, because they encode no body.
// Nor does zstd: vmagent tries it first, and then sends the same samples with Snappy.
func (r *Rejections) watchAnswers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if request.Method != http.MethodPost {
			next.ServeHTTP(w, request)
			return
		}
		answer := &answerRecorder{ResponseWriter: w, request: request, observeDenied: r.observeDenied}
		next.ServeHTTP(answer, request)
		coding := request.Header.Get("Content-Encoding")
		if coding != "" && coding != "zstd" && answer.isRejection() && !answer.isAboutCompact(request) {
			r.noteAnswer(answer, request)
		}
	})
}

func (r *Rejections) noteAnswer(answer *answerRecorder, request *http.Request) {
	key := runKey{answer.status, isRetried(request, answer.status)}
	user, group := r.claimsOf(request)
	r.mu.Lock()
	defer r.mu.Unlock()
	run := r.byStatus[key]
	if r.isOver(run) {
		run = Rejection{Status: answer.status, Since: r.Now(), IsRetried: key.isRetried}
	}
	run.Requests++
	run.Last, run.Reason = r.Now(), strings.TrimSpace(strings.ToValidUTF8(string(answer.reason), ""))
	run.Client = hostOf(request.RemoteAddr)
	run.User = user
	run.Group = group
	run.HasKnownSource = run.HasKnownSource || answer.isOfKnownSource
	if r.byStatus == nil {
		r.byStatus = map[runKey]Rejection{}
	}
	r.byStatus[key] = run
}

// answerRecorder keeps the status of an answer, and the beginning of its text if it is a rejection.
type answerRecorder struct {
	http.ResponseWriter
	status int
	reason []byte

	request         *http.Request
	observeDenied   func(http.ResponseWriter, *http.Request) bool // may be nil
	isOfKnownSource bool
}

func (a *answerRecorder) isRejection() bool { return a.status >= 400 && a.status < 500 }

// isAboutCompact reports whether only the compact encoding was rejected. The sender then sends the same samples again,
// with their labels or with Snappy.
func (a *answerRecorder) isAboutCompact(request *http.Request) bool {
	switch a.status {
	case http.StatusBadRequest, http.StatusPreconditionFailed, http.StatusUnsupportedMediaType:
		return request.Header.Get("Content-Encoding") == compact.ContentEncoding && a.Header().Get(compact.Header) == ""
	}
	return false
}

// losesAllSamples reports whether the sender neither has any sample accepted, nor sends them again in another encoding.
// A 400 may be for a single series, which only ingest knows.
func (a *answerRecorder) losesAllSamples() bool {
	isAboutZstd := a.status == http.StatusUnsupportedMediaType && a.request.Header.Get("Content-Encoding") == "zstd"
	isOfEncoding := isAboutZstd || a.status == http.StatusPreconditionFailed || a.isAboutCompact(a.request)
	return a.isRejection() && a.status != http.StatusBadRequest && !isOfEncoding
}

func (a *answerRecorder) WriteHeader(status int) {
	a.status = status
	if a.observeDenied != nil && a.losesAllSamples() { // the body cannot be read after the response has begun
		a.isOfKnownSource = a.observeDenied(a.ResponseWriter, a.request)
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *answerRecorder) Write(text []byte) (int, error) {
	if a.isRejection() {
		a.reason = append(a.reason, text[:min(len(text), reasonBytesMax-len(a.reason))]...)
	}
	return a.ResponseWriter.Write(text)
}

// Unwrap lets http.ResponseController set the deadlines of the connection.
func (a *answerRecorder) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// isRetried reports whether the sender of a request keeps its samples after a 4xx status, and sends them again.
func isRetried(r *http.Request, status int) bool {
	switch product, _, _ := strings.Cut(r.UserAgent(), "/"); product {
	case "highlander", "highlander-doctor":
		return status != http.StatusBadRequest
	case "vmagent":
		return status != http.StatusBadRequest && status != http.StatusUnsupportedMediaType
	}
	return false
}

// claimsOf returns the user and the group that a rejected request names. An unknown user is omitted, because it may be
// a password in the wrong field.
func (r *Rejections) claimsOf(request *http.Request) (user, group string) {
	if name, _, isGiven := request.BasicAuth(); isGiven && r.isUser != nil && r.isUser(name) {
		user = name
	}
	const groupBytesMax = 256
	group = cmp.Or(request.URL.Query().Get("highlander_group"), request.Header.Get("X-Highlander-Group"))
	return user, strings.ToValidUTF8(group[:min(len(group), groupBytesMax)], "")
}

func (p *Port) isUser(name string) bool {
	files := p.files.Load()
	if files == nil {
		return false
	}
	file, _ := files.readFile() // after an error, this is the last valid file
	_, exists := file.Users[name]
	return exists
}
