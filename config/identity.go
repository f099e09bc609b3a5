package config

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Identity has hashes of the settings that decide whose samples a destination's requests become. Each covers the one
// before. They are stored in the replicated state, so their computation never changes.
type Identity struct {
	// Tenant covers the tenant that the destination writes to and is verified at.
	Tenant string
	// Account also covers the user, and the URL's path and query.
	Account string
	// Login also covers headers, tokens, certificates and cloud identities, each of which may be all that selects the
	// account. It ignores the password, the proxy and the CA, which an operator may correct during an outage.
	Login string
}

// Identities returns the identity of each destination.
func (c *Config) Identities() []Identity {
	list := make([]Identity, len(c.RemoteWrite))
	for i := range c.RemoteWrite {
		r := &c.RemoteWrite[i]
		h := &r.HTTP
		list[i] = Identity{Tenant: c.tenantHash(r), Account: c.accountHash(r)}
		public := []string{list[i].Account, h.TLSConfig.Cert, h.TLSConfig.CertFile}
		if b := h.BasicAuth; b != nil {
			public = append(public, b.UsernameFile)
		}
		if a := h.Authorization; a != nil {
			public = append(public, a.CredentialsFile)
		}
		if o := h.OAuth2; o != nil {
			public = slices.Concat(public, []string{"oauth2", o.ClientID, RedactURL(o.TokenURL)}, o.Scopes)
		}
		if s := r.SigV4; s != nil {
			public = append(public, "sigv4", s.Region, s.AccessKey, s.Profile, s.RoleARN)
		}
		if r.AzureAD != nil {
			public = append(public, yamlOf(r.AzureAD)) // without its secret
		}
		list[i].Login = hashOf(quotedLine(append(public, slowHash(hostOf(r.URL), c.tokensOf(r)...))...))
	}
	return list
}

func hostOf(address string) string {
	if parsed, err := url.Parse(address); err == nil {
		return parsed.Host
	}
	return ""
}

// tokensOf lists the token of a destination, and the headers and parameters that may have one.
func (c *Config) tokensOf(r *RemoteWrite) (lines []string) {
	if a := r.HTTP.Authorization; a != nil && a.Credentials != "" {
		lines = append(lines, quotedLine("token", string(a.Credentials)))
	}
	if o := r.HTTP.OAuth2; o != nil && len(o.EndpointParams) > 0 {
		lines = append(lines, fmt.Sprintf("%q", o.EndpointParams))
	}
	for name, values := range headersOf(r) {
		if !c.isTenantHeader(r, name) {
			lines = append(lines, quotedLine(append([]string{name}, values...)...))
		}
	}
	if r.HTTP.HTTPHeaders != nil {
		for name, header := range r.HTTP.HTTPHeaders.Headers {
			if len(header.Secrets)+len(header.Files) > 0 {
				lines = append(lines, fmt.Sprintf("%q %q %q", http.CanonicalHeaderKey(name), header.Secrets, header.Files))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// slowHashes has the results of slowHash by a fast hash of its arguments, so that a reload computes only new ones.
var slowHashes sync.Map

// slowHash returns a hash of secrets that is expensive to try guesses against, and too short to confirm one among billions.
func slowHash(salt string, secrets ...string) string {
	const rounds, bytes = 20_000, 4
	if len(secrets) == 0 {
		return ""
	}
	text := quotedLine(secrets...)
	compute, _ := slowHashes.LoadOrStore(hashOf(salt+text), sync.OnceValue(func() string {
		key, err := pbkdf2.Key(sha256.New, text, []byte("highlander login "+salt), rounds, 16) // FIPS mode refuses shorter keys
		if err != nil {
			panic("BUG: " + err.Error())
		}
		return hex.EncodeToString(key[:bytes])
	}))
	return compute.(func() string)() //nolint:forcetypeassert // the map has no other values
}

// headersOf returns the headers whose values are in the configuration, except for secrets.
func headersOf(r *RemoteWrite) map[string][]string {
	headers := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		headers[http.CanonicalHeaderKey(name)] = []string{r.Headers[name]}
	}
	if r.HTTP.HTTPHeaders != nil {
		for name, header := range r.HTTP.HTTPHeaders.Headers {
			name = http.CanonicalHeaderKey(name)
			headers[name] = append(headers[name], header.Values...)
		}
	}
	return headers
}

func (c *Config) isTenantHeader(r *RemoteWrite, header string) bool {
	return c.namesTenant(r, header) || strings.EqualFold(header, "X-Scope-OrgID")
}

// accountInURL matches the tenant in the write URL of a VictoriaMetrics cluster.
var accountInURL = regexp.MustCompile(`/insert/[\d:]+/`)

// tenantHash ignores other headers, which may contain credentials that are replaced regularly, and the rest of the URL,
// which may be another way to the same storage.
func (c *Config) tenantHash(r *RemoteWrite) string {
	lines := []string{quotedLine("account", accountInURL.FindString(r.URL), c.VerifyOf(r.Name).Tenant)}
	for name, values := range headersOf(r) {
		if c.isTenantHeader(r, name) {
			lines = append(lines, quotedLine(append([]string{name}, values...)...))
		}
	}
	slices.Sort(lines)
	return hashOf(strings.Join(lines, "\n"))
}

func (c *Config) accountHash(r *RemoteWrite) string {
	parts := []string{c.tenantHash(r)}
	if address, err := url.Parse(r.URL); err == nil {
		parts = append(parts, address.EscapedPath())
		if user := address.User.Username(); user != "" || address.RawQuery != "" { // either may have a token
			parts = append(parts, slowHash(address.Path, user, address.RawQuery))
		}
	}
	if r.HTTP.BasicAuth != nil {
		parts = append(parts, r.HTTP.BasicAuth.Username)
	}
	return hashOf(quotedLine(parts...))
}

// AccountHashOf1130 returns the hash by which the file rules.json of release 1.13.0 names an account.
func (c *Config) AccountHashOf1130(r *RemoteWrite) string {
	parts := []string{c.tenantHash(r)}
	if address, err := url.Parse(r.URL); err == nil {
		parts = append(parts, address.User.Username(), address.RequestURI())
	}
	if r.HTTP.BasicAuth != nil {
		parts = append(parts, r.HTTP.BasicAuth.Username)
	}
	return hashOf(quotedLine(parts...))
}
