// Package auth holds the keys with which highlander connects and authenticates to a storage or a Prometheus server, and
// adds their credentials to requests. The configuration, delivery and verify all use its type Login.
//
// A new authentication method needs a field in Login, and a case in methods and in NewRoundTripper.
package auth

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/common/config"
	"github.com/prometheus/prometheus/storage/remote/azuread"
	"github.com/prometheus/sigv4"
)

// Login has the keys of a Prometheus remote_write entry for authentication, TLS and proxies.
type Login struct {
	// HTTP has basic_auth, authorization, oauth2, tls_config, proxy_url and similar keys.
	HTTP    config.HTTPClientConfig `yaml:",inline"`
	SigV4   *sigv4.SigV4Config      `yaml:"sigv4,omitempty"`
	AzureAD *azuread.AzureADConfig  `yaml:"azuread,omitempty"`
}

// Validate reports keys that contradict each other. It also replaces old keys, such as bearer_token, with their current
// form.
func (l *Login) Validate() error {
	if err := l.HTTP.Validate(); err != nil {
		return err
	}
	if m := l.methods(); len(m) > 1 {
		return fmt.Errorf("expected only one authentication method, got %s and %s", m[0].key, m[1].key)
	}
	return nil
}

// Check loads the certificates and resolves the secrets, as a client would. It contacts nothing.
func (l *Login) Check() error {
	_, err := config.NewRoundTripperFromConfig(l.HTTP, "check")
	if err == nil && l.AzureAD != nil {
		_, err = openAzure(l.AzureAD)()
	}
	return err
}

type method struct{ key, detail string }

func (l *Login) methods() (list []method) {
	if a := l.HTTP.BasicAuth; a != nil {
		list = append(list, method{"basic_auth", a.Username})
	}
	if a := l.HTTP.Authorization; a != nil {
		list = append(list, method{"authorization", a.Type})
	}
	if a := l.HTTP.OAuth2; a != nil {
		list = append(list, method{"oauth2", a.ClientID})
	}
	if a := l.SigV4; a != nil {
		list = append(list, method{"sigv4", a.Region})
	}
	if a := l.AzureAD; a != nil {
		list = append(list, method{"azuread", a.Cloud})
	}
	return list
}

// Method describes the authentication method without secrets and files, which may differ on each node. It is empty if
// there is none. Releases compare the result, so it must not change.
func (l *Login) Method() string {
	if m := l.methods(); len(m) > 0 {
		return m[0].key + " " + m[0].detail
	}
	return ""
}

// SetDirectory resolves relative paths against dir.
func (l *Login) SetDirectory(dir string) {
	l.HTTP.SetDirectory(dir)
	if l.AzureAD == nil {
		return
	}
	if c := l.AzureAD.Certificate; c != nil {
		c.CertificatePath = config.JoinDir(dir, c.CertificatePath)
		c.CertificateKeyPath = config.JoinDir(dir, c.CertificateKeyPath)
	}
	if w := l.AzureAD.WorkloadIdentity; w != nil {
		w.TokenFilePath = config.JoinDir(dir, w.TokenFilePath)
	}
}

// Connection returns only the keys for TLS, proxies and the HTTP version.
func (l *Login) Connection() config.HTTPClientConfig {
	return config.HTTPClientConfig{
		TLSConfig: l.HTTP.TLSConfig, ProxyConfig: l.HTTP.ProxyConfig, EnableHTTP2: l.HTTP.EnableHTTP2,
	}
}

// ForOtherHost returns the login for a host that a redirect names. It has no authentication method, and no header but
// the tenantHeaders, because any other may contain a secret.
func (l *Login) ForOtherHost(tenantHeaders ...string) Login {
	other := Login{HTTP: l.Connection()}
	other.HTTP.TLSConfig.ServerName = ""
	if all := l.HTTP.HTTPHeaders; all != nil {
		other.HTTP.HTTPHeaders = &config.Headers{Headers: maps.Clone(all.Headers)}
		maps.DeleteFunc(other.HTTP.HTTPHeaders.Headers, func(name string, _ config.Header) bool {
			return !slices.ContainsFunc(tenantHeaders, func(kept string) bool { return strings.EqualFold(name, kept) })
		})
	}
	return other
}
