package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/common/config"
	"golang.org/x/time/rate"
)

// route is a way to send requests: with the destination's credentials, or without any.
type route struct {
	http   *http.Client
	header http.Header
	// closesNext says that the next request is the last one on its connection.
	closesNext *atomic.Bool
}

// newRoute returns a route with the options' credentials. bandwidth may be nil.
func newRoute(o Options, bandwidth *rate.Limiter) (route, error) {
	o.HTTP.FollowRedirects = false // the library would turn a POST into a GET, and give headers to other hosts
	open := func() (http.RoundTripper, error) {
		return config.NewRoundTripperFromConfig(o.HTTP, o.Name,
			config.WithDialContextFunc(o.dial),
			config.WithIdleConnTimeout(idleConnLifetime))
	}
	transport := &lateTransport{open: open, renews: o.HTTP.OAuth2 != nil}
	_, err := transport.openOnce()
	if t := o.HTTP.TLSConfig; err != nil && !(o.AwaitsTLSFiles && t.CAFile+t.CertFile+t.KeyFile != "") {
		return route{}, err
	}
	c := &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if bandwidth != nil {
		c.Transport = &throttle{limiter: bandwidth, maySend: o.MaySend, next: c.Transport}
	}
	if o.SigV4 != nil {
		c.Transport = &signer{config: o.SigV4, next: c.Transport}
	}
	header := http.Header{"User-Agent": {o.UserAgent}}
	for name, value := range o.Headers {
		header.Set(name, value)
	}
	return route{c, header, &atomic.Bool{}}, nil
}

// renewEvery is how often a token that gets 401 is replaced at most. The fault may lie with one tenant.
const renewEvery = 10 * time.Second

// lateTransport is opened by the first request, and by each further one until that succeeds.
type lateTransport struct {
	open   func() (http.RoundTripper, error)
	renews bool // it is opened again after a 401: the library keeps an OAuth 2.0 token until that expires

	mu      sync.Mutex
	next    http.RoundTripper
	renewed time.Time
}

func (l *lateTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	next, err := l.openOnce()
	if err != nil {
		_ = req.Body.Close()
		return nil, err
	}
	resp, err := next.RoundTrip(req)
	if err == nil && l.renews && resp.StatusCode == http.StatusUnauthorized {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.next == next && time.Since(l.renewed) >= renewEvery {
			l.next, l.renewed, resp.Body = nil, time.Now(), lastBody{resp.Body, next}
		}
	}
	return resp, err
}

func (l *lateTransport) openOnce() (next http.RoundTripper, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next, err = l.open()
	}
	return l.next, err
}

// lastBody closes the connections of a replaced transport when its last response was read.
type lastBody struct {
	io.ReadCloser
	transport http.RoundTripper
}

func (b lastBody) Close() error {
	defer closeIdle(b.transport)
	return b.ReadCloser.Close()
}

func closeIdle(t http.RoundTripper) { (&http.Client{Transport: t}).CloseIdleConnections() }

// CloseIdleConnections closes the connections that no request uses. http.Client calls this method of its transport.
func (l *lateTransport) CloseIdleConnections() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next != nil {
		closeIdle(l.next)
	}
}

// withoutCredentials returns the options for another host that a redirect names. Any header may be a secret, so only
// the tenant stays.
func (o Options) withoutCredentials() Options {
	all := o
	o.SigV4, o.Headers = nil, map[string]string{}
	o.HTTP = config.HTTPClientConfig{
		TLSConfig: all.HTTP.TLSConfig, ProxyConfig: all.HTTP.ProxyConfig, EnableHTTP2: all.HTTP.EnableHTTP2,
	}
	o.HTTP.TLSConfig.ServerName = ""
	for name, value := range all.Headers {
		if http.CanonicalHeaderKey(name) == all.tenantHeader() {
			o.Headers[name] = value
		}
	}
	if all.HTTP.HTTPHeaders != nil {
		for name, header := range all.HTTP.HTTPHeaders.Headers {
			if http.CanonicalHeaderKey(name) == all.tenantHeader() {
				o.HTTP.HTTPHeaders = &config.Headers{Headers: map[string]config.Header{name: header}}
			}
		}
	}
	return o
}

// redirectsMax is how many redirects one attempt follows.
const redirectsMax = 5

// checkRedirect says why a redirect is not followed, or returns nil. followed is the number of those before it.
func (c *Client) checkRedirect(status int, from, to *url.URL, followed int) error {
	switch {
	case status != http.StatusTemporaryRedirect && status != http.StatusPermanentRedirect:
		return errors.New("only 307 and 308 are followed; check the URL")
	case !c.options.HTTP.FollowRedirects:
		return errors.New("follow_redirects is false")
	case to.Scheme != "https" && to.Scheme != from.Scheme:
		return fmt.Errorf("it does not keep to %s", from.Scheme)
	case followed == redirectsMax:
		return fmt.Errorf("%d redirects came before it", followed)
	}
	return nil
}

// isSameHost says whether the credentials for one URL may be sent to another.
func isSameHost(a, b *url.URL) bool { return strings.EqualFold(a.Hostname(), b.Hostname()) }

// showURL returns a URL without the parts that may hold credentials.
func showURL(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// proxyFor returns the address of the forward proxy through which a URL is reached, or an empty text.
func (c *Client) proxyFor(u *url.URL) string {
	if c.proxy == nil {
		return ""
	}
	proxy, err := c.proxy(&http.Request{URL: u})
	if err != nil || proxy == nil {
		return ""
	}
	return proxy.Host
}
