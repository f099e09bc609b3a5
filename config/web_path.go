package config

import (
	"cmp"
	"net/url"
	"path"
	"strings"
)

// ExternalPath returns the path under which browsers reach the web port: the path of web.external_url, or else
// web.route_prefix. It is URL-escaped, and has no trailing slash.
func (w Web) ExternalPath() string {
	if w.ExternalURL == "" {
		return (&url.URL{Path: w.PathPrefix()}).EscapedPath()
	}
	return (&url.URL{Path: cleanPrefix(w.pathOfExternalURL())}).EscapedPath()
}

// PathPrefix returns the prefix of all routes, without a trailing slash: web.route_prefix, or else the path of
// web.external_url.
func (w Web) PathPrefix() string { return cleanPrefix(cmp.Or(w.RoutePrefix, w.pathOfExternalURL())) }

func (w Web) pathOfExternalURL() string {
	u, err := url.Parse(w.ExternalURL)
	if err != nil {
		return "" // Validate reports it
	}
	return u.Path
}

func cleanPrefix(prefix string) string { return strings.TrimSuffix(path.Clean("/"+prefix), "/") }

func validateWebPaths(c *checker) {
	if raw := c.Web.ExternalURL; raw != "" {
		u, err := url.Parse(raw)
		isWeb := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
		if isPath := err == nil && strings.HasPrefix(raw, "/"); !isWeb && !isPath || u.User != nil {
			c.fail("web.external_url", "expected a URL such as https://ops.example/highlander, got %q", RedactURL(raw))
		}
	}
	if prefix := c.Web.RoutePrefix; strings.ContainsAny(prefix, "?#") || strings.Contains(prefix, "://") {
		c.fail("web.route_prefix", "expected a path such as /highlander, got %q", prefix)
	}
}
