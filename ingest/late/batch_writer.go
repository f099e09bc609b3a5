package late

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"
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

// storeLate writes parts of a buffered request as late batches for all destinations. It returns the number of samples,
// or zero if an earlier leader has already written them. All late samples of standbys go through this function. rq has
// the id of its item in the buffer.
func (w *Writer) storeLate(ctx context.Context, rq *decode.Request, late commit.Late) (samples uint64, err error) {
	if err := w.deps.Gate(rq.Source.Group); err != nil {
		return 0, err
	}
	late.Origin = commit.Origin{Source: rq.Source, Protocol: rq.Protocol}
	if w.deps.Log.HasLate(late) {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, commit.Timeout)
	defer cancel()
	if err := w.deps.Log.WriteLate(ctx, late); err != nil {
		return 0, err
	}
	for _, part := range late.Parts {
		samples += part.Counts.Samples()
	}
	return samples, nil
}

// AwaitWrites waits until the Writer has finished the search of the log that it is running, if any, and has written the
// samples that were missing. It takes the lock w.writing and releases it immediately. If a server became current before
// the call, its backfill then finds in the log all samples that storeUnlogged has taken from it.
func (w *Writer) AwaitWrites(ctx context.Context) error {
	select {
	case w.writing <- struct{}{}:
		<-w.writing
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// storeUnlogged writes the samples of requests that are missing from the log. It handles as many requests as fit into
// one search. what describes the samples in log messages. It stops if the source becomes current, because the backfill
// then writes the rest.
func (c *cycle) storeUnlogged(ctx context.Context, requests []*request, filter logscan.Filter, what string) error {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	if len(requests) == 0 || c.isOfCurrent(c.source) {
		return nil
	}
	var items []*standby.Item
	byItem := make(map[*standby.Item]*request, len(requests))
	for _, q := range requests {
		items = append(items, q.item)
		byItem[q.item] = q
	}
	found, err := c.deps.Unlogged.Find(ctx, c.source, items, filter)
	if err != nil {
		return err
	}
	for _, item := range found.Items {
		if c.isOfCurrent(c.source) { // its backfill waits for this cycle, and takes the rest
			return nil
		}
		if err := c.storeMissing(ctx, found, item); err != nil {
			return err
		}
		item.Tally.SetLogged()
		byItem[item].isSuspect = false
		byItem[item].hasLate.Store(false)
		if c.ageOf(item) >= behindAfter {
			c.locked(func() { c.server.behindAt = c.deps.Now() })
		}
	}
	c.hasMore = found.IsCut
	if !found.IsEmpty() && c.deps.Lines.Allow() {
		c.logger().Info("samples of a standby are stored as late batches", "what", what, "requests", len(found.Items))
	}
	return nil
}

// storeMissing writes the samples of one request that the search found to be missing from the log. If that is the whole
// request, the batches get the id that it would have from the current source, so that a retry after a switchover is a
// duplicate. Otherwise the id depends on the content.
func (c *cycle) storeMissing(ctx context.Context, found *logscan.Samples, item *standby.Item) error {
	if found.IsEmpty() {
		return nil
	}
	return c.deps.Unlogged.Read(c.source, item, func(rq *decode.Request) error {
		lacking, _ := found.KeepOnly(rq, item)
		if lacking == 0 {
			return nil
		}
		parts, err := commit.Cut(rq, false)
		if err != nil {
			return err
		}
		id := c.deps.Log.ImportID(rq, parts)
		if lacking < rq.Scan.Counts.Samples() {
			for _, part := range parts {
				id = xxh3.Hash128(slices.Concat(id[:], part.Body)).Bytes()
			}
		}
		stored, err := c.storeLate(ctx, rq, commit.Late{Parts: parts, ID: id})
		item.Tally.AddStoredApart(stored)
		return err
	})
}
