// Package route determines the source of a request's series, whether the client may write them, and whether the source
// is current. It passes the request to package merge, reports its observations to the tracker, and builds the answer.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - share: the series of one source, in a body that has several sources.
//   - without a source: metadata or series that are accepted whichever source is current (NeverCurrent).
//   - audit: the tracker's check that all paths of a server send the same samples.
//   - scrape: the hash of a series and the time of one of its samples (tracker.Scrape), usually of `up`.
//   - seen: the tracker's record of a request's source (Request.seen).
package route

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/elect"
	"github.com/highlander-io/highlander/ingest/merge"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// State is the part of the replicated state that a Router reads.
type State interface {
	TenantState
	Current(id fsm.GroupID) (source string, epoch uint64, ok bool)
}

// Deps are the parts of the node that a Router uses.
type Deps struct {
	State    State
	Tracker  *tracker.Tracker
	Elector  *elect.Elector
	Merger   *merge.Merger
	Log      *commit.Log
	Counters *commit.Counters
	// Confirm returns nil if a majority confirms that no other leader was elected before the call.
	Confirm         func(context.Context) error
	GroupGate       func(fsm.GroupID) error // returns an error while this group cannot write, but others can
	Denied          func(tracker.Request)   // is told of each source whose samples all get 400 or 403
	Now             func() time.Time
	StandbysDecoded prometheus.Counter
}

// Router does the work of this package, during one leadership.
type Router struct {
	deps    Deps
	ignored recentlyIgnored
}

// New returns the Router for a node that was just elected.
func New(d Deps) *Router {
	return &Router{deps: d, ignored: recentlyIgnored{byName: map[string]Ignored{}}}
}
