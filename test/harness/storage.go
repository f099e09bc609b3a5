package harness

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
)

// Reply is the answer of the fake storage to a request that it does not simply take.
type Reply struct {
	Status int
	Body   string
	Commit bool // store the samples, whatever the answer is
	Drop   bool // close the connection without an answer
}

// Received is one request that the fake storage has received.
type Received struct {
	Protocol int    // 1 or 2
	Tenant   string // the header X-Scope-OrgID
	Samples  []history.Sample
	// Histograms is the number of native histograms. Samples has their classic series.
	Histograms int
	Encoding   string // the header Content-Encoding
}

// Storage is the fake long-term storage: a remote-write receiver in the test's process. It records the samples that it takes, and has
// faults when a test asks for them. Its address stays the same while it is down.
type Storage struct {
	Name string
	Log  *history.Log
	// Timeout is the remote_timeout of the destination: after this time highlander gives a request up, and sends the same samples again.
	Timeout string
	// ConfirmsAnyAge makes it accept a test sample that is a year old. Set it before the first write.
	ConfirmsAnyAge bool

	t       testing.TB
	address string
	listen  func(network, address string) (net.Listener, error)

	mu         sync.Mutex
	server     *http.Server
	dialect    Dialect
	refuse     func(*Received) *Reply
	hang       chan struct{} // closed by Release; nil while the storage does not hang
	requests   []Received
	taken      int
	answerLost bool // highlander may have missed the answer to a request that was taken
	problems   []string
}

// NewStorage starts a fake storage that records its samples in log.
func NewStorage(t testing.TB, name string, log *history.Log) *Storage {
	return NewStorageAt(t, name, log, Address(FreePort()), net.Listen)
}

// NewStorageAt is NewStorage for a storage at a given address. The function listen opens the port, for instance in a network namespace.
func NewStorageAt(t testing.TB, name string, log *history.Log, address string, listen func(network, address string) (net.Listener, error)) *Storage {
	l := &Storage{Name: name, Log: log, Timeout: "10m", t: t, address: address, listen: listen}
	l.Up()
	t.Cleanup(func() {
		l.Release()
		l.Down()
	})
	return l
}

// URL returns the URL to which highlander writes.
func (l *Storage) URL() string { return "http://" + l.address + "/api/v1/write" }

// Destination returns the configuration of a destination that writes to this storage.
func (l *Storage) Destination() Map {
	to := DestinationAt(l.Name, l.URL())
	to["remote_timeout"] = l.Timeout
	return to
}

// Up opens the storage's port.
func (l *Storage) Up() {
	var listener net.Listener
	expect.Eventually(l.t, "the port of storage "+l.Name, func() (err error) {
		listener, err = l.listen("tcp", l.address)
		return err
	})
	server := &http.Server{Handler: l, ReadHeaderTimeout: expect.Patience}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.server = server
	go func() { _ = server.Serve(listener) }()
}

// Down closes the storage's port and all connections. Requests that are under way get no answer.
func (l *Storage) Down() {
	l.mu.Lock()
	server := l.server
	l.server, l.answerLost = nil, true
	l.mu.Unlock()
	if server != nil {
		_ = server.Close()
	}
}

// Refuse lets a function decide about every request: the storage takes a request for which decide returns nil. Refuse(nil) takes all
// requests again.
func (l *Storage) Refuse(decide func(*Received) *Reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refuse = decide
}

// Always returns a function for Storage.Refuse that gives every request the same reply.
func Always(reply Reply) func(*Received) *Reply {
	return func(*Received) *Reply { return &reply }
}

// IfSeries returns a function for Storage.Refuse. It gives the reply to requests that have a series with this text in its labels, and takes
// all others.
func IfSeries(text string, reply Reply) func(*Received) *Reply {
	return func(got *Received) *Reply {
		if slices.ContainsFunc(got.Samples, func(s history.Sample) bool { return strings.Contains(s.Series, text) }) {
			return &reply
		}
		return nil
	}
}

// Hang leaves requests without an answer until Release is called, or the sender gives up.
func (l *Storage) Hang() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hang == nil {
		l.hang = make(chan struct{})
	}
}

// Release ends Hang.
func (l *Storage) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hang != nil {
		close(l.hang)
		l.hang = nil
	}
}

// Requests returns all requests that the storage has received, also those without an answer.
func (l *Storage) Requests() []Received {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.requests)
}

// WaitTaken waits until the storage has taken n samples. A sample that came twice counts twice.
func (l *Storage) WaitTaken(n int) {
	expect.Eventually(l.t, fmt.Sprintf("%d samples at %s", n, l.Name), func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return expect.ErrorUnless(l.taken >= n, "%d so far", l.taken)
	})
}

// Problems returns the faults in highlander's requests: bodies that cannot be decoded, wrong headers, broken symbol tables.
func (l *Storage) Problems() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.problems)
}

// ServeHTTP answers one request.
func (l *Storage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !l.waitRelease(r.Context()) {
		panic(http.ErrAbortHandler) // a handler that just returns responds with 200, perhaps before Down closes the connection
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler) // the sender has gone
	}
	got := Received{Protocol: 1, Tenant: r.Header.Get("X-Scope-OrgID"), Encoding: r.Header.Get("Content-Encoding")}
	if strings.Contains(r.Header.Get("Content-Type"), "io.prometheus.write.v2.Request") {
		got.Protocol = 2
	}
	l.mu.Lock()
	dialect := l.dialect
	l.mu.Unlock()
	if dialect.respondsUnread(w, r, got) {
		return
	}
	points, err := dialect.read(got, r.Header, body)
	for _, p := range points {
		got.Samples = append(got.Samples, p.Samples()...)
	}
	got.Histograms = countHistograms(points)
	if err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.problems = append(l.problems, fmt.Sprintf("%s body of protocol %d: %v", r.URL.Path, got.Protocol, err))
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	switch reply := l.recordRequest(got); {
	case reply == nil:
		if got.Protocol == 2 {
			for name, n := range writtenHeaders(points) {
				w.Header().Set(name, strconv.Itoa(n))
			}
		}
		w.WriteHeader(http.StatusNoContent)
	case reply.Drop:
		panic(http.ErrAbortHandler)
	default:
		w.WriteHeader(reply.Status)
		_, _ = io.WriteString(w, reply.Body)
	}
}

// waitRelease waits while the storage hangs. It returns false if the sender gives up before.
func (l *Storage) waitRelease(ctx context.Context) bool {
	l.mu.Lock()
	hang := l.hang
	l.mu.Unlock()
	if hang == nil {
		return true
	}
	select {
	case <-hang: // a small body can still be read after Down has closed its connection
		l.mu.Lock()
		defer l.mu.Unlock()
		return ctx.Value(http.ServerContextKey) == l.server
	case <-ctx.Done():
		return false
	}
}

// recordRequest records a request, and returns the reply to it; nil means that the storage takes the request.
func (l *Storage) recordRequest(got Received) (reply *Reply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refuse != nil {
		reply = l.refuse(&got)
	}
	if reply == nil && !l.ConfirmsAnyAge && !l.dialect.IsVictoria() && slices.ContainsFunc(got.Samples, isControlSample) {
		reply = &Reply{Status: http.StatusBadRequest, Body: "too old sample"}
	}
	if reply == nil || reply.Commit {
		l.Log.Receive(got.Samples)
		l.taken += len(got.Samples)
	}
	l.answerLost = l.answerLost || reply != nil && reply.Drop
	l.requests = append(l.requests, got)
	return reply
}

// isControlSample recognizes the year-old sample with which highlander tests whether a storage validates timestamps.
// Accepting it would make the old backlog of a release's directory a gap.
func isControlSample(s history.Sample) bool {
	return strings.Contains(s.Series, "highlander_doctor") && time.Since(time.UnixMilli(s.Time)) > 300*24*time.Hour
}

// writtenHeaders returns the counts with which a receiver of remote write 2.0 confirms points.
func writtenHeaders(points []Point) map[string]int {
	histograms := countHistograms(points)
	return map[string]int{samplesWritten: len(points) - histograms, histogramsWritten: histograms, exemplarsWritten: 0}
}

// Headers of remote write: the protocol's version, and in answers to 2.0 the number of written samples, histograms and exemplars.
const (
	version           = "X-Prometheus-Remote-Write-Version"
	samplesWritten    = "X-Prometheus-Remote-Write-Samples-Written"
	histogramsWritten = "X-Prometheus-Remote-Write-Histograms-Written"
	exemplarsWritten  = "X-Prometheus-Remote-Write-Exemplars-Written"
)

var versions = map[int]string{1: "0.1.0", 2: "2.0.0"}
