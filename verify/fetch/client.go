package fetch

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"
	promconfig "github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/auth"
	"github.com/highlander-io/highlander/internal/urlkey"
)

// Endpoint is the address and HTTP configuration of a server or a storage.
type Endpoint struct {
	URL string
	// ConfigFile is the path of a file with a Prometheus HTTP client configuration, such as basic_auth, sigv4 and
	// tls_config. It may be empty.
	ConfigFile string
	// URLFlag and ConfigFlag name the flags that set URL and ConfigFile, for use in messages.
	URLFlag, ConfigFlag string
	// Patience is how long to retry an endpoint that has never responded. Its address may be wrong, or it
	// may be restarting.
	Patience time.Duration
	// FirstResponseTimeout, if not 0, is how long an endpoint that has never responded may take to begin a response.
	// A frozen process still accepts connections.
	FirstResponseTimeout time.Duration
}

const (
	// requestTimeout is longer than the usual query timeout of a storage, so that the storage's own error
	// arrives first.
	requestTimeout = 5 * time.Minute
	errorBytesMax  = 4 << 10
)

// client sends requests to paths under one base URL.
type client struct {
	Endpoint
	base *url.URL
	name string // the URL without secrets
	http *http.Client
	// ownHeaders holds the names of the headers that ConfigFile sets.
	ownHeaders   map[string]bool
	hasResponded atomic.Bool
}

// Parse returns the base URL of the API.
func (e Endpoint) Parse() (*url.URL, error) {
	address := e.URL
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	base, err := url.Parse(address)
	if err != nil || base.Host == "" || base.Scheme != "http" && base.Scheme != "https" {
		return nil, fmt.Errorf("%s: expected a URL such as http://host:9090, got %q", e.URLFlag, config.ShowURL(e.URL))
	}
	base.Path = strings.TrimSuffix(strings.TrimRight(base.Path, "/"), "/api/v1/query")
	return base, nil
}

// newClient returns a client for an endpoint, with the credentials and TLS settings of its ConfigFile.
func newClient(e Endpoint) (*client, error) {
	base, err := e.Parse()
	if err != nil {
		return nil, err
	}
	c := &client{Endpoint: e, base: base, name: config.ShowURL(base.String()), ownHeaders: map[string]bool{}}
	if err := c.configure(); err != nil {
		return nil, c.failAs("had an unusable HTTP configuration", fmt.Errorf("%s %s: %w", e.ConfigFlag, e.ConfigFile, err))
	}
	return c, nil
}

// configure creates the HTTP client, from ConfigFile if there is one. It records the headers that the file sets, so
// that queries do not add tenant headers of the same names.
func (c *client) configure() (err error) {
	login := auth.Login{HTTP: promconfig.DefaultHTTPClientConfig}
	if c.ConfigFile != "" {
		if err := loadLogin(c.ConfigFile, &login); err != nil {
			return err
		}
	}
	if login.HTTP.HTTPHeaders != nil {
		for name := range login.HTTP.HTTPHeaders.Headers {
			c.ownHeaders[http.CanonicalHeaderKey(name)] = true
		}
	}
	connection := login.Connection()
	connection.FollowRedirects = login.HTTP.FollowRedirects
	if c.http, err = promconfig.NewClientFromConfig(connection, "highlander"); err != nil {
		return err
	}
	c.http.Transport = auth.NewRoundTripper(login, c.http.Transport, nil)
	c.http.Timeout = requestTimeout
	return nil
}

// loadLogin reads an HTTP client configuration into login. Relative paths in it are resolved against the file's
// directory.
func loadLogin(file string, login *auth.Login) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return errors.Unwrap(err)
	}
	decoder := yaml.NewDecoder(bytes.NewReader(content))
	decoder.KnownFields(true)
	if err := decoder.Decode(login); err != nil && !errors.Is(err, io.EOF) {
		return explainYAMLError(err, string(content))
	}
	login.SetDirectory(filepath.Dir(file))
	if err := login.Validate(); err != nil {
		return err
	}
	return login.Check()
}

// request is a GET, or a POST if it has a body.
type request struct {
	path   string
	query  url.Values
	header http.Header
	body   string
}

// statusError is a response with a status other than 200.
type statusError struct {
	status     int
	text       string
	retryAfter time.Duration // zero if the response does not say
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s: %s", e.status, http.StatusText(e.status), e.text), ": ")
}

// do sends a request and returns the response if its status is 200. It retries failures that may be temporary.
func (c *client) do(ctx context.Context, r request) (*http.Response, error) {
	var waited time.Duration
	began := time.Now()
	for backoff := 250 * time.Millisecond; ; backoff = min(2*backoff, 10*time.Second) {
		response, err := c.doOnce(ctx, r)
		wait := backoff
		var refused *statusError
		if errors.As(err, &refused) {
			wait = max(wait, refused.retryAfter)
		}
		if !c.hasResponded.Load() { // each attempt to connect to a machine that is switched off can take minutes
			waited = time.Since(began)
		}
		waited += wait
		if waited > c.patienceWith(err) {
			return response, err
		}
		if err := Pause(ctx, wait); err != nil {
			return nil, err
		}
	}
}

// patienceWith returns how long to keep retrying a request that failed with err. It returns 0 for nil and for errors
// that a retry cannot fix. An endpoint that has responded before is probably restarting, and gets a minute. One that
// never has gets Endpoint.Patience.
func (c *client) patienceWith(err error) time.Duration {
	var failed *url.Error
	var refused *net.OpError
	switch {
	case IsLimit(err): // a smaller query is more likely to succeed
		return 0
	case hasStatus(err, http.StatusTooManyRequests):
		return 3 * time.Minute
	case hasStatus(err, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout):
		return time.Minute // enough for a restart behind a proxy
	case hasStatus(err, http.StatusInternalServerError):
		return time.Second
	case errors.As(err, &failed) && !failed.Timeout() && c.hasResponded.Load():
		return time.Minute
	case errors.As(err, &refused) && refused.Op != "remote error", errors.Is(err, io.EOF): // but not a TLS failure
		return c.Patience
	}
	return 0
}

// doOnce sends a request without retrying. Any status other than 200 is returned as a *statusError. On success, the
// caller must close the body.
func (c *client) doOnce(ctx context.Context, r request) (*http.Response, error) {
	address := c.base.JoinPath(r.path)
	query := address.Query()
	maps.Copy(query, r.query)
	address.RawQuery = query.Encode()
	method := http.MethodGet
	if r.body != "" {
		method = http.MethodPost
	}
	if c.FirstResponseTimeout > 0 && !c.hasResponded.Load() {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		timer := time.AfterFunc(c.FirstResponseTimeout, func() { cancel(os.ErrDeadlineExceeded) })
		defer timer.Stop() // the body may take longer
	}
	req, err := http.NewRequestWithContext(ctx, method, address.String(), strings.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, r.header)
	response, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	c.hasResponded.Store(true)
	if response.StatusCode == http.StatusOK {
		response.Body = breakableBody{response.Body}
		return response, nil
	}
	defer response.Body.Close()
	var text []byte
	if body, err := decompress(response); err == nil {
		text, _ = io.ReadAll(io.LimitReader(body, errorBytesMax)) // on an error, the status is enough
	}
	retryAfter, _ := strconv.Atoi(response.Header.Get("Retry-After")) // a date is ignored
	text = c.maskCredentials(text, response.Request)
	return nil, &statusError{response.StatusCode, errorText(text), time.Duration(retryAfter) * time.Second}
}

// maskCredentials removes the credentials of a request from its response, because some gateways repeat them in errors.
func (c *client) maskCredentials(text []byte, sent *http.Request) []byte {
	const secretBytesMin = 8 // masking shorter values would hide harmless words
	_, password, _ := sent.BasicAuth()
	secrets := append(urlkey.Find(c.URL), password)
	for name, values := range sent.Header {
		if c.ownHeaders[name] || name == "Authorization" || name == "X-Amz-Security-Token" {
			secrets = append(secrets, strings.Fields(strings.Join(values, " "))...)
		}
	}
	for _, secret := range secrets {
		if len(secret) >= secretBytesMin {
			text = bytes.ReplaceAll(text, []byte(secret), []byte(urlkey.Mask))
		}
	}
	return text
}

// breakableBody reports a broken connection or a timeout as errCutOff, so that no decoder blames the content.
type breakableBody struct{ io.ReadCloser }

func (b breakableBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w (%w); try again", errCutOff, err)
	}
	return n, err
}

// decompress returns the body of a response, decompressed if it is gzipped.
func decompress(response *http.Response) (io.Reader, error) {
	if response.Header.Get("Content-Encoding") != "gzip" {
		return response.Body, nil
	}
	return gzip.NewReader(response.Body)
}

// errorText returns the message of an error response as one line. It cuts out the middle of a long message, which may
// quote a long query.
func errorText(body []byte) string {
	var parsed struct{ Error string }
	text := string(body)
	if json.Unmarshal(body, &parsed) == nil && parsed.Error != "" {
		text = parsed.Error
	}
	if text = strings.Join(strings.Fields(text), " "); strings.HasPrefix(text, "<") {
		return "" // a proxy's HTML error page
	}
	const endLength = 250
	if len(text) > 2*endLength {
		text = text[:endLength] + " … " + text[len(text)-endLength:]
	}
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

var errUnreachable = errors.New("unreachable")

// IsUnavailable reports whether err means that a server or a storage is unreachable or overloaded.
func IsUnavailable(err error) bool {
	isBusy := hasStatus(err, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout)
	return errors.Is(err, errUnreachable) || isBusy && !IsLimit(err)
}

// explain adds the endpoint and the remedy to an error.
func (c *client) explain(err error) error {
	var refused *statusError
	var failed *url.Error
	var unknown x509.UnknownAuthorityError
	var login auth.Error
	switch {
	case errors.Is(err, context.Canceled):
		return err
	case errors.As(err, &login):
		return fmt.Errorf("%s is %w: the login in %s failed: %w", c.name, errUnreachable, c.ConfigFile, login)
	case errors.As(err, &unknown):
		return fmt.Errorf("%s has a certificate from an unknown CA: set tls_config.ca_file in a file, and name it with %s", c.name, c.ConfigFlag)
	case errors.As(err, &failed):
		return fmt.Errorf("%s is %w: %w; check %s", c.name, errUnreachable, failed.Err, c.URLFlag)
	case !errors.As(err, &refused):
		return fmt.Errorf("%s: %w", c.name, err)
	case refused.status != http.StatusUnauthorized && refused.status != http.StatusForbidden:
		return fmt.Errorf("%s responds with %w", c.name, err)
	case c.ConfigFile != "":
		return fmt.Errorf("%s does not accept the credentials in %s (%w)", c.name, c.ConfigFile, err)
	}
	return fmt.Errorf("%s requires credentials (%w): write basic_auth or authorization into a file, as in Prometheus' "+
		"configuration, and name it with %s", c.name, err, c.ConfigFlag)
}

// hasStatus reports whether err is an HTTP response with one of these status codes.
func hasStatus(err error, statuses ...int) bool {
	var refused *statusError
	return errors.As(err, &refused) && slices.Contains(statuses, refused.status)
}

// seconds formats a timestamp in milliseconds as the Unix seconds that the Prometheus API expects.
func seconds(ms int64) string { return strconv.FormatFloat(float64(ms)/1000, 'f', 3, 64) }

// Pause waits for d, or until ctx is done.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// Failure is an error of a server or a storage.
type Failure struct {
	error
	// Summary contains the host and the kind of error. Unlike the error, it never quotes a file or a response.
	Summary string
}

func (f *Failure) Unwrap() error { return f.error }

// fail returns a Failure that wraps explained, the full message for the user. cause is the original error. The
// Failure's summary is derived from cause, and contains no secrets.
func (c *client) fail(cause, explained error) error {
	return c.failAs(kindOf(cause), explained)
}

// failAs wraps err in a Failure whose summary is the endpoint's host followed by kind.
func (c *client) failAs(kind string, err error) *Failure {
	return &Failure{error: err, Summary: c.base.Host + " " + kind}
}

// kindOf describes an error for Failure.Summary. It uses only fixed phrases and the status code, because the summary is
// shown on the web port, and the text of an error may contain a secret.
func kindOf(err error) string {
	var refused *statusError
	var certificate *tls.CertificateVerificationError
	var file *os.PathError
	var failed *url.Error
	switch {
	case IsLimit(err):
		return "refused a query because of a limit"
	case errors.As(err, &refused):
		return fmt.Sprint("responded with status ", refused.status)
	case errors.As(err, &certificate):
		return "had a certificate that is not trusted"
	case errors.As(err, &file):
		return "had credentials that cannot be read"
	case errors.As(err, new(auth.Error)):
		return "could not be queried, because the login failed"
	case errors.As(err, &failed) && failed.Timeout():
		return "timed out"
	case errors.As(err, &failed):
		return "was unreachable"
	case errors.Is(err, errTooLarge):
		return "sent a response that is too large"
	case errors.Is(err, errNoAPI):
		return "did not respond like the Prometheus API"
	}
	return "sent a partial or damaged response"
}
