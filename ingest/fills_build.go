package ingest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/switchover"
	"github.com/highlander-io/highlander/ingest/tracker"
)

const buildRetryPause = 100 * time.Millisecond

// run builds the tables that groups ask for, and starts their upkeep, until ctx ends.
func (f *fills) run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	var retry <-chan time.Time
	for failing := false; ; {
		select {
		case <-f.changed:
		case <-retry:
		case <-ctx.Done():
			return
		}
		f.mu.Lock()
		list := slices.Clone(f.unbuilt)
		f.mu.Unlock()
		if len(list) == 0 {
			continue
		}
		tables, err := f.buildTables(ctx, list)
		if err != nil {
			if ctx.Err() == nil && !failing && f.l.node.IsLeader() {
				f.l.log.Warn("the table of series for fills cannot be built; writes wait while highlander tries again", "err", err)
			}
			failing, retry = true, time.After(buildRetryPause)
			continue
		}
		failing = false
		f.mu.Lock()
		f.unbuilt = slices.Delete(f.unbuilt, 0, len(list))
		f.mu.Unlock()
		for _, g := range list {
			if f.install(g, tables[g.id]) {
				tasks.Go(func() { f.runUpkeep(ctx, g) })
			}
		}
	}
}

// builtTable is a table with the epoch for which it was built.
type builtTable struct {
	*fill.Table
	current string
	epoch   uint64
	clock   tracker.GroupClock
	newest  int64 // the newest sample time in the state, which may have been set back
	// postponed has the requests of which the log has a copy because some of their samples waited for evidence.
	postponed []*fill.Own
}

// install gives a group its table, and says whether that is its first one.
func (f *fills) install(g *groupFills, t builtTable) (isFirst bool) {
	g.lock <- struct{}{} // nobody holds it for long while the group has no table
	defer g.release()
	close(g.built)
	if t.epoch != g.epoch {
		f.noteSwitchover(g)
	}
	g.table, g.current, g.epoch, g.built = t.Table, t.current, t.epoch, nil
	g.clockJumps = t.clock.Jumps
	if len(g.postponed) == 0 { // otherwise this leader's last table has known them all, also if their copies have failed
		g.postponed = t.postponed
	}
	f.restorePostponed(g)
	isFirst, g.hasUpkeep = !g.hasUpkeep, true
	return isFirst
}

// buildTables builds the tables of several groups in one pass over the part of the log that is kept for switchovers.
func (f *fills) buildTables(ctx context.Context, list []*groupFills) (map[fsm.GroupID]builtTable, error) {
	if err := f.awaitProposals(ctx, list); err != nil {
		return nil, err
	}
	f.l.metrics.fillBuilds.Inc()
	b := tableBuilder{fills: f, options: f.l.options.Load(), list: list}
	err := b.readLog(ctx)
	if b.tables == nil {
		b.makeTables(f.l.now().UnixMilli())
	}
	if err != nil {
		for _, t := range b.tables {
			t.Close()
		}
		return nil, err
	}
	return b.tables, nil
}

// awaitProposals waits until each batch of the groups that was proposed before is applied, or never will be.
func (f *fills) awaitProposals(ctx context.Context, list []*groupFills) error {
	isBypassed := func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return slices.ContainsFunc(list, func(g *groupFills) bool { return f.bypassing[g.id] > 0 })
	}
	for isBypassed() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	// An entry that changes nothing. The log keeps the order of proposals, so all earlier ones are decided with it.
	return f.l.commitCommand(ctx, &fsm.ClusterOp{FeatureLevel: f.state.FeatureLevel(), Time: f.l.now().UnixMilli()})
}

// tableBuilder is one pass over the log.
type tableBuilder struct {
	*fills
	options *Options
	list    []*groupFills
	tables  map[fsm.GroupID]builtTable // nil before the first batch
	scan    wire.Request
	raw     []byte
	hashes  []uint64
}

// makeTables makes the empty tables. The batches that they will not see were proposed before the given time.
func (b *tableBuilder) makeTables(since int64) {
	b.tables = make(map[fsm.GroupID]builtTable, len(b.list))
	for _, g := range b.list {
		current, epoch, _ := b.l.state.Current(g.id)
		newest := max(b.l.state.NewestAccepted(g.id), b.state.NewestFilled(g.id))
		t := fill.New(&b.memory, current, min(since, newest))
		b.configure(g.id, t)
		b.tables[g.id] = builtTable{t, current, epoch, b.l.tracker.Clock(g.id), newest, nil}
	}
}

func (b *tableBuilder) readLog(ctx context.Context) error {
	return b.l.readRecentBatches(ctx, func(batch *fsm.Batch) {
		if b.tables == nil {
			b.makeTables(batch.Time)
		}
		switch t, isWanted := b.tables[batch.Group]; {
		case !isWanted || batch.Flags&fsm.FlagWithoutSource != 0:
		case batch.Flags&fsm.FlagPostponed != 0:
			t.postponed = append(t.postponed, &fill.Own{Body: slices.Clone(batch.Body), Protocol: batch.Protocol, Source: batch.Source})
			b.tables[batch.Group] = t
		default:
			b.replay(t, batch)
		}
	})
}

// replay shows a batch to a table. It skips a batch that cannot be decoded, because no destination gets that either.
func (b *tableBuilder) replay(t builtTable, batch *fsm.Batch) {
	raw, err := batch.Decompress(b.raw)
	if err != nil {
		return
	}
	labels := wire.Labels{Pairs: b.options.Pairs}
	b.raw, b.scan.MaxStored = raw, wire.Unbounded
	if b.scan.Scan(raw, batch.Protocol, labels) != nil {
		return
	}
	b.hashes = b.scan.AppendHashes(b.hashes[:0], labels)
	present := min(batch.Time, t.clock.Present.UnixMilli(), t.newest+switchover.SetBackSlack.Milliseconds())
	if t.clock.NodeAhead < 0 { // the batch may be from before the sources had outvoted the node
		present = t.clock.Present.UnixMilli()
	}
	body := fill.Body{Request: &b.scan, Hashes: b.hashes, Replicas: b.options.sameTarget, Believed: present + fsm.FutureMax.Milliseconds()}
	origin := fill.FromCurrent
	switch {
	case batch.Flags&fsm.FlagFill != 0:
		origin = fill.FromFill
	case batch.Epoch != t.epoch:
		origin = fill.FromEarlierEpoch
	}
	t.Replay(body, batch.Source, origin)
}
