package client

import (
	"context"
	"crypto/tls"
	"net/http"

	"github.com/prometheus/common/config"
)

// handshakeTimeouts is how many times Options.Timeout a TLS handshake may take. Its attempt usually ends earlier, but
// net/http completes the connection for a later request.
const handshakeTimeouts = 3

// newTransport is config.NewRoundTripperFromConfig without OAuth 2.0, and without its fixed limit of 10 s for a TLS
// handshake. That limit can be changed only while the transport is not wrapped, so the wrappers are added here.
func (o Options) newTransport(c config.HTTPClientConfig) (http.RoundTripper, error) {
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
		return withCredentials(bare, &c), nil
	}
	t := &c.TLSConfig
	if t.CAFile+t.CertFile+t.KeyFile == "" {
		return open(tlsConfig)
	}
	return config.NewTLSRoundTripper(tlsConfig, config.TLSRoundTripperSettings{ // it reloads changed files
		CA: secretOf(t.CA, t.CAFile), Cert: secretOf(t.Cert, t.CertFile), Key: secretOf(t.Key, t.KeyFile),
	}, open)
}

func withCredentials(next http.RoundTripper, c *config.HTTPClientConfig) http.RoundTripper {
	if a := c.Authorization; a != nil {
		next = config.NewAuthorizationCredentialsRoundTripper(a.Type, secretOf(a.Credentials, a.CredentialsFile), next)
	}
	if token := secretOf(c.BearerToken, c.BearerTokenFile); token != nil {
		next = config.NewAuthorizationCredentialsRoundTripper("Bearer", token, next)
	}
	if a := c.BasicAuth; a != nil {
		user, password := secretOf(a.Username, a.UsernameFile), secretOf(a.Password, a.PasswordFile)
		next = config.NewBasicAuthRoundTripper(user, password, next)
	}
	if c.HTTPHeaders != nil {
		next = config.NewHeadersRoundTripper(c.HTTPHeaders, next)
	}
	return next
}

// secretOf returns nil if neither the text nor the file is set.
func secretOf[T ~string](text T, file string) config.SecretReader {
	switch {
	case text != "":
		return config.NewInlineSecret(string(text))
	case file != "":
		return config.NewFileSecret(file)
	}
	return nil
}
