package server

import (
	"net/http"

	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/web"
)

const (
	DerivedBytesMin = disk.DerivedBytesMin
	SearchFrom      = web.SearchFrom
	UnconfiguredMax = problems.UnconfiguredMax
)

// MakeRejectionStale acts as if the node had last looked for reasons to reject writes just before its destinations were registered.
func (s *Server) MakeRejectionStale() { s.gate.RejectUntilRegistered() }

// BeginStop takes only the first step of a stop. In a real stop, the web port closes a moment later.
func (s *Server) BeginStop() { s.gate.Stop() }

// NewWebServer returns a server like that of the web port, so that a test can shorten its timeouts.
func (s *Server) NewWebServer() *http.Server { return s.webServer() }

// AdminHandler returns the handler of the admin socket, for requests that an HTTP client refuses to send.
func (s *Server) AdminHandler() http.Handler { return s.socketRoutes() }

// CutoffsFrom returns the index from which the cutoffs of a switchover would be built now.
func (s *Server) CutoffsFrom() uint64 { return s.state.MarginStart() }

// EnforcedMaxBytes returns the size of the log at which writes are rejected. A test cannot fill the disk to observe a derived limit.
func (s *Server) EnforcedMaxBytes() int64 { return s.storage.MaxBytes() }
