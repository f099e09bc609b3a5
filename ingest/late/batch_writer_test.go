package late_test

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/time/rate"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/fill"
	"github.com/highlander-io/highlander/ingest/fixture"
	"github.com/highlander-io/highlander/ingest/late"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// idleTable is a table that reads nothing by itself.
type idleTable struct{ *fill.Table }

func (idleTable) IsFilling(fsm.GroupID) bool { return true }

func (t idleTable) Inspect(_ context.Context, _ fsm.GroupID, use func(*fill.Table)) { use(t.Table) }

type rig struct {
	*fixture.Leader
	t      *testing.T
	writer *late.Writer
	reads  atomic.Int32 // of the buffer and the log
}

func batchBodyOf(t *testing.T, series ...prompb.TimeSeries) fill.Body {
	scan := fixture.Scan(t, series...)
	return fill.Body{Request: scan, Hashes: scan.AppendHashes(nil, wire.Labels{}), Believed: time.Now().Add(time.Minute).UnixMilli()}
}

// newRig returns a running Writer for a group in which b is a replica of a.
func newRig(t *testing.T) *rig {
	r := &rig{Leader: fixture.NewLeader(t), t: t}
	r.Policy.Fill = false // so that the leader's own Writer does nothing
	r.SwitchOver(fixture.Group, "a")
	memory := new(fill.Memory)
	memory.SetMax(1 << 20)
	table := fill.New(memory, "a", 0)
	table.Replay(batchBodyOf(t, fixture.Series("m", 1)), "a", fill.FromCurrent)
	table.Replay(batchBodyOf(t, fixture.Series("m", 2)), "b", fill.FromFill)

	finder := *r.Unlogged
	finder.Options = func() *decode.Options {
		r.reads.Add(1)
		return r.Options.Decode
	}
	ready := make(chan struct{})
	close(ready)
	r.writer = late.NewWriter(late.Deps{
		State: r.FSM, Tables: idleTable{table}, Tracker: r.Tracker, Standbys: r.Standbys, Ready: ready, Recent: finder.Recent,
		Unlogged: &finder, Log: r.Commit, Memory: memory, Gate: func(fsm.GroupID) error { return nil }, Options: finder.Options,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler), Lines: rate.NewLimiter(1, 1),
	})
	go r.writer.Run(t.Context())
	return r
}

var ofStandby = standby.Source{Group: fixture.Group, Name: "b"}

func (r *rig) buffer(series ...prompb.TimeSeries) *standby.Item {
	expect.NoError(r.t, r.Merger.Buffer(r.t.Context(), r.Request("b", series...)))
	return r.Standbys.Before(ofStandby, math.MaxInt64)
}

func TestImportIsStoredOnceThoughNoTableReadsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		old := time.Now().Add(-time.Hour).UnixMilli()
		r.buffer(fixture.Series("m", time.Now().UnixMilli()))
		for i := range int64(3) { // each request repeats a sample of the last one
			r.buffer(fixture.Series("imported", old+i), fixture.Series("imported", old+i+1))
			time.Sleep(time.Duration(i) * 20 * time.Second)
		}
		g, _ := r.Group(fixture.Group)
		expect.Equal(t, "accepted samples", g.Samples.Accepted, 4)
		expect.Equal(t, "oldest request that is needed", r.writer.OldestNeeded(ofStandby), math.MaxInt64)
	})
}

// After a partition, the log has none of b's series, because a has been relabelled. b's shard without `up` catches up last.
func TestLiveSamplesAfterABacklogOfScrapesAreNotAnImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Must(fsm.Encode(&fsm.ReplicasSeen{Group: fixture.Group, Time: time.Now().UnixMilli()}))
		send := func(metric string, age time.Duration) {
			sample := fixture.Series(metric, time.Now().Add(-age).UnixMilli(), "instance", "pod", "job", "app")
			r.writer.Show(ofStandby, r.buffer(sample), batchBodyOf(t, sample), false)
		}
		send("up", 0)
		send("up", time.Hour)
		time.Sleep(30 * time.Second)
		send("work", time.Hour)
		time.Sleep(40 * time.Second)
		send("work", 0)
		time.Sleep(time.Minute)
		g, _ := r.Group(fixture.Group)
		expect.Equal(t, "accepted samples", g.Samples.Accepted, 0)
	})
}

func TestRequestsOfAHealthyStandbyAreNotDecodedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 5 {
			sample := fixture.Series("m", time.Now().UnixMilli())
			item := r.buffer(sample)
			time.Sleep(2 * time.Second)
			r.writer.Show(ofStandby, item, batchBodyOf(t, sample), false)
			time.Sleep(time.Minute)
		}
		expect.Equal(t, "reads", r.reads.Load(), 0)
	})
}
