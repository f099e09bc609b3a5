// Package web handles the requests of the web port: status page, health checks, metrics and reload. Only writes change
// anything there, and reload if it is enabled.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//	document  the status of the cluster (api.Document), from which the page is made
//	level     the CSS class that colours a part of the page: good, dim, warning or critical
//	flow      the diagram of groups, nodes and destinations
//	part      a box or an arrow of the flow diagram
//	exit      a destination's box in the flow diagram, with the arrow to it
//	row       a group's entry in the table of groups, or a timeline of gaps
//	runbook   the page of the manual that says what to do about each kind of problem
package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/admission"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/server/status"
	"github.com/highlander-io/highlander/server/uptime"
)

// Deps is what the handler needs of the node.
type Deps struct {
	Config   func() *config.Config // returns the configuration in force
	Writes   http.Handler
	IsLeader func() bool
	Reload   func() error
	State    *fsm.FSM
	Gate     *admission.Gate
	Reporter *status.Reporter
	Registry *prometheus.Registry
	Now      func() time.Time
}

type webHandler struct{ deps Deps }

// New returns the handler of the web port.
func New(deps Deps) http.Handler {
	return plainByDefault(belowPrefix(deps.Config().Web, refuseOtherSites((&webHandler{deps}).routes())))
}

// refuseOtherSites keeps a page of another site from making a browser write or reload. A request with a
// Content-Encoding always passes: every sender sets that header, and a page can set it only if a proxy allows that.
func refuseOtherSites(next http.Handler) http.Handler {
	checked := http.NewCrossOriginProtection().Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Encoding") != "" {
			next.ServeHTTP(w, r)
			return
		}
		checked.ServeHTTP(w, r)
	})
}

// ProbePaths returns the paths that need no password, because Kubernetes and load balancers send none.
func ProbePaths(web config.Web) []string {
	prefix := web.PathPrefix()
	return []string{prefix + "/-/healthy", prefix + "/-/ready", prefix + "/-/leader"}
}

// plainByDefault makes a response plain text unless its handler names another type. Responses repeat names and errors
// of senders and storages, and neither net/http nor a browser may guess from those that they are HTML.
func plainByDefault(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		next.ServeHTTP(w, r)
	})
}

// writePaths are the paths on which Prometheus, Cortex, Mimir, Thanos and VictoriaMetrics take remote writes. So a sender can move to
// highlander by changing only the host in its URL.
var writePaths = []string{"/api/v1/write", "/api/v1/push", "/api/prom/push", "/api/v1/receive", "/write"}

const (
	// readersMax bounds how many status documents and scrapes are served at once. Each answer may have megabytes.
	readersMax = 32
	// readersPerClientMax bounds how many of them one client address may request at once.
	readersPerClientMax = 8
)

// adviseOnVminsertPath answers a sender that has kept the path of a VictoriaMetrics cluster, which names an account.
func adviseOnVminsertPath(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "highlander accepts writes at /api/v1/write. Put vminsert's path, with its account, into the url of the destination. "+
		"For several accounts, use /insert/multitenant/prometheus/api/v1/write there, and give each sender the external label "+
		"vm_account_id.", http.StatusNotFound)
}

func (h *webHandler) routes() http.Handler {
	// A browser decodes zstd only in large blocks, so the page's script could not tell a slow link from a dead one.
	compress, _ := gzhttp.NewWrapper(gzhttp.EnableZstd(false)) // it fails only for invalid options
	mux := http.NewServeMux()
	for _, path := range writePaths {
		mux.Handle(path, h.deps.Writes)
	}
	for pattern, handler := range map[string]http.Handler{
		"GET /{$}":                        compress(http.HandlerFunc(h.servePage)),
		"GET /api/v1/status":              http.HandlerFunc(h.deps.Reporter.ServeStatus),
		"GET /api/v1/gaps":                http.HandlerFunc(h.deps.Reporter.ServeGaps),
		"GET /api/v1/top":                 http.HandlerFunc(h.deps.Reporter.Meter.ServeTop),
		"GET /api/v1/destination/history": uptime.Handler(h.deps.State, h.deps.Now),
		"GET /metrics":                    promhttp.HandlerFor(h.deps.Registry, promhttp.HandlerOpts{Registry: h.deps.Registry}),
	} {
		mux.Handle(pattern, listener.LimitRequests(readersMax, readersPerClientMax, listener.BuildOneAtATime(handler)))
	}
	manual := listener.LimitRequests(readersMax, readersPerClientMax, compress(http.HandlerFunc(serveManual)))
	mux.Handle("GET /runbook", manual)
	mux.Handle("GET /docs/{file...}", manual)
	mux.HandleFunc("GET /docs", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Location", "docs/") // the redirect of ServeMux would lose the route prefix
		w.WriteHeader(http.StatusFound)
	})
	mux.HandleFunc("POST /insert/", adviseOnVminsertPath)
	mux.HandleFunc("GET /-/healthy", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintln(w, "highlander is healthy.")
	})
	mux.HandleFunc("GET /-/ready", h.serveReady)
	mux.HandleFunc("GET /-/leader", h.serveLeader)
	mux.HandleFunc("GET /-/current", h.serveCurrent)
	mux.HandleFunc("POST /-/reload", h.serveReload)
	mux.HandleFunc("PUT /-/reload", h.serveReload)
	return mux
}

// serveReady answers 200 when this node should get traffic.
func (h *webHandler) serveReady(w http.ResponseWriter, _ *http.Request) {
	if err := h.deps.Gate.Ready(); err != nil {
		http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = fmt.Fprintln(w, "highlander is ready.")
}

// serveLeader answers 200 on the leader alone, for the health checks of load balancers. A write request that is sent there need not be
// forwarded.
func (h *webHandler) serveLeader(w http.ResponseWriter, _ *http.Request) {
	switch {
	case h.deps.Gate.IsStopping():
		http.Error(w, admission.ErrStopping.Error(), http.StatusServiceUnavailable)
	case !h.deps.IsLeader():
		http.Error(w, "this node is not the leader", http.StatusServiceUnavailable)
	default:
		_, _ = fmt.Fprintln(w, "this node is the leader.")
	}
}

// serveCurrent answers 200 for the source of a group that queries should go to, and 503 for all others. So a load balancer can choose the
// Prometheus server to query. Every node can answer, even without a leader: load balancers must not change to another server while
// highlander elects a leader.
func (h *webHandler) serveCurrent(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	id, source := fsm.GroupID{Tenant: query.Get("tenant"), Name: query.Get("group")}, query.Get("source")
	if id.Name == "" || source == "" {
		http.Error(w, "group and source must be given: /-/current?group=GROUP&source=SOURCE, and &tenant=TENANT if there are tenants", http.StatusBadRequest)
		return
	}
	group, _ := h.deps.State.Group(id)
	switch chosen := chooseForQueries(fsm.ServerOf(group.Current), h.deps.Reporter.SourceStatus(group)); chosen {
	case source:
		_, _ = fmt.Fprintf(w, "%s is the source to query.\n", source)
	case "":
		http.Error(w, fmt.Sprintf("group %q is not known", id.Name), http.StatusServiceUnavailable)
	default:
		http.Error(w, fmt.Sprintf("%s is the source to query", chosen), http.StatusServiceUnavailable)
	}
}

// chooseForQueries returns the current source. While it is silent, it returns the standby with the highest weight, or the first by name
// among equals. The age of a standby's samples does not count, because it changes with each scrape. The current source is silent if a
// standby's last request came much later than its own. The clocks of the nodes are not used, because they may differ.
func chooseForQueries(current string, sources []api.SourceStatus) string {
	at := slices.IndexFunc(sources, func(s api.SourceStatus) bool { return s.Name == current })
	if at < 0 || sources[at].LastRequestAt.IsZero() {
		return current
	}
	best := &sources[at]
	for i := range sources {
		standby := &sources[i]
		if standby.State != "standby" || !sources[at].IsSilent(standby.LastRequestAt) {
			continue
		}
		if best == &sources[at] || cmp.Or(cmp.Compare(best.Weight, standby.Weight), strings.Compare(standby.Name, best.Name)) < 0 {
			best = standby
		}
	}
	return best.Name
}

func (h *webHandler) serveReload(w http.ResponseWriter, _ *http.Request) {
	if !h.deps.Config().Web.EnableLifecycle {
		http.Error(w, "reload over HTTP is not enabled: set web.enable_lifecycle, or send SIGHUP", http.StatusForbidden)
		return
	}
	if err := h.deps.Reload(); err != nil {
		http.Error(w, "reload failed: "+err.Error(), http.StatusInternalServerError)
	}
}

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
