package commit

import (
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/internal/wire"
)

// Watcher observes the proposed samples that advance their group in time: live requests, backfills and fills. present
// is the time of their batch, in Unix milliseconds.
type Watcher interface {
	ObserveRequest(rq *decode.Request, present int64)
	ObserveExcerpt(o Origin, part wire.Part, present int64)
}

// isWatched reports whether the Watcher, which looks for gaps, is shown batches of this origin. It sees live requests,
// backfills and fills, whose samples are accepted. It does not see batches with any other flag, such as copies of
// postponed samples.
func (l *Log) isWatched(o Origin) bool {
	const progress = fsm.FlagWithoutSource | fsm.FlagBackfill | fsm.FlagFill | fsm.FlagAhead
	return l.Watcher != nil && o.Flags&^progress == 0
}
