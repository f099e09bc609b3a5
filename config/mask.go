package config

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"

	promconfig "github.com/prometheus/common/config"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/internal/urlkey"
)

// Marshal returns the configuration in the format of the file. Every secret is masked, except for the generated keys in
// URLs: doctor and verify need those. Pass the text through HideKeys before you show it.
func (c *Config) Marshal() ([]byte, error) {
	masked := *c
	masked.RemoteWrite = make([]RemoteWrite, len(c.RemoteWrite))
	for i, r := range c.RemoteWrite {
		masked.RemoteWrite[i] = r.masked()
		c.showTenant(&masked.RemoteWrite[i], &r)
		if r.Verify != nil {
			masked.RemoteWrite[i].Verify = new(*r.Verify)
			masked.RemoteWrite[i].Verify.QueryHTTPConfig = absolutePath(r.Verify.QueryHTTPConfig)
		}
	}
	masked.Verify = c.Verify.withAbsolutePaths()
	return yaml.Marshal(&masked)
}

const secretMask = "<secret>"

// masked returns a copy without secrets. Values of Prometheus' secret types mask themselves when they are written. masked hides the other
// secrets.
func (r RemoteWrite) masked() RemoteWrite {
	r.URL = RedactURL(r.URL)
	r.Headers = maskHeaders(r.Headers)
	r.HTTP.HTTPHeaders = maskHTTPHeaders(r.HTTP.HTTPHeaders)
	r.HTTP.ProxyURL = maskProxyUser(r.HTTP.ProxyURL)
	if r.HTTP.OAuth2 != nil {
		o := *r.HTTP.OAuth2
		o.EndpointParams = maskValues(o.EndpointParams)
		o.TokenURL = RedactURL(o.TokenURL)
		o.ProxyURL = maskProxyUser(o.ProxyURL)
		o.Claims = nil
		r.HTTP.OAuth2 = &o
	}
	return r
}

// maskProxyUser hides the user of a proxy, which is often an API key.
func maskProxyUser(proxy promconfig.URL) promconfig.URL {
	if proxy.URL == nil || proxy.User == nil {
		return proxy
	}
	masked := *proxy.URL
	masked.User = url.User(URLMask)
	if _, has := proxy.User.Password(); has {
		masked.User = url.UserPassword(URLMask, URLMask)
	}
	return promconfig.URL{URL: &masked}
}

// tenantHeader names a tenant. It decides where samples go and is no secret; any other header may be one.
const tenantHeader = "X-Scope-Orgid"

func maskHeaders(headers map[string]string) map[string]string {
	masked := maskValues(headers)
	for name, value := range headers {
		if http.CanonicalHeaderKey(name) == tenantHeader {
			masked[name] = value
		}
	}
	return masked
}

func maskValues(values map[string]string) map[string]string {
	if values == nil {
		return nil
	}
	masked := make(map[string]string, len(values))
	for name := range values {
		masked[name] = secretMask
	}
	return masked
}

func maskHTTPHeaders(h *promconfig.Headers) *promconfig.Headers {
	if h == nil {
		return nil
	}
	masked := &promconfig.Headers{Headers: make(map[string]promconfig.Header, len(h.Headers))}
	for name, header := range h.Headers {
		if http.CanonicalHeaderKey(name) != tenantHeader {
			header.Secrets = append(make([]promconfig.Secret, 0, len(header.Values)+len(header.Secrets)), header.Secrets...)
			for range header.Values {
				header.Secrets = append(header.Secrets, secretMask)
			}
			header.Values = nil
		}
		masked.Headers[name] = header
	}
	return masked
}

// sensitiveParameter matches names of URL parameters whose values are not shown. InfluxDB calls its password p.
var sensitiveParameter = regexp.MustCompile(`(?i)(pass|pwd|secret|token|key|auth|cred|sig|^p$)`)

// maskAfterColon hides what follows a colon in a key. Without a space after the colon, YAML takes the value for a part of the key.
func maskAfterColon(key string) string {
	if name, _, found := strings.Cut(key, ":"); found {
		return name + ":" + secretMask
	}
	return key
}

// URLMask stands for a secret in a URL.
const URLMask = urlkey.Mask

// ShowURL returns a URL for a message: RedactURL's result, with generated keys masked too.
func ShowURL(raw string) string { return urlkey.Hide(RedactURL(raw)) }

var urlInText = regexp.MustCompile(`(?i)https?://\S*[^\s'",\]]`)

// HideKeys masks the generated keys in all URLs of a text.
func HideKeys(text string) string { return urlInText.ReplaceAllStringFunc(text, urlkey.Hide) }

// RedactURL returns a URL that can be committed and hashed. It hides the password, and the values of parameters whose names suggest
// a secret. A text that is no URL is masked completely. Releases compare the result, so it must not change; see ShowURL.
func RedactURL(raw string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" && strings.Contains(raw, "@") {
		return secretMask
	}
	if _, ok := u.User.Password(); ok {
		u.User = url.UserPassword(u.User.Username(), URLMask)
	} else if u.User != nil { // a user without a password is a token
		u.User = url.User(URLMask)
	}
	query := u.Query()
	changed := false
	for name, values := range query {
		if !sensitiveParameter.MatchString(name) {
			continue
		}
		for i := range values {
			values[i] = URLMask
		}
		changed = true
	}
	if changed {
		u.RawQuery = query.Encode()
	}
	return u.String()
}
