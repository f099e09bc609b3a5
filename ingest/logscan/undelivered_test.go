package logscan_test

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/logscan"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

var east, west = fsm.GroupID{Name: "east"}, fsm.GroupID{Name: "west"}

const last, lateIndex = 20_000, 15_000

// centre is a log and its state. Even entries belong to east and odd ones to west. An entry's timestamp is its index,
// except in one late batch.
type centre struct {
	fsm.Destination
	gaps        []fsm.GapRecord
	letters     []fsm.DeadLetter
	body        []byte // of every batch
	next, reads uint64
}

func (c *centre) Applied() uint64                            { return last }
func (c *centre) NotAccepted(index uint64) bool              { return index == last }
func (c *centre) Destinations() []fsm.Destination            { return []fsm.Destination{c.Destination} }
func (c *centre) DeadLettersToRetry(string) []fsm.DeadLetter { return c.letters }
func (c *centre) Gaps() ([]fsm.GapRecord, int64)             { return c.gaps, 0 }
func (c *centre) First() uint64                              { return 1 }
func (c *centre) Close()                                     {}

func (c *centre) Reader(from uint64) fsm.LogReader {
	c.next = from
	return c
}

func (c *centre) Next(limit uint64) (uint64, []byte, error) {
	index := c.next
	if index > limit {
		return 0, nil, io.EOF
	}
	c.next++
	c.reads++
	b := fsm.Batch{Group: []fsm.GroupID{east, west}[index%2], Part: 1, Parts: 1, Protocol: wire.V1}
	b.Counts = wire.Counts{Floats: 1, MinTime: int64(index), MaxTime: int64(index)}
	b.Body = c.body
	if index == lateIndex {
		b.Counts = wire.Counts{Floats: 1, MinTime: 5, MaxTime: 7}
		return index, expect.Value(fsm.Encode(&fsm.LateBatch{Batch: b})), nil
	}
	return index, b.Append(nil), nil
}

func isEast(id fsm.GroupID) bool { return id == east }

const always = "[{0 140737488355328}]"

func TestEveryCursorAndHoldCounts(t *testing.T) {
	lane := func(key fsm.Lane) func(*centre) {
		return func(c *centre) { c.Tenants = map[fsm.Lane]fsm.TenantCursor{key: {Cursor: 100}} }
	}
	hold := func(gaps ...fsm.GapRecord) func(*centre) {
		return func(c *centre) {
			c.Holds = []fsm.Hold{{From: 10, To: 20}}
			c.gaps = gaps
		}
	}
	ofEast := fsm.GroupLane(east)
	ofWest := fsm.GroupLane(west)
	open := []fsm.Period{{From: 10, To: 20}}
	for _, tt := range []struct {
		name   string
		change func(*centre)
		want   string
	}{
		{"all delivered", func(*centre) {}, "[]"},
		{"main cursor", func(c *centre) { c.Cursor = 100 }, "[{102 19998}]"},
		{"tenant's lane", lane(fsm.TenantLane("")), "[{102 19998}]"},
		{"group's lane", lane(ofEast), "[{102 19998}]"},
		{"another group's lane", lane(ofWest), "[]"},
		{"overtaken", lane(fsm.OvertakenLane(200)), "[{102 200}]"},
		{"replay", lane(fsm.ReplayLane), "[{102 300}]"},
		{"late", lane(fsm.LateLane), "[{5 7}]"},
		{"hold without a gap", hold(), "[]"},
		{"own hold", hold(fsm.GapRecord{ID: 1, Group: &east, Missing: open}), "[{12 20}]"},
		{"another group's hold", hold(fsm.GapRecord{ID: 1, Group: &west, Missing: open}), "[]"},
		{"retried dead letter", func(c *centre) { c.letters = []fsm.DeadLetter{{Group: east}} }, always},
	} {
		c := &centre{Destination: fsm.Destination{Cursor: last, Replay: fsm.Replay{To: 300}}}
		tt.change(c)
		expect.Equal(t, tt.name, fmt.Sprint(logscan.NewUndelivered(c, c).Find(t.Context(), isEast)), tt.want)
	}
}

func TestBacklogIsReadOnce(t *testing.T) {
	c := &centre{}
	finder := logscan.NewUndelivered(c, c)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	expect.Equal(t, "an unfinished search", fmt.Sprint(finder.Find(cancelled, isEast)), always)
	finder.Find(t.Context(), isEast)
	c.Cursor = 4000
	c.reads = 0
	expect.Equal(t, "periods", fmt.Sprint(finder.Find(t.Context(), isEast)), "[{4002 19998}]")
	expect.Equal(t, "only the ends are read again", c.reads < last/4, true)
}

func TestBacklogOfLargeRequestsIsReadOnce(t *testing.T) {
	const entries = 500
	c := &centre{Destination: fsm.Destination{Cursor: last - entries}, body: make([]byte, 1<<20)}
	finder := logscan.NewUndelivered(c, c)
	finder.Find(t.Context(), isEast)
	c.Cursor += 20
	c.reads = 0
	expect.Equal(t, "periods", fmt.Sprint(finder.Find(t.Context(), isEast)), "[{19522 19998}]")
	expect.Equal(t, "only the ends are read again", c.reads < entries/10, true)
}
