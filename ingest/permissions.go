package ingest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/ingest/tracker"
)

// Client is the sender of a request, as the web port has authenticated it.
type Client struct {
	User         string   // the authenticated user; empty if there is none
	Certificates []string // names in the client's verified certificate

	host string // the client's address without the port
}

type clientKey struct{}

// WithClient adds the client of a request to its context.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// Permission says to which tenants and groups some clients may write. All fields are patterns, in which * stands for any text.
type Permission struct {
	Users, Certificates []string // patterns of user names and of names in certificates; a client must match one of them
	Tenants, Groups     []string
}

// checkPermission returns an error if the client may not write to the group. Only the first permission that matches the client counts.
// Metadata without a source has no group, so only its tenant is checked.
func (o *Options) checkPermission(c *Client, to *tracker.Request) error {
	if len(o.Permissions) == 0 {
		return nil
	}
	i := slices.IndexFunc(o.Permissions, func(p Permission) bool {
		return MatchesAny(p.Users, c.User) || slices.ContainsFunc(c.Certificates, func(name string) bool { return MatchesAny(p.Certificates, name) })
	})
	if i >= 0 && MatchesAny(o.Permissions[i].Tenants, to.Group.Tenant) && (to.Source == "" || MatchesAny(o.Permissions[i].Groups, to.Group.Name)) {
		return nil
	}
	return newAnswerError(forbidden, fmt.Sprintf("%s may not write to group %q of tenant %q: web.permissions does not allow it", c, to.Group.Name, to.Group.Tenant))
}

func (c *Client) String() string {
	switch {
	case c.User != "":
		return fmt.Sprintf("user %q", c.User)
	case len(c.Certificates) > 0:
		return fmt.Sprintf("the client with the certificate of %q", c.Certificates[0])
	}
	return "a client without a user or certificate"
}

// MatchesAny says whether a name matches one of the patterns, in which each * stands for any text.
func MatchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchesPattern(pattern, name) })
}

func matchesPattern(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	last := len(parts) - 1
	if last == 0 {
		return pattern == name
	}
	rest, ok := strings.CutPrefix(name, parts[0])
	for _, part := range parts[1:last] {
		if !ok {
			return false
		}
		_, rest, ok = strings.Cut(rest, part)
	}
	return ok && strings.HasSuffix(rest, parts[last])
}

// headerClient is the header in which a follower names the client of a forwarded request. Only the cluster port reads this header, so
// clients cannot use it.
const headerClient = "X-Highlander-Client"

// identifyClient returns the client of a request. For a forwarded request, headerClient names the client.
func identifyClient(r *http.Request, forwarded bool) Client {
	if !forwarded {
		c, _ := r.Context().Value(clientKey{}).(Client)
		c.host = hostWithoutPort(r.RemoteAddr)
		return c
	}
	values, err := url.ParseQuery(r.Header.Get(headerClient))
	if err != nil {
		values = nil // an unknown client has the fewest permissions
	}
	return Client{User: values.Get("user"), Certificates: values["certificate"], host: hostWithoutPort(values.Get("host"))}
}

// encodeHeader returns the client as a value for headerClient.
func (c *Client) encodeHeader() string {
	return url.Values{"host": {c.host}, "user": {c.User}, "certificate": c.Certificates}.Encode()
}

// hostWithoutPort removes the port from a client's address, because the port changes with every connection.
func hostWithoutPort(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = address
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		host = ip.Unmap().String() // an IPv4 address gets the same text on all listeners; the zone of an IPv6 address may be any text
	}
	if host == "" || checkName(host) != nil {
		return "unknown"
	}
	return host
}
