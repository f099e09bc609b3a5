// Package apiclient sends the requests of all commands to a node: to its admin socket, or to its web port. Its errors say
// what the operator can do.
package apiclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/humanize"
)

const (
	// Timeout bounds the wait for a node's answer. It is longer than the node's own limit for a command, because the
	// node's error says more than a timeout.
	Timeout = 45 * time.Second
	// answerBytesMax bounds how much of an answer is read.
	answerBytesMax = 64 << 20
)

// Client talks to one node.
type Client struct {
	IsUnattended bool // the leader has started this process, and not an operator

	where     string // for messages: the path of the socket, or the URL without its password
	base      string // the URL of each request without its path
	isWeb     bool
	elsewhere string
	http      http.Client
}

// ForSocket returns a client for an admin socket. elsewhere is the advice to print if no node runs on this machine.
func ForSocket(path, elsewhere string) *Client {
	transport := &http.Transport{DisableKeepAlives: true}
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return &Client{where: path, base: "http://node", elsewhere: elsewhere, http: http.Client{Transport: transport}}
}

// ForWebPort returns a client for a web port. The scheme of the address is optional.
func ForWebPort(address string) *Client {
	base := strings.TrimRight(address, "/")
	if !strings.Contains(base, "://") {
		base = "http://" + base
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &Client{where: config.RedactURL(base), base: base, isWeb: true, http: http.Client{Transport: transport}}
}

// IsWeb reports whether the client talks to a web port, which only shows the status.
func (c *Client) IsWeb() bool { return c.isWeb }

// Request is a GET, or a POST if it has a body.
type Request struct {
	Path        string
	Body        []byte
	ContentType string        // empty: JSON
	Timeout     time.Duration // zero: Timeout
}

// ErrBadURL is returned by every request to a web port whose address is not a valid URL.
var ErrBadURL = errors.New("expected a URL such as http://n1:6745")

// ErrNoNode means that no process listens on the admin socket.
var ErrNoNode = errors.New("no node runs here")

// Where returns the path of the socket, or the URL, to which the requests go.
func (c *Client) Where() string { return c.where }

// Error is the failure of a request that was sent.
type Error struct {
	error
	Status int // 0 if there was no response
}

func (e *Error) Unwrap() error { return e.error }

// Do sends a request, and decodes the JSON of the answer into result unless that is nil.
func (c *Client) Do(ctx context.Context, r Request, result any) error {
	content, err := c.Fetch(ctx, r)
	if err != nil || result == nil {
		return err
	}
	if err := json.Unmarshal(content, result); err != nil {
		return c.addProxyAdvice(fmt.Errorf("%s did not respond with JSON: %w", c.where, err))
	}
	return nil
}

// Fetch sends a request, and returns the body of the response.
func (c *Client) Fetch(ctx context.Context, r Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(r.Timeout, Timeout))
	defer cancel()
	method := http.MethodGet
	if r.Body != nil {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, c.base+r.Path, bytes.NewReader(r.Body))
	if err != nil {
		return nil, fmt.Errorf("%w, got %q", ErrBadURL, c.where)
	}
	request.Header.Set("Content-Type", cmp.Or(r.ContentType, "application/json"))
	if c.IsUnattended {
		request.Header.Set(api.UnattendedHeader, "true")
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, &Error{error: c.addProxyAdvice(c.explainError(err))}
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	if err != nil {
		return nil, &Error{error: c.explainError(err)}
	}
	if response.StatusCode != http.StatusOK {
		return nil, &Error{c.errorFromAnswer(response, content), response.StatusCode}
	}
	return content, nil
}

// attemptsMax limits the attempts to reach a node that is not responding, for example during a restart.
const attemptsMax = 60

// DoPatiently retries a request until the cluster can accept it, for example while the cluster is full or has no
// leader. wait is called between attempts, and stops the retries by returning an error. It retries a 503 without limit,
// and gives up after attemptsMax requests without a response.
func (c *Client) DoPatiently(ctx context.Context, r Request, result any, wait func(reason error) error) error {
	for unanswered := 0; ; {
		err := c.Do(ctx, r, result)
		var failed *Error
		if !errors.As(err, &failed) || ctx.Err() != nil {
			return err
		}
		if failed.Status == 0 {
			unanswered++
		} else if failed.Status != http.StatusServiceUnavailable {
			return err
		}
		if unanswered == attemptsMax {
			return err
		}
		if err := wait(err); err != nil {
			return err
		}
	}
}

// errorFromAnswer returns the error in a node's answer.
func (c *Client) errorFromAnswer(response *http.Response, content []byte) error {
	var answer struct {
		Error string `json:"error"`
	}
	if err := json.Unmarshal(content, &answer); err == nil && answer.Error != "" {
		return errors.New(humanize.Printable(answer.Error))
	}
	switch asked := response.Request.URL; {
	case response.StatusCode == http.StatusUnauthorized && asked.User != nil:
		return errors.New("the user or the password is wrong; in a URL, write characters such as % and / as %25 and %2F")
	case response.StatusCode == http.StatusUnauthorized:
		return fmt.Errorf("the node requires a user and a password; for example: --url %s://USER:PASSWORD@n1:6745", asked.Scheme)
	case response.StatusCode == http.StatusBadRequest && asked.Scheme == "http" && bytes.Contains(content, []byte("HTTPS")):
		return fmt.Errorf("%s serves HTTPS: use https:// in the URL", asked.Host)
	case asked.Scheme == "http" && c.findProxy(asked) != nil: // with HTTPS, a response has passed through a tunnel
		return c.addProxyAdvice(fmt.Errorf("the proxy or the node responded with %s", response.Status))
	}
	return fmt.Errorf("the node responded with %s", response.Status)
}

// findProxy returns the proxy that the environment sets for a URL, or nil.
func (c *Client) findProxy(target *url.URL) (proxy *url.URL) {
	if transport, ok := c.http.Transport.(*http.Transport); ok && transport.Proxy != nil {
		proxy, _ = transport.Proxy(&http.Request{URL: target}) // the request itself reports an invalid proxy
	}
	return proxy
}

// addProxyAdvice names the proxy, if there is one, in an error that the proxy may have caused.
func (c *Client) addProxyAdvice(err error) error {
	target, invalid := url.Parse(c.base)
	if invalid != nil {
		return err
	}
	proxy := c.findProxy(target)
	if proxy == nil {
		return err
	}
	return fmt.Errorf("%w; the request went through the proxy %s; to bypass it, add %s to NO_PROXY", err, proxy.Host, target.Hostname())
}

// explainError adds advice to the error of a request that got no answer.
func (c *Client) explainError(err error) error {
	var failed *url.Error
	if errors.As(err, &failed) {
		err = failed.Err // the error without the method and the URL of the request
	}
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &unknown):
		return fmt.Errorf("%s has a certificate from an unknown CA; name the CA: SSL_CERT_FILE=ca.crt highlander …", c.where)
	case errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%s does not serve HTTPS: use http:// in the URL", c.where)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%s is not responding; if you asked for a change it may still happen, and \"highlander status\" shows it", c.where)
	case c.isWeb:
		return fmt.Errorf("%s is unreachable: %w", c.where, err)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: there is no socket %s; say where it is with --storage.path DIR, or %s",
			ErrNoNode, c.where, c.elsewhere)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%w: the node that used the socket %s has exited; its log says why (journalctl -u highlander); "+
			"start it, or %s", ErrNoNode, c.where, c.elsewhere)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("you may not use the socket %s: run this command with sudo, or as a member of the group that the node runs as", c.where)
	default:
		return fmt.Errorf("%s: %w", c.where, err)
	}
}
