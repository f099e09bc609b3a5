package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/prometheus/common/config"
	"github.com/prometheus/sigv4"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm/wire"
)

const (
	headerVersion     = "X-Prometheus-Remote-Write-Version"
	headerVersionZstd = "X-VictoriaMetrics-Remote-Write-Version"
	headerTenant      = "X-Scope-Orgid"

	contentTypeV1 = "application/x-protobuf"
	contentTypeV2 = "application/x-protobuf;proto=io.prometheus.write.v2.Request"

	dialTimeout      = 10 * time.Second
	idleConnLifetime = 90 * time.Second
)

// Options describe a destination. Only URL is required.
type Options struct {
	Name      string // name of the connections in metrics of the HTTP library
	URL       string
	HTTP      config.HTTPClientConfig
	SigV4     *sigv4.SigV4Config // signs requests for AWS; nil: requests are not signed
	Headers   map[string]string
	UserAgent string
	Timeout   time.Duration // longest time of one attempt; zero means 30 s
	// BytesPerSecond limits the bodies of all requests together, as they are sent; zero means no limit.
	BytesPerSecond int64
	// MaySend is called before each attempt, after the wait for bandwidth and before a connection is opened. If it returns an error,
	// nothing is sent, and the attempt ends with Retry.
	MaySend func() error
	// Dial opens connections; nil means TCP.
	Dial config.DialContextFunc
}

// Client makes single attempts against one destination, and never follows a redirect. It tries again only if the destination does not
// accept zstd. Its methods may be called by several goroutines.
type Client struct {
	options    Options
	http       *http.Client
	template   *http.Request
	secrets    secrets
	tenanted   bool          // the options name a tenant, which replaces that of each request
	bandwidth  *rate.Limiter // limits the bytes per second; nil: no limit
	tookZstd   atomic.Bool   // the destination has accepted zstd lately, so one failure proves nothing
	snappyOnly atomic.Bool   // the destination has shown that it cannot read zstd
}

// Request is one remote-write request.
type Request struct {
	Tenant   string
	Protocol wire.Protocol
	Body     []byte // the compressed request, a Snappy block. It must never change: the HTTP library may read it after Send has returned
	Samples  uint64 // number of samples in Body, histograms included. The destination need not confirm a request without samples
	// Zstd allows the client to send Body as zstd, which VictoriaMetrics reads. It saves more than half of the bytes, for 0.3 µs of CPU a
	// sample: worth it where bandwidth is short.
	Zstd bool
	// Patience is how long the destination may stay silent once it has acknowledged the whole request. After that the
	// attempt ends as Cut. A proxy that swallows a request looks like a slow storage, so only a caller that has seen
	// quick responses on other connections should set it. Zero: only Options.Timeout applies.
	Patience time.Duration
}

// Answer is the classified result of one attempt.
type Answer struct {
	Outcome    Outcome
	Reason     Reason        // why samples are refused, if Outcome is Refused
	Status     int           // HTTP status; zero: the destination did not answer
	Text       string        // the destination's text, or the error: one line without credentials
	RetryAfter time.Duration // the pause that the destination asks for; zero: none
	// Partial: the destination has stored the good samples of a request that it refuses.
	Partial bool
	// Confirmed: the destination has counted the samples that it wrote, histograms included. Remote write 2.0 only.
	Confirmed bool
	Written   uint64
	Bytes     int           // size of the body, as it was sent
	Took      time.Duration // time from the start of the attempt to the end of the answer
	// IsVictoriaMetrics: the response has the header X-Server-Hostname, which VictoriaMetrics and vmagent send.
	IsVictoriaMetrics bool
	// Cut: the connection broke, or was given up because nothing moved, after the request had begun. Outcome is Retry.
	Cut bool
}

// String returns the status and text of the answer, for logs and for people.
func (a Answer) String() string {
	switch {
	case a.Status == 0:
		return a.Text
	case a.Text == "":
		return fmt.Sprintf("HTTP %d %s", a.Status, http.StatusText(a.Status))
	}
	return fmt.Sprintf("HTTP %d: %s", a.Status, a.Text)
}

// New checks the options and returns a client. It does no network I/O.
func New(o Options) (*Client, error) {
	if o.Timeout <= 0 {
		o.Timeout = 30 * time.Second
	}
	template, err := http.NewRequest(http.MethodPost, o.URL, nil)
	if err != nil {
		return nil, fmt.Errorf("url: %s", errorText(err))
	}
	template.Header.Set("User-Agent", o.UserAgent)
	for name, value := range o.Headers {
		template.Header.Set(name, value)
	}
	o.HTTP.FollowRedirects = false
	if o.Dial == nil {
		// After the dialer's time-out, an attempt tries the next address of a host.
		o.Dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}).DialContext
	}
	c, err := config.NewClientFromConfig(o.HTTP, o.Name,
		config.WithDialContextFunc(o.dialWithDeadline),
		config.WithIdleConnTimeout(idleConnLifetime))
	if err != nil {
		return nil, err
	}
	if o.SigV4 != nil {
		c.Transport = &signer{config: o.SigV4, next: c.Transport}
	}
	cl := &Client{options: o, http: c, template: template}
	cl.secrets, cl.tenanted = newSecrets(o)
	if o.BytesPerSecond > 0 {
		cl.bandwidth = rate.NewLimiter(rate.Limit(o.BytesPerSecond), int(o.BytesPerSecond))
	}
	return cl, nil
}

// dialWithDeadline opens a connection. The library fetches OAuth 2.0 tokens without a timeout, and without the context of the attempt. So
// a connection that belongs to no attempt gets a deadline.
func (o Options) dialWithDeadline(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := o.Dial(ctx, network, address)
	if err == nil && o.HTTP.OAuth2 != nil && httptrace.ContextClientTrace(ctx) == nil {
		_ = conn.SetDeadline(time.Now().Add(o.Timeout)) // if the connection is closed, its first use reports that
	}
	return conn, err
}

// Close closes the connections that no request uses.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Send makes one attempt. If the destination may have refused only the compression with zstd, it makes a second attempt with Snappy.
func (c *Client) Send(ctx context.Context, r Request) Answer {
	if !r.Zstd || r.Protocol != wire.V1 || c.snappyOnly.Load() {
		return c.sendOnce(ctx, r, r.Body, "snappy")
	}
	packed, err := recompress(r.Body)
	if err != nil {
		return c.sendOnce(ctx, r, r.Body, "snappy")
	}
	first := c.sendOnce(ctx, r, packed, "zstd")
	switch first.Status {
	case http.StatusBadRequest, http.StatusUnsupportedMediaType, http.StatusInternalServerError: // perhaps the destination cannot read zstd
	default:
		if first.Outcome == Delivered {
			c.tookZstd.Store(true)
		}
		return first
	}
	second := c.sendOnce(ctx, r, r.Body, "snappy")
	if second.Outcome == Delivered && !c.tookZstd.Swap(false) {
		c.snappyOnly.Store(true)
	}
	return second
}

// sendOnce sends a body and classifies the answer.
func (c *Client) sendOnce(ctx context.Context, r Request, body []byte, encoding string) (a Answer) {
	if err := c.waitForBandwidth(ctx, len(body)); err != nil {
		return Answer{Outcome: Cancelled, Text: err.Error()}
	}
	if c.options.MaySend != nil {
		if err := c.options.MaySend(); err != nil {
			return Answer{Outcome: Retry, Text: errorText(err)}
		}
	}
	began := time.Now()
	attempt, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	seen := &sentHeaders{secrets: c.secrets}
	resp, err := c.http.Do(c.newRequest(httptrace.WithClientTrace(attempt, seen.newHTTPTrace()), r, body, encoding))
	if err != nil {
		a = c.classifyError(ctx, attempt, err, seen)
	} else {
		a = classify(r, resp.StatusCode, resp.Header, seen.maskSecrets(readAnswer(resp.Body)), time.Now())
		_ = resp.Body.Close()
	}
	a.Bytes, a.Took = len(body), time.Since(began)
	return a
}

// waitForBandwidth waits until n more bytes are within the limit.
func (c *Client) waitForBandwidth(ctx context.Context, n int) error {
	if c.bandwidth == nil {
		return ctx.Err()
	}
	for n > 0 {
		part := min(n, c.bandwidth.Burst())
		if err := c.bandwidth.WaitN(ctx, part); err != nil {
			return err
		}
		n -= part
	}
	return ctx.Err()
}

func (c *Client) newRequest(ctx context.Context, r Request, body []byte, encoding string) *http.Request {
	req := c.template.Clone(ctx)
	// The HTTP transport calls GetBody again if an old connection turns out to be closed before anything was written.
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	req.Body, _ = req.GetBody()
	req.ContentLength = int64(len(body))
	if r.Tenant != "" && !c.tenanted {
		req.Header.Set(headerTenant, r.Tenant)
	}
	req.Header.Set("Content-Encoding", encoding)
	switch {
	case r.Protocol == wire.V2:
		req.Header.Set("Content-Type", contentTypeV2)
		req.Header.Set(headerVersion, "2.0.0")
	case encoding == "zstd":
		req.Header.Set("Content-Type", contentTypeV1)
		req.Header.Set(headerVersionZstd, "1")
	default:
		req.Header.Set("Content-Type", contentTypeV1)
		req.Header.Set(headerVersion, "0.1.0")
	}
	return req
}

// classifyError classifies an attempt to which the destination gave no answer.
func (c *Client) classifyError(parent, ctx context.Context, err error, seen *sentHeaders) Answer {
	a := Answer{Outcome: Retry, Text: seen.maskSecrets(errorText(err))}
	switch {
	case parent.Err() != nil:
		a.Outcome = Cancelled
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && seen.hasSentHeaders():
		a.Outcome, a.Text = TimedOut, fmt.Sprintf("no answer within %s", c.options.Timeout)
	case ctx.Err() != nil:
		a.Text = fmt.Sprintf("no connection within %s", c.options.Timeout)
	}
	return a
}

const (
	answerBytesMax = 64 << 10 // how much of an answer is read for its text
	drainBytesMax  = 64 << 10 // how much more of an answer is read, so that the connection can be used again
)

// readAnswer reads the text of an answer, up to answerBytesMax. It leaves out a line that is cut there: half a line could have another
// meaning.
func readAnswer(r io.Reader) string {
	body, _ := io.ReadAll(io.LimitReader(r, answerBytesMax))
	if end := bytes.LastIndexByte(body, '\n'); len(body) == answerBytesMax && end > 0 {
		body = body[:end]
	}
	_, _ = io.CopyN(io.Discard, r, drainBytesMax)
	return string(body)
}
