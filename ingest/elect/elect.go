// Package elect chooses the current source of each group. It collects the facts from the tracker and the standby buffer,
// asks the rules of package fsm, and proposes the switchover, which package merge then carries out.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - switchover rule: the pure functions of package fsm that decide which source should be current.
//   - valid series: a series that was not rejected when its request was decoded. Its Reason is empty.
//   - survey: the addresses that have been found in a standby's buffered requests so far.
package elect

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// State is the part of the replicated state that an Elector reads.
type State interface {
	NewestFilled(id fsm.GroupID) int64
	LogClock() int64
	Current(id fsm.GroupID) (source string, epoch uint64, ok bool)
	NewestAccepted(id fsm.GroupID) int64
	Group(id fsm.GroupID) (fsm.Group, bool)
	MarginStart() uint64
	UnsettledGroups() map[fsm.GroupID]bool
}

// Merger carries out switchovers.
type Merger interface {
	// StartSwitchover reports whether a group has an unfinished switchover, and starts that switchover if it is new.
	StartSwitchover(id fsm.GroupID) bool
}

// Deps are the parts of the node that an Elector uses.
type Deps struct {
	State    State
	Tracker  *tracker.Tracker
	Standbys *standby.Buffer
	// Ready is closed when the standby buffer also has the requests that were only on other nodes.
	Ready    <-chan struct{}
	Recent   *logscan.Reader
	Unlogged *logscan.Unlogged
	Log      *commit.Log
	Merger   Merger
	Now      func() time.Time
	Logger   *slog.Logger
	Lines    *rate.Limiter // limits log lines about events that a client can cause very often
}

// Elector does the work of this package for all groups, during one leadership.
type Elector struct {
	deps  Deps
	since time.Time

	learning   chan struct{} // locked while learnIntervals runs; guards hasLearned
	hasLearned bool

	surveying chan struct{} // locked while the standby buffer is read; guards surveys
	surveys   map[standby.Source]*survey
}

// New returns the Elector for a node that was just elected.
func New(d Deps) *Elector {
	return &Elector{
		deps: d, since: d.Now(), learning: make(chan struct{}, 1),
		surveying: make(chan struct{}, 1), surveys: map[standby.Source]*survey{},
	}
}
