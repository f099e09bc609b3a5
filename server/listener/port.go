// Package listener serves HTTP at one address, and protects the node from its clients: a port has a limited number of connections, and
// passwords that were correct once do not wait behind wrong ones. Prometheus' toolkit makes the TLS configuration from the web
// configuration file.
package listener

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/exporter-toolkit/web"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/ingest"
)

// Port is a listener and the HTTP server that answers there.
type Port struct {
	// Rejections, if set before Serve, gets the write requests that this port rejects.
	Rejections *Rejections

	// ProbePaths respond with their status alone to a GET or HEAD request without a password. Set it before Serve.
	ProbePaths []string

	// ObserveDenied, if set before Serve together with Rejections, gets each write before this port responds with a
	// status from 401 to 499. It reports whether the request names a known source.
	ObserveDenied func(http.ResponseWriter, *http.Request) bool

	name        string // name of the port in errors
	listener    net.Listener
	server      *http.Server
	connections *connections
	files       atomic.Pointer[webFiles] // nil without a web configuration file
	isServing   atomic.Bool              // files has been set
}

// New returns a port that allows connectionsMax connections. It answers requests after Serve is called.
func New(name string, listener net.Listener, connectionsMax int, server *http.Server) *Port {
	p := &Port{name: name, listener: listener, server: server}
	p.connections = &connections{max: connectionsMax, open: map[net.Conn]*list.Element{}, ofHost: map[netip.Addr]int{}}
	server.ConnState = p.connections.noteState
	return p
}

// Address returns the address of the listener. If the configuration says port 0, it has the port that the system has chosen.
func (p *Port) Address() string { return p.listener.Addr().String() }

// Connections returns how many connections are open, and how many were closed because there were too many.
func (p *Port) Connections() (open int, refused uint64) {
	p.connections.mu.Lock()
	defer p.connections.mu.Unlock()
	return len(p.connections.open), p.connections.refused
}

// Serve answers until the port is closed. configFile is a web configuration file, or empty.
func (p *Port) Serve(configFile string, logger *slog.Logger) error {
	err := p.serve(configFile, logger)
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("%s: %w", p.name, err)
}

func (p *Port) serve(configFile string, logger *slog.Logger) error {
	if configFile != "" {
		files, routes := &webFiles{path: configFile}, p.server.Handler
		if _, err := files.readFile(); err != nil {
			return err
		}
		err := web.Serve(closedListener{p.listener}, p.server, &web.FlagConfig{WebConfigFile: &configFile}, logger)
		if !errors.Is(err, errUnopened) {
			return err
		}
		checked := newCredentials(files, routes)
		checked.probePaths = p.ProbePaths
		p.server.Handler = checked // instead of the toolkit's handler
		p.files.Store(files)
	}
	p.isServing.Store(true)
	if p.Rejections != nil {
		p.Rejections.isUser = p.isUser
		p.Rejections.observeDenied = p.ObserveDenied
		p.server.Handler = p.Rejections.watchAnswers(p.server.Handler)
	}
	p.server.Handler = ingest.Advertise(p.server.Handler)
	if p.server.TLSConfig != nil && p.server.TLSConfig.GetConfigForClient != nil {
		return p.server.ServeTLS(p.listener, "", "")
	}
	return p.server.Serve(p.listener)
}

// CheckFile returns an error if the port cannot use its web configuration file as it is now. The last good passwords then stay in force.
// Errors that wrap ErrClosed keep all clients out.
func (p *Port) CheckFile() error {
	files := p.files.Load()
	if files == nil {
		return nil
	}
	good, err := files.readFile()
	if err != nil && len(good.Users) == 0 {
		return fmt.Errorf("%w: %w", ErrClosed, err)
	}
	if err == nil {
		err = web.Validate(files.path)
	}
	if err != nil && good.HasTLS() {
		if _, broken := p.server.TLSConfig.GetConfigForClient(nil); broken != nil {
			return fmt.Errorf("%w: %w", ErrClosed, err)
		}
	}
	return err
}

// LoginHashes returns config.WebFile.LoginHashes of the settings in force. It returns nil until the port serves.
func (p *Port) LoginHashes() map[string]string {
	if !p.isServing.Load() {
		return nil
	}
	files := p.files.Load()
	if files == nil {
		return new(config.WebFile).LoginHashes("")
	}
	file, _ := files.readFile() // after an error, this is the last valid file
	return file.LoginHashes(filepath.Dir(files.path))
}

// ErrClosed means that all TLS handshakes fail, or that all requests get 503.
var ErrClosed = errors.New("the port cannot serve new clients")

// closedListener accepts no connection. With it, the toolkit prepares the HTTP server for TLS, and returns at once.
type closedListener struct{ net.Listener }

var errUnopened = errors.New("the port is not open yet")

func (closedListener) Accept() (net.Conn, error) { return nil, errUnopened }

func (closedListener) Close() error { return nil }

// ShutDown closes the port when all answers in progress are sent, or when limit has passed.
func (p *Port) ShutDown(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := p.server.Shutdown(ctx); err != nil {
		return p.server.Close()
	}
	return nil
}

// Close closes the listener, even if Serve was never called.
func (p *Port) Close() error {
	if err := p.listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
