package probe

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/internal/backlog"
	"github.com/highlander-io/highlander/egress/internal/payload"
	"github.com/highlander-io/highlander/fsm/wire"
)

// successorWithin is after how much sample time another sample is chosen, if the series of one has had no newer one.
const successorWithin = 5 * time.Minute

// witness is a delivered sample that can be repeated. Once a newer sample of its series is delivered too, only a storage
// with an out-of-order window accepts the repeat.
type witness struct {
	isHistogram  bool             // otherwise a plain float. Only that shows a window: a storage may drop others with a 2xx
	sample       *payload.Request // nil until one is chosen
	hash         uint64
	identity     uint64 // finds the series in the log
	at, newest   int64  // the times of the sample, and of the newest delivered one
	hasSuccessor bool
}

// repeat returns a request with the sample, which the sender may change.
func (w *witness) repeat() *payload.Request { return w.sample.With(slices.Clone(w.sample.Pieces)...) }

func (w *witness) mayBeIn(c wire.Counts) bool {
	if w.isHistogram {
		return c.Histograms > 0
	}
	return c.Floats > 0
}

func (w *witness) isOfKind(s payload.Series) bool {
	if w.isHistogram {
		return s.IsHistogram()
	}
	return s.IsFloat()
}

// notePiece chooses the sample from a delivered piece, or looks for its successor there.
func (w *witness) notePiece(p payload.Piece, of *payload.Request) {
	if w.sample != nil && !w.hasSuccessor && backlog.IsLater(p.Counts.MinTime, w.at, successorWithin) {
		w.sample = nil
	}
	switch {
	case !w.mayBeIn(p.Counts), w.sample != nil && (p.Account.Group != w.sample.Group() || p.Counts.MaxTime <= w.at):
		return
	case w.sample != nil && w.hasSuccessor:
		w.newest = max(w.newest, p.Counts.MaxTime)
		return
	case w.sample != nil && p.Hashes != nil && !slices.Contains(p.Hashes, w.hash):
		return
	}
	c, err := p.Decode(of.Protocol)
	if err != nil {
		return
	}
	i := slices.IndexFunc(c.Series, func(s payload.Series) bool { return w.isOfKind(s) && (w.sample == nil || s.Hash == w.hash) })
	if i < 0 {
		return
	}
	s := c.Series[i]
	if w.sample == nil {
		w.sample, w.hash, w.at = c.Single(s, s.Oldest), s.Hash, s.Oldest
		w.identity = c.Identity(s)
	}
	w.newest, w.hasSuccessor = s.Newest, s.Newest > w.at
}
