// Package rebuild builds a group's table of series from the log. It needs nothing that only a leader has.
package rebuild

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/internal/decode"
	"github.com/highlander-io/highlander/ingest/internal/fill"
	"github.com/highlander-io/highlander/ingest/internal/recent"
	"github.com/highlander-io/highlander/ingest/tracker"
)

// SetBackSlack is how far a batch may lie ahead of its group's newest sample time. A later one is from before that time
// was set back, and its sample times are not believed.
const SetBackSlack = 15 * time.Minute

// Facts are what a table needs beside the batches of its group.
type Facts struct {
	Current  string
	Epoch    uint64
	Takeover uint64 // the first epoch of the current server
	Newest   int64  // the newest sample time in the state, which may have been set back
	Clock    tracker.GroupClock

	Guard, Delay time.Duration // see fill.Table
}

// FactsOf returns the facts that the replicated state has.
func FactsOf(g *fsm.Group) Facts {
	return Facts{
		Current: g.Current, Epoch: g.Epoch, Takeover: min(g.Epoch, g.Takeover().Epoch),
		Newest: max(g.NewestAccepted, g.NewestFilled),
	}
}

// Builder builds the table of one group.
type Builder struct {
	Facts
	Options *decode.Options
	From    uint64      // the index from which the table has seen the log
	Table   *fill.Table // nil before Begin
	// Postponed has the requests of which the log has a copy because some of their samples waited for evidence.
	Postponed []*fill.Own

	memory *fill.Memory
}

// New returns a Builder for the log from an index on.
func New(memory *fill.Memory, o *decode.Options, from uint64) *Builder {
	return &Builder{memory: memory, Options: o, From: from}
}

// Job returns the pass over the log. It asks for the facts at its first batch, so they are not older than any that it
// sees. If the log has no batch, the caller calls Begin.
func (b *Builder) Job(id fsm.GroupID, facts func() Facts) *recent.Job {
	return &recent.Job{
		Group: id, From: b.From, Labels: b.Options.Labels,
		Begin: func(first *recent.Entry) { b.Begin(facts(), first.Time) }, Wants: b.wants, Use: b.replay,
	}
}

// Begin makes the empty table. The batches that it will not see were proposed before the given time.
func (b *Builder) Begin(f Facts, since int64) {
	b.Facts = f
	b.Table = fill.New(b.memory, f.Current, min(since, f.Newest))
	b.Table.Guard = f.Guard
	b.Table.Delay = f.Delay
}

// wants says whether the table must see a batch. It keeps the copies of postponed samples for later.
func (b *Builder) wants(e *recent.Entry) bool {
	if e.Flags&fsm.FlagPostponed != 0 {
		b.Postponed = append(b.Postponed, &fill.Own{Body: slices.Clone(e.Body), Protocol: e.Protocol, Source: e.Source})
	}
	return e.Flags&(fsm.FlagPostponed|fsm.FlagWithoutSource) == 0
}

// replay shows a batch to the table. It skips a batch that cannot be decoded, because no destination gets that either.
func (b *Builder) replay(d *recent.Decoded) {
	if d.Err != nil {
		return
	}
	present := min(d.Time, b.Clock.Present.UnixMilli(), b.Newest+SetBackSlack.Milliseconds())
	if b.Clock.NodeAhead < 0 { // the batch may be from before the sources had outvoted the node
		present = b.Clock.Present.UnixMilli()
	}
	body := fill.Body{Request: d.Scan, Hashes: d.Hashes, Replicas: b.Options.SameTarget, Believed: present + fsm.FutureMax.Milliseconds()}
	if d.Flags&fsm.FlagAhead != 0 {
		body.Present = d.Time
	}
	origin := fill.FromCurrent
	switch {
	case d.Flags&fsm.FlagFill != 0:
		origin = fill.FromFill
	case d.Epoch < b.Takeover, d.Epoch > b.Epoch:
		origin = fill.FromEarlierEpoch
	}
	b.Table.Replay(body, d.Source, origin)
}
