package client

import (
	"context"
	"crypto/tls"
	"net/http"

	"github.com/prometheus/common/config"

	"github.com/highlander-io/highlander/internal/auth"
)

// handshakeTimeouts is how many times Options.Timeout a TLS handshake may take. Its attempt usually ends earlier, but
// net/http completes the connection for a later request.
const handshakeTimeouts = 3

// newTransport is config.NewRoundTripperFromConfig without credentials, and without its fixed limit of 10 s for a TLS
// handshake. That limit can be changed only while the transport is not wrapped, so the wrapper is added here.
func (o Options) newTransport() (http.RoundTripper, error) {
	c := o.HTTP
	c.OAuth2 = nil // a wrong value there fails the requests, and not the start

	if _, err := config.NewRoundTripperFromConfig(c, o.Name); err != nil { // it validates the settings
		return nil, err
	}
	tlsConfig, err := config.NewTLSConfig(&c.TLSConfig)
	if err != nil {
		return nil, err
	}
	open := func(current *tls.Config) (http.RoundTripper, error) {
		useCurrent := func(context.Context, *config.TLSConfig, ...config.TLSConfigOption) (*tls.Config, error) {
			return current, nil
		}
		bare, err := config.NewRoundTripperFromConfig(
			config.HTTPClientConfig{ProxyConfig: c.ProxyConfig, EnableHTTP2: c.EnableHTTP2}, o.Name,
			config.WithDialContextFunc(o.dial), config.WithIdleConnTimeout(idleConnLifetime),
			config.WithNewTLSConfigFunc(useCurrent))
		if err != nil {
			return nil, err
		}
		if t, ok := bare.(*http.Transport); ok {
			t.TLSHandshakeTimeout = max(t.TLSHandshakeTimeout, handshakeTimeouts*o.Timeout)
		}
		return bare, nil
	}
	t := &c.TLSConfig
	if t.CAFile+t.CertFile+t.KeyFile == "" {
		return open(tlsConfig)
	}
	return config.NewTLSRoundTripper(tlsConfig, config.TLSRoundTripperSettings{ // it reloads changed files
		CA: auth.Secret(t.CA, t.CAFile), Cert: auth.Secret(t.Cert, t.CertFile), Key: auth.Secret(t.Key, t.KeyFile),
	}, open)
}
