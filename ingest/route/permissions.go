package route

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// Client is the sender of a request, as the web port has authenticated it.
type Client struct {
	User         string   // the authenticated user; empty if there is none
	Certificates []string // names in the client's verified certificate
}

// Permission says to which tenants and groups some clients may write. All fields are patterns, in which * stands for any text.
type Permission struct {
	Users, Certificates []string // patterns of user names and of names in certificates; a client must match one of them
	Tenants, Groups     []string
}

// checkPermission returns an error if the client may not write to the group. Only the first permission that matches the client counts.
// Metadata without a source has no group, so only its tenant is checked.
func (e *Envelope) checkPermission(to *tracker.Request) error {
	o, c := e.Routing, &e.Client
	if len(o.Permissions) == 0 {
		return nil
	}
	i := slices.IndexFunc(o.Permissions, func(p Permission) bool {
		return MatchesAny(p.Users, c.User) || slices.ContainsFunc(c.Certificates, func(name string) bool { return MatchesAny(p.Certificates, name) })
	})
	if i >= 0 && MatchesAny(o.Permissions[i].Tenants, to.Group.Tenant) && (to.Source == "" || MatchesAny(o.Permissions[i].Groups, to.Group.Name)) {
		return nil
	}
	return Refuse(Forbidden, fmt.Sprintf("%s may not write to group %q of tenant %q: web.permissions does not allow it", c, to.Group.Name, to.Group.Tenant))
}

// authorize is checkPermission for samples, which their sender may now drop.
func (r *Router) authorize(rq *Request, owner *tracker.Request) error {
	err := rq.checkPermission(owner)
	if err != nil {
		r.deps.Denied(*owner)
	}
	return err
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

// MatchesAny reports whether a name matches one of the patterns, in which each * stands for any text.
func MatchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchesPattern(pattern, name) })
}

// matchesPattern reports whether the whole name matches a pattern in which each * stands for any text. Unlike in
// path.Match, no other character is special, and * also matches a slash.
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

// CheckAccess returns an error if the client may not write to a group. If the group has no name, only its tenant is
// checked.
func (e *Envelope) CheckAccess(id fsm.GroupID) error {
	return e.checkPermission(&tracker.Request{Group: id, Source: id.Name}) // any source makes it check the group
}
