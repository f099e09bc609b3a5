package web

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/highlander-io/highlander/config"
)

// belowPrefix serves routes under web.route_prefix. As in Prometheus, the root path redirects to the status page.
func belowPrefix(web config.Web, routes http.Handler) http.Handler {
	prefix := web.PathPrefix()
	if prefix == "" {
		return routes
	}
	stripped := http.StripPrefix(prefix, routes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch isRead := r.Method == http.MethodGet || r.Method == http.MethodHead; {
		case strings.HasPrefix(r.URL.Path, prefix+"/"):
			stripped.ServeHTTP(w, r)
		case isRead && (r.URL.Path == "/" || r.URL.Path == prefix):
			query := (&url.URL{RawQuery: r.URL.RawQuery}).String()
			http.Redirect(w, r, web.ExternalPath()+"/"+query, http.StatusFound)
		default:
			http.Error(w, "all paths of this node begin with "+prefix+" (web.route_prefix)", http.StatusNotFound)
		}
	})
}

// linkBase returns the prefix for links on the status page. Without web.external_url the links are relative, which also
// works behind most proxies.
func linkBase(web config.Web) string {
	if web.ExternalURL == "" {
		return ""
	}
	return web.ExternalPath() + "/"
}
