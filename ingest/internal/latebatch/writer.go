// Package latebatch writes the samples of standbys that are older than what the log has, and still missing, as late
// batches. It works in the background. Package late has the rules.
package latebatch

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/late"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// State is the part of the replicated state that a Writer reads.
type State interface {
	Current(id fsm.GroupID) (source string, epoch uint64, ok bool)
	FeatureLevel() uint64
	Gaps() (gaps []fsm.GapRecord, since int64)
	Leases() map[fsm.GroupID]string
	RecentStart(span time.Duration) uint64
}

var _ State = (*fsm.FSM)(nil)

// Tables is what a Writer asks the tables of fills, which write all that is in order.
type Tables interface {
	IsFilling(id fsm.GroupID) bool
	IsUnrelated(source standby.Source) bool
}

// Deps are the parts of the node that a Writer uses.
type Deps struct {
	State    State // nil: no late batches
	Tables   Tables
	Tracker  *tracker.Tracker
	Standbys *standby.Buffer
	// Ready is closed when the standby buffer also has the requests that were only on other nodes.
	Ready   <-chan struct{}
	Recent  *recent.Reader
	Log     *commit.Log
	Memory  late.Budget
	Gate    func(fsm.GroupID) error // returns an error while nothing of a group may be written
	Options func() *decode.Options
	Now     func() time.Time
	Logger  *slog.Logger
	Lines   *rate.Limiter // limits log lines about events that a client can cause very often
}

// Writer does the work of this package for all groups, during one leadership.
type Writer struct {
	deps Deps

	mu      sync.Mutex
	sources map[standby.Source]*listing
}

// New returns the Writer for a node that was just elected.
func New(d Deps) *Writer { return &Writer{deps: d} }

// Run writes late batches until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	for w.deps.State != nil {
		select {
		case <-time.After(tick):
			w.runRounds(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (w *Writer) runRounds(ctx context.Context) {
	w.mu.Lock()
	sources := slices.Collect(maps.Keys(w.sources))
	w.mu.Unlock()
	if len(sources) == 0 {
		return
	}
	gaps := gapsByGroup(w.deps.State)
	for _, source := range sources {
		r := &round{Writer: w, source: source, gaps: gaps[source.Group]}
		if isDue := r.begin(); isDue {
			r.run(ctx)
		}
	}
}

func (w *Writer) isReady() bool {
	select {
	case <-w.deps.Ready:
		return true
	default:
		return false
	}
}

func (w *Writer) ageOf(it *standby.Item) time.Duration {
	return w.deps.Tracker.ArrivalTime().Sub(time.UnixMicro(it.Arrived))
}
