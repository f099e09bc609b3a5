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
	list, secrets := make([]Identity, len(c.RemoteWrite)), slowHashes{}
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
			public = slices.Concat(public, []string{"oauth2", o.ClientID, o.TokenURL, fmt.Sprint(o.EndpointParams)}, o.Scopes)
		}
		if s := r.SigV4; s != nil {
			public = append(public, "sigv4", s.Region, s.AccessKey, s.Profile, s.RoleARN)
		}
		if r.AzureAD != nil {
			public = append(public, yamlOf(r.AzureAD)) // without its secret
		}
		list[i].Login = hashOf(quotedLine(append(public, secrets.of(r.URL, c.tokensOf(r)))...))
	}
	return list
}

// tokensOf lists the token of a destination and the headers that may have one.
func (c *Config) tokensOf(r *RemoteWrite) (lines []string) {
	if a := r.HTTP.Authorization; a != nil && a.Credentials != "" {
		lines = append(lines, quotedLine("token", string(a.Credentials)))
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

// slowHashes remembers hashes of secrets, because the destinations of one storage usually share them.
type slowHashes map[string]string

// of returns a hash that is too expensive to try many guesses against, and too short to confirm one among billions.
func (known slowHashes) of(address string, secrets []string) string {
	const rounds, bytes = 200_000, 4
	if len(secrets) == 0 {
		return ""
	}
	salt, text := "highlander login", quotedLine(secrets...)
	if parsed, err := url.Parse(address); err == nil {
		salt += " " + parsed.Host
	}
	if known[salt+text] == "" {
		key, _ := pbkdf2.Key(sha256.New, text, []byte(salt), rounds, bytes) // only a length out of range fails
		known[salt+text] = hex.EncodeToString(key)
	}
	return known[salt+text]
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
		parts = append(parts, address.User.Username(), address.RequestURI())
	}
	if r.HTTP.BasicAuth != nil {
		parts = append(parts, r.HTTP.BasicAuth.Username)
	}
	return hashOf(quotedLine(parts...))
}

// LoginHashOf1130 returns the hash by which the file rules.json of release 1.13.0 names a login. It is "" for a flag.
func (c *Config) LoginHashOf1130(r *RemoteWrite) string {
	if r.Positional {
		return ""
	}
	h := &r.HTTP
	parts := []string{
		c.accountHash(r), fmt.Sprint(r.Headers, h.HTTPHeaders, h.Authorization), h.TLSConfig.Cert, h.TLSConfig.CertFile,
		yamlOf(h.OAuth2), yamlOf(r.SigV4), yamlOf(r.AzureAD),
	}
	if h.BasicAuth != nil && h.BasicAuth.UsernameFile != "" {
		parts = append(parts, h.BasicAuth.UsernameFile)
	}
	return hashOf(quotedLine(parts...))
}
