package merge

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/commit"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// run builds the tables that groups ask for, and starts their upkeep, until ctx ends.
func (f *tables) run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for {
		select {
		case <-f.changed:
		case <-ctx.Done():
			return
		}
		f.mu.Lock()
		list := f.unbuilt
		f.unbuilt = nil
		f.mu.Unlock()
		if len(list) == 0 {
			continue
		}
		if err := f.awaitProposals(ctx, list); err != nil {
			f.retryBuild(ctx, err, list...)
			continue
		}
		f.deps.Metrics.TableBuilds.Inc()
		var builders []*tableBuilder
		for _, g := range list {
			builders = append(builders, f.beginBuild(g))
		}
		for _, b := range builders {
			tasks.Go(func() { f.finishBuild(ctx, b) })
		}
	}
}

// awaitProposals waits until each batch of the groups that was proposed before is applied, or never will be.
func (f *tables) awaitProposals(ctx context.Context, list []*groupTable) error {
	isBypassed := func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return slices.ContainsFunc(list, func(g *groupTable) bool { return f.bypassing[g.id] > 0 })
	}
	for isBypassed() && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	// An entry that changes nothing. The log keeps the order of proposals, so all earlier ones are decided with it.
	return commit.Command(ctx, f.deps.Log, &fsm.ClusterOp{FeatureLevel: f.state.FeatureLevel(), Time: f.deps.Now().UnixMilli()})
}

// retryBuild asks for tables again, after a pause. A node that is losing its leadership has ended ctx by then.
func (f *tables) retryBuild(ctx context.Context, err error, list ...*groupTable) {
	if !sleep(ctx, retryPause) {
		return
	}
	if wasFailing := f.isFailing.Swap(true); !wasFailing {
		f.deps.Logger.Warn("the table of series for fills cannot be built; writes wait while highlander tries again", "err", err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unbuilt = append(f.unbuilt, list...)
	signal(f.changed)
}

// tableBuilder builds the table of one group from the part of the log that is kept for switchovers.
type tableBuilder struct {
	g       *groupTable
	options *decode.Options
	job     recent.Job
	from    uint64

	table    *fill.Table // nil before the first batch
	current  string
	epoch    uint64
	takeover uint64 // the first epoch of the current server
	clock    tracker.GroupClock
	newest   int64 // the newest sample time in the state, which may have been set back
	// postponed has the requests of which the log has a copy because some of their samples waited for evidence.
	postponed []*fill.Own
}

func (f *tables) beginBuild(g *groupTable) *tableBuilder {
	b := &tableBuilder{g: g, options: f.deps.Options().Decode, from: f.deps.State.MarginStart()}
	b.job = recent.Job{
		Group: g.id, From: b.from, Labels: b.options.Labels,
		Begin: func(first *recent.Entry) { f.makeTable(b, first.Time) }, Wants: b.wants, Use: b.replay,
	}
	f.deps.Recent.Add(&b.job)
	return b
}

// finishBuild waits for a table and installs it. After the group's first one it goes on as its upkeep.
func (f *tables) finishBuild(ctx context.Context, b *tableBuilder) {
	g := b.g
	err := f.deps.Recent.Wait(ctx, &b.job)
	if b.table == nil {
		f.makeTable(b, f.deps.Now().UnixMilli())
	}
	if err != nil {
		b.table.Close()
		f.retryBuild(ctx, err, g)
		return
	}
	f.isFailing.Store(false)
	if isFirst := f.install(g, b); isFirst {
		f.runUpkeep(ctx, g)
	}
}

// makeTable makes the empty table. The batches that it will not see were proposed before the given time.
func (f *tables) makeTable(b *tableBuilder, since int64) {
	id := b.g.id
	b.current, b.epoch, _ = f.deps.State.Current(id)
	state, _ := f.deps.State.Group(id)
	b.takeover = min(b.epoch, state.Takeover().Epoch)
	b.newest = max(f.deps.State.NewestAccepted(id), f.state.NewestFilled(id))
	b.clock = f.deps.Tracker.Clock(id)
	b.table = fill.New(&f.memory, b.current, min(since, b.newest))
	f.configure(id, b.table)
}

// wants says whether the table must see a batch. It keeps the copies of postponed samples for later.
func (b *tableBuilder) wants(e *recent.Entry) bool {
	if e.Flags&fsm.FlagPostponed != 0 {
		b.postponed = append(b.postponed, &fill.Own{Body: slices.Clone(e.Body), Protocol: e.Protocol, Source: e.Source})
	}
	return e.Flags&(fsm.FlagPostponed|fsm.FlagWithoutSource) == 0
}

// replay shows a batch to the table. It skips a batch that cannot be decoded, because no destination gets that either.
func (b *tableBuilder) replay(d *recent.Decoded) {
	if d.Err != nil {
		return
	}
	present := min(d.Time, b.clock.Present.UnixMilli(), b.newest+setBackSlack.Milliseconds())
	if b.clock.NodeAhead < 0 { // the batch may be from before the sources had outvoted the node
		present = b.clock.Present.UnixMilli()
	}
	body := fill.Body{Request: d.Scan, Hashes: d.Hashes, Replicas: b.options.SameTarget, Believed: present + fsm.FutureMax.Milliseconds()}
	if d.Flags&fsm.FlagAhead != 0 {
		body.Present = d.Time
	}
	origin := fill.FromCurrent
	switch {
	case d.Flags&fsm.FlagFill != 0:
		origin = fill.FromFill
	case d.Epoch < b.takeover, d.Epoch > b.epoch:
		origin = fill.FromEarlierEpoch
	}
	b.table.Replay(body, d.Source, origin)
}

// install gives a group its table, and says whether that is its first one.
func (f *tables) install(g *groupTable, b *tableBuilder) (isFirst bool) {
	g.lock <- struct{}{} // nobody holds it for long while the group has no table
	defer g.release()
	close(g.built)
	if b.epoch != g.epoch {
		f.rememberFormer(g)
	}
	g.table = b.table
	g.current = b.current
	g.epoch = b.epoch
	g.built = nil
	g.clockJumps = b.clock.Jumps
	g.builtFrom = b.from
	g.labels = b.options.Labels
	if len(g.postponed) == 0 { // otherwise this leader's last table has known them all, also if their copies have failed
		g.postponed = b.postponed
	}
	f.restorePostponed(g)
	isFirst = !g.hasUpkeep
	g.hasUpkeep = true
	return isFirst
}
