package ingest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
)

// AddSourceToState adds a standby to the replicated state now, so that an operator's command can name it. Otherwise the
// state would learn the name only with the next periodic commit of the sample counters. It does not add a source that
// this leader has never seen.
func (h *Handler) AddSourceToState(ctx context.Context, id fsm.GroupID, source string) error {
	l := h.leadership.Load()
	if l == nil {
		return nil
	}
	if l.tracker.Knows(id, source) {
		l.counters.AddSource(standby.Source{Group: id, Name: source})
	}
	return l.counters.Commit(ctx)
}

// ForgetSource makes the leader forget a source, and drops its buffered requests. If the server sends through several
// remote_write entries (paths), it forgets all of them. An operator's command calls it before removing the source from
// the replicated state. A source that is current or has buffered requests must be silent, because its next request
// would bring it back. Requests that arrive during the call stay in the buffer.
func (h *Handler) ForgetSource(ctx context.Context, id fsm.GroupID, source string) error {
	l, latest := h.leadership.Load(), h.standbys.LatestArrival()
	state, _ := h.state.Group(id)
	names := state.SourcesNamed(source)
	if l == nil || state.Pinned == source || slices.Contains(names, state.Current) && state.HasOtherSources(source) {
		return nil // the operator's command will fail later, and its error says why
	}
	if len(names) == 0 {
		names = []string{source}
	}
	for _, name := range names {
		_, buffered := h.standbys.OldestArrival(standby.Source{Group: id, Name: name})
		switch left := l.tracker.SilenceUntilForgotten(id, name); {
		case left > 0 && (buffered || state.Current == name):
			return fmt.Errorf("%w: the source may still send; stop the source, and try again in %v", fsm.ErrInUse, left.Round(time.Second)+time.Second)
		case buffered && state.Current == name:
			return fmt.Errorf("%w: the source is being backfilled; try again", fsm.ErrInUse)
		}
	}
	for _, name := range names {
		key := standby.Source{Group: id, Name: name}
		if _, buffered := h.standbys.OldestArrival(key); buffered {
			l.merger.Forget(key, latest)
		}
	}
	for _, name := range names { // only now: the tracker knows which of the paths count
		l.tracker.Forget(id, name)
	}
	return l.counters.Commit(ctx)
}
