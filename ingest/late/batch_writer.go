// This part of late writes late batches: samples of standbys that are missing from the log, but older than what the log
// already has. It works in the background. Package late has the rules for gaps and imports.
//
//	writer.go     Writer, and what it needs
//	list.go       what the buffered requests of each server have
//	cycle.go      the work for one server
//	gap.go        a replica's samples of a gap
//	paths.go      which of them another path has already stored
//	imports.go    a replica's old samples of new series
//	unrelated.go  all that a sender without a replica sends out of order
//	backlog.go    the old scrapes of a source that may be a replica
//	write.go      writes them, each sample once
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - listed request: a buffered request of which the Writer keeps a summary. A table shows the Writer the requests
//     that it has decoded. hasLate marks a request with samples that the table has left for late batches.
//   - reach (of a gap): the gap plus the time by which a single target's missing samples may lie further out.
//   - cycle: one pass of the Writer over the requests of one source.
//   - search: one pass over the recent log, for a limited number of series or samples.

package late

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/periodic"
)

// State is the part of the replicated state that a Writer reads.
type State interface {
	Current(id fsm.GroupID) (source string, epoch uint64, ok bool)
	HasHadReplicas(id fsm.GroupID) bool
	Gaps() (gaps []fsm.GapRecord, since int64)
	Leases() map[fsm.GroupID]string
	RecentStart(span time.Duration) uint64
}

var _ State = (*fsm.FSM)(nil)

// Tables gives a Writer access to the tables of fills, which write the samples that are in order.
type Tables interface {
	IsFilling(id fsm.GroupID) bool
	// Inspect calls use with a group's table, at a moment when everything that the table has written is in the log. It
	// does not call use if no table is available.
	Inspect(ctx context.Context, id fsm.GroupID, use func(*fill.Table))
}

// Deps are the parts of the node that a Writer uses.
type Deps struct {
	State    State
	Tables   Tables
	Tracker  *tracker.Tracker
	Standbys *standby.Buffer
	// Ready is closed when the standby buffer also has the requests that were only on other nodes.
	Ready    <-chan struct{}
	Recent   *logscan.Reader
	Unlogged *logscan.Unlogged
	Log      *commit.Log
	Memory   Budget
	Gate     func(fsm.GroupID) error // returns an error while nothing of a group may be written
	Options  func() *decode.Options
	Now      func() time.Time
	Logger   *slog.Logger
	Lines    *rate.Limiter // limits log lines about events that a client can cause very often
}

// Writer does the work of this package for all groups, during one leadership.
type Writer struct {
	deps    Deps
	writing chan struct{} // a lock, held from a search of the log until its result is written

	mu      sync.Mutex
	servers map[standby.Source]*server // see keyOf
}

// NewWriter returns the Writer for a node that was just elected.
func NewWriter(d Deps) *Writer {
	return &Writer{deps: d, writing: make(chan struct{}, 1), servers: map[standby.Source]*server{}}
}

// Run writes late batches until ctx is done.
func (w *Writer) Run(ctx context.Context) {
	select {
	case <-w.deps.Ready:
	case <-ctx.Done():
		return
	}
	for {
		select {
		case <-periodic.After(tick):
			w.runCycles(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// runCycles runs one cycle for each standby that is due, one after the other.
func (w *Writer) runCycles(ctx context.Context) {
	servers := w.findServers()
	if len(servers) == 0 {
		return
	}
	gaps := gapsByGroup(w.deps.State)
	for _, s := range servers {
		w.listUnread(s)
		c := &cycle{Writer: w, server: s, source: s.path, gaps: gaps[s.path.Group]}
		if isDue := c.begin(); isDue {
			c.run(ctx)
		}
	}
}

// locked calls change with w.mu held, which guards the servers and their lists of requests.
func (w *Writer) locked(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// ageOf returns how long ago a buffered request arrived.
func (w *Writer) ageOf(it *standby.Item) time.Duration {
	return w.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(it.Arrived))
}
