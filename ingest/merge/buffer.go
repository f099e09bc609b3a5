package merge

import (
	"context"

	"github.com/highlander-io/highlander/ingest/commit"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/standby"
)

// bufferedFrom returns a request in the form that the standby buffer stores. It shares the compressed body with rq.
func bufferedFrom(rq *decode.Request) standby.Request {
	return standby.Request{ID: rq.ID(), Source: rq.Source, Protocol: rq.Protocol, Body: rq.Body}
}

// Buffer stores a standby's request on the disks of two nodes, or of the only node. It returns commit.ErrCurrentChanged
// if the source is no longer a standby. If the request is decoded, the group's table may read it immediately and
// release it.
func (m *Merger) Buffer(ctx context.Context, rq *decode.Request) error {
	isSpare := m.deps.Tracker.IsSpare(rq.Source.Group, rq.Source.Name)
	if rq.Scan != nil && !isSpare && m.tables.isFilling(rq.Source.Group) {
		rq.Hashes() // now, while the group is not locked
		withdraw := m.tables.scans.offer(rq)
		defer withdraw()
	}
	r := bufferedFrom(rq)
	current, _, _ := m.deps.State.Current(rq.Source.Group)
	r.IsCopy = isOtherPath(current, rq.Source.Name)
	err := m.deps.Standbys.Add(ctx, r, func() error {
		if current, _, elected := m.deps.State.Current(rq.Source.Group); !elected || current == rq.Source.Name {
			return commit.ErrCurrentChanged
		}
		return nil
	})
	if err == nil && !isSpare {
		m.tables.showToTable(ctx, rq)
	}
	return err
}

// caughtUpBytes is how much a backfill writes in a fraction of a second, which live requests can wait for. They must
// wait at some point, or the buffer would never become empty.
const caughtUpBytes = 8 << 20

// IsFarBehind reports whether the backfill of a new current source still has a lot to write, or cannot begin without
// more requests from that source. If so, the source's live requests should go to BufferBehindBackfill instead of
// waiting in AwaitTurn.
func (m *Merger) IsFarBehind(source standby.Source) bool {
	s := m.switchovers.backfilling(source.Group)
	if s == nil || s.source != source {
		return false
	}
	return s.isAwaitingRound() || m.deps.Standbys.Bytes(source) > caughtUpBytes
}

// BufferBehindBackfill stores a live request of a new current source in the standby buffer, behind the requests that
// its backfill has yet to write. The backfill then writes it too, so the samples stay in order and the sender need not
// wait. It returns commit.ErrCurrentChanged if the backfill has ended, and the request must be routed again.
func (m *Merger) BufferBehindBackfill(ctx context.Context, rq *decode.Request) error {
	s := m.switchovers.backfilling(rq.Source.Group)
	r := bufferedFrom(rq)
	r.JoinsBackfill = true
	return m.deps.Standbys.Add(ctx, r, func() error {
		if s == nil || s.source != rq.Source {
			return commit.ErrCurrentChanged
		}
		if isClosed(s.backfilled) || isClosed(s.replaced) {
			return commit.ErrCurrentChanged
		}
		return nil
	})
}
