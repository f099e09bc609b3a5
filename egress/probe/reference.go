package probe

import (
	"slices"
	"time"

	"github.com/highlander-io/highlander/egress/backlog"
	"github.com/highlander-io/highlander/egress/payload"
	"github.com/highlander-io/highlander/internal/wire"
)

// successorWithin is how much sample time a reference waits for a newer sample of its series before it is replaced.
const successorWithin = 5 * time.Minute

// reference is a delivered sample that can be repeated. Once a newer sample of its series is delivered too, only a storage
// with an out-of-order window accepts the repeat.
type reference struct {
	isHistogram  bool             // otherwise a float. A histogram alone confirms nothing: a storage may drop it with a 2xx
	sample       *payload.Request // nil until one is chosen
	hash         uint64
	identity     uint64 // finds the series in the log
	at, newest   int64  // the times of the sample, and of the newest delivered one
	hasSuccessor bool
}

// repeat returns a request that sends the reference's sample again. It is a copy, so the sender may change it.
func (ref *reference) repeat() *payload.Request {
	return ref.sample.With(slices.Clone(ref.sample.Pieces)...)
}

// mayBeIn reports whether a piece with these counts has samples of the reference's kind, floats or native histograms.
// If not, it need not be decoded.
func (ref *reference) mayBeIn(c wire.Counts) bool {
	if ref.isHistogram {
		return c.Histograms > 0
	}
	return c.Floats > 0
}

// isOfKind reports whether a series has only samples of the reference's kind, floats or native histograms.
func (ref *reference) isOfKind(s payload.Series) bool {
	if ref.isHistogram {
		return s.IsHistogram()
	}
	return s.IsFloat()
}

// observe updates the reference from a delivered piece of the request of. It chooses a sample if there is none yet, and
// otherwise looks for a newer sample of the same series.
func (ref *reference) observe(p payload.Piece, of *payload.Request) {
	if !ref.hasSuccessor && backlog.IsLater(p.Counts.MinTime, ref.at, successorWithin) {
		ref.sample = nil // its series has ended, as when a pod is deleted
	}
	if !ref.mayBeIn(p.Counts) {
		return
	}
	if ref.sample == nil {
		ref.chooseFrom(p, of.Protocol)
		return
	}
	if p.Account.Group != ref.sample.Group() || p.Counts.MaxTime <= ref.at {
		return
	}
	if ref.hasSuccessor { // the header is enough from now on, so nothing is decoded
		ref.newest = max(ref.newest, p.Counts.MaxTime)
		return
	}
	ref.findSuccessor(p, of.Protocol)
}

// chooseFrom makes a sample of a delivered piece the reference: the oldest sample of the first series of the right
// kind, floats or histograms. It keeps two hashes of the series: hash finds it in later pieces, and identity in the
// log, where the protocol may differ.
func (ref *reference) chooseFrom(p payload.Piece, protocol wire.Protocol) {
	c, err := p.Decode(protocol)
	if err != nil {
		return
	}
	i := slices.IndexFunc(c.Series, ref.isOfKind)
	if i < 0 {
		return
	}
	s := c.Series[i]
	ref.sample = c.Single(s, s.Oldest)
	ref.hash = s.Hash
	ref.identity = c.Identity(s)
	ref.at = s.Oldest
	ref.setNewest(s.Newest)
}

// findSuccessor looks for the reference's series in a delivered piece, and records the time of its newest sample there.
// A newer sample makes the reference usable. The piece is not decoded if its hashes rule the series out.
func (ref *reference) findSuccessor(p payload.Piece, protocol wire.Protocol) {
	if p.Hashes != nil && !slices.Contains(p.Hashes, ref.hash) {
		return
	}
	c, err := p.Decode(protocol)
	if err != nil {
		return
	}
	i := slices.IndexFunc(c.Series, func(s payload.Series) bool { return s.Hash == ref.hash && ref.isOfKind(s) })
	if i >= 0 {
		ref.setNewest(c.Series[i].Newest)
	}
}

// setNewest records the time of the newest delivered sample of the reference's series. If that is later than the
// reference's own sample, the reference has a successor, and can be used.
func (ref *reference) setNewest(at int64) {
	ref.newest = at
	ref.hasSuccessor = at > ref.at
}

// isUsable reports whether a repeat of the sample would be out of order, and so would test the window.
func (ref *reference) isUsable() bool { return ref.sample != nil && ref.hasSuccessor }
