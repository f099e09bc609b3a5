package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	_ "net/http/pprof" // adds its routes to http.DefaultServeMux
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sys/unix"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/server/admin"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/failover"
	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/server/status"
	"github.com/highlander-io/highlander/server/web"
)

const (
	headerTimeout = 10 * time.Second // for reading the headers of a request
	idleTimeout   = 5 * time.Minute
	// bodyTimeout bounds the time for reading the body of a request. Without it, net/http would wait for ever for a body that no handler
	// reads. For writes, ingest sets a deadline of its own.
	bodyTimeout    = 30 * time.Second
	headerBytesMax = 64 << 10
	// answerTimeout bounds the time from the headers of a request to the end of its answer. It is long enough for a write to arrive and to
	// be committed. It closes the connection of a client that does not read its answer.
	answerTimeout = 2 * time.Minute

	// webConnectionsMax bounds the connections of the web port, idle ones included.
	webConnectionsMax = 8192
	// adminConnectionsMax bounds the connections of the admin socket.
	adminConnectionsMax = 64
)

// openPorts opens the web port and the admin socket. They answer requests after Run is called.
func (s *Server) openPorts() error {
	c := s.Config()
	port, err := net.Listen("tcp", c.Web.ListenAddress)
	if err != nil {
		return fmt.Errorf("web.listen_address: %w", err)
	}
	s.web = listener.New("web port", port, webConnectionLimit(), s.webServer())
	s.web.Rejections = &listener.Rejections{Now: s.options.Now}
	s.web.ObserveDenied = s.ingest.ObserveDenied
	s.web.ProbePaths = web.ProbePaths(c.Web)
	s.onClose("web port", s.web.Close)
	socket, err := listenAdminWhenPossible(c.Storage.Path, s.logger)
	if err != nil {
		return err
	}
	s.admin = listener.New("admin socket", socket, adminConnectionsMax, &http.Server{Handler: s.socketRoutes(), ReadHeaderTimeout: headerTimeout})
	s.onClose("admin socket", s.admin.Close)
	return nil
}

func (s *Server) webServer() *http.Server {
	return &http.Server{
		Handler:           s.webRoutes(),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       bodyTimeout,
		WriteTimeout:      answerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          slog.NewLogLogger(s.logger.Handler(), slog.LevelDebug),
	}
}

// webConnectionLimit returns the limit of connections to the web port. It is at most half of the files that the process may open: the log
// needs the rest.
func webConnectionLimit() int {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil || files.Cur/2 > webConnectionsMax {
		return webConnectionsMax
	}
	return int(files.Cur / 2)
}

// listenAdmin opens the admin socket. This process has locked the data directory, so an existing socket file is left over from an earlier
// process.
func listenAdmin(dir string) (net.Listener, error) {
	path := api.AdminSocket(dir)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("admin socket: remove the socket of the last run: %w", err)
	}
	var listener net.Listener
	err := disk.WithSocketSpare(dir, func() (err error) {
		listener, err = net.Listen("unix", path)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("admin socket: %w (a socket's path may have at most 107 bytes)", err)
	}
	if err := os.Chmod(path, 0o660); err != nil {
		return nil, errors.Join(fmt.Errorf("admin socket: %w", err), listener.Close())
	}
	return listener, nil
}

func (s *Server) webRoutes() http.Handler {
	return web.New(web.Deps{
		Config: s.Config, Writes: s.ingest, IsLeader: s.node.IsLeader, Reload: s.reloader.Reload, State: s.state,
		Gate: s.gate, Reporter: s.reporter, Registry: s.registry, Now: s.options.Now,
	})
}

func (s *Server) adminRoutes() *http.ServeMux {
	return admin.New(admin.Deps{
		Config: s.Config, ConfigFile: s.options.ConfigFile, Identity: s.dir.Identity, Node: s.node, State: s.state,
		Proofs: s.proofs(),
		Ingest: s.ingest, Egress: s.egress, Reporter: s.reporter, Commit: s.commitAtBaseLevel, Now: s.options.Now,
		Logger: s.logger, ExpandsEnv: s.options.ExpandEnv != nil, Leases: s.leases,
	})
}

// socketRoutes returns the handler of the admin socket: the admin commands, and the reload, metrics and profiles of the process.
func (s *Server) socketRoutes() http.Handler {
	mux := s.adminRoutes()
	mux.Handle("/debug/pprof/", http.DefaultServeMux)
	mux.HandleFunc("POST "+api.ReloadPath, s.reloader.serveReload)
	mux.Handle("GET "+api.MetricsPath, promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}))
	return mux
}

// peerRoutes returns the handler of the cluster port for requests of other nodes. It has the admin commands, because a follower forwards
// some of them to the leader.
func (s *Server) peerRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST "+ingest.ForwardPath, s.ingest.ForwardHandler())
	mux.HandleFunc("POST "+ingest.DeniedPath, s.ingest.ServeDenied)
	mux.Handle(ingest.StandbyPath, s.ingest.StandbyHandler())
	mux.HandleFunc("GET "+status.LocalPath, s.reporter.ServeLocal)
	mux.Handle("POST "+failover.Path, s.failover)
	mux.Handle(admin.Prefix, s.adminRoutes())
	return mux
}

const socketRetryInterval = 250 * time.Millisecond

// listenAdminWhenPossible is like listenAdmin, but a full disk only delays the socket. The node must start in order to
// deliver its backlog, which frees space.
func listenAdminWhenPossible(dir string, logger *slog.Logger) (net.Listener, error) {
	socket, err := listenAdmin(dir)
	if !disk.IsFull(err) {
		return socket, err
	}
	logger.Warn("the disk has no space for the admin socket; until it has, use `highlander status --url`")
	return &delayedSocket{dir: dir}, nil
}

// delayedSocket is a listener that creates the admin socket as soon as the disk has space for it.
type delayedSocket struct {
	dir string

	mu       sync.Mutex
	socket   net.Listener
	isClosed bool
}

func (d *delayedSocket) Accept() (net.Conn, error) {
	for {
		socket, err := d.open()
		if err == nil {
			return socket.Accept()
		}
		if !disk.IsFull(err) {
			return nil, err
		}
		time.Sleep(socketRetryInterval)
	}
}

func (d *delayedSocket) open() (_ net.Listener, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isClosed {
		return nil, net.ErrClosed
	}
	if d.socket == nil {
		d.socket, err = listenAdmin(d.dir)
	}
	return d.socket, err
}

func (d *delayedSocket) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isClosed = true
	if d.socket == nil {
		return nil
	}
	return d.socket.Close()
}

func (d *delayedSocket) Addr() net.Addr {
	return &net.UnixAddr{Name: api.AdminSocket(d.dir), Net: "unix"}
}
