package ingest

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"

	"github.com/highlander-io/highlander/ingest/route"
)

// Client is the sender of a request, as the web port has authenticated it.
type Client = route.Client

// Permission says to which tenants and groups some clients may write. All fields are patterns, in which * stands for any text.
type Permission = route.Permission

// MatchesAny says whether a name matches one of the patterns, in which each * stands for any text.
func MatchesAny(patterns []string, name string) bool { return route.MatchesAny(patterns, name) }

type clientKey struct{}

// WithClient adds the client of a request to its context.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// headerClient is the header in which a follower names the client of a forwarded request. Only the cluster port reads this header, so
// clients cannot use it.
const headerClient = "X-Highlander-Client"

// identifyClient returns the client of a request, and its host. For a forwarded request, headerClient names the client.
func identifyClient(r *http.Request, forwarded bool) (c Client, host string) {
	if !forwarded {
		c, _ = r.Context().Value(clientKey{}).(Client)
		return c, hostWithoutPort(r.RemoteAddr)
	}
	values, err := url.ParseQuery(r.Header.Get(headerClient))
	if err != nil {
		values = nil // an unknown client has the fewest permissions
	}
	return Client{User: values.Get("user"), Certificates: values["certificate"]}, hostWithoutPort(values.Get("host"))
}

// encodeClient returns a client as a value for headerClient.
func encodeClient(c Client, host string) string {
	return url.Values{"host": {host}, "user": {c.User}, "certificate": c.Certificates}.Encode()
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
	if host == "" || route.CheckName(host) != nil {
		return "unknown"
	}
	return host
}
