package egress

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/fsm/wire"
)

// piece is a body that can be sent as it is, with samples of one account: a batch, a part of one, or some series of a
// regrouped window.
type piece struct {
	wire.Part
	account     *account
	isRegrouped bool
}

// request is what is sent at once: pieces of one tenant in one protocol, in the order of the log.
type request struct {
	tenant   string
	protocol wire.Protocol
	pieces   []piece
	isProbe  bool // its samples are sent only to learn something. They are not counted, and travel again later

	// The parts of a request inherit the fields below.
	*effort
	class        class
	classified   int    // version of refusedSeries by which class was found
	isSearchDue  bool   // its series are known to be refused, and some may be accepted by now
	isInspected  bool   // all pieces can be decoded, and sharesSeries is known
	sharesSeries bool   // two pieces have the same series, so they must go one after the other
	hadRepeats   bool   // it is a part of a request with several samples of one series
	isUncertain  bool   // an attempt has had an unknown outcome
	isWitnessed  bool   // single samples have shown that not all of its batch is refused for its time
	isRechecked  bool   // see recheck
	refusedAt    moment // when it was first refused, without proof that the destination accepts anything
	failures     failures
}

// effort is what all parts of one planned request share.
type effort struct {
	splits    atomic.Int32  // how often its refused parts were divided by series
	isProven  atomic.Bool   // the destination accepts other samples, so a refusal is a verdict on these
	delivered atomic.Uint64 // samples that the destination has confirmed
}

// failures counts the attempts that ended without a verdict on the samples.
type failures struct {
	count int
	cuts  int // attempts whose connection broke or fell silent
	alone int // attempts after which the destination accepted another group
	first time.Time
	last  moment // when the last of them began
}

func newRequest(tenant string, protocol wire.Protocol, pieces ...piece) *request {
	return &request{tenant: tenant, protocol: protocol, pieces: pieces, effort: &effort{}}
}

// with returns a request for a part of r.
func (r *request) with(pieces ...piece) *request {
	part := *r
	part.pieces = pieces
	return &part
}

// probeWith returns a probe with some samples of r.
func (r *request) probeWith(p piece) *request {
	probe := newRequest(r.tenant, r.protocol, p)
	probe.isProbe = true
	return probe
}

// counts adds up the counts of all pieces.
func (r *request) counts() (sum wire.Counts) {
	for i := range r.pieces {
		sum.Add(&r.pieces[i].Counts)
	}
	return sum
}

func (r *request) samples() uint64 { return r.counts().Samples() }

func (r *request) size() size { return sizeOf(r.pieces) }

// size is the size of a request, or the limit for one. Stored is the size of its Snappy body.
type size = wire.PartLimits

func sizeOf(pieces []piece) (s size) {
	for i := range pieces {
		decoded, _ := wire.DecodedLen(pieces[i].Body) // the planner has checked it
		s = addSizes(s, size{Samples: pieces[i].Counts.Samples(), Decoded: decoded, Stored: len(pieces[i].Body)})
	}
	return s
}

func addSizes(a, b size) size {
	return size{Samples: a.Samples + b.Samples, Decoded: a.Decoded + b.Decoded, Stored: a.Stored + b.Stored}
}

func fits(s, limit size) bool {
	return s.Samples <= limit.Samples && s.Decoded <= limit.Decoded && s.Stored <= limit.Stored
}

// group returns the group of the first piece, and whether all pieces have it.
func (r *request) group() (id fsm.GroupID, isOnly bool) {
	id = r.pieces[0].account.group
	return id, !slices.ContainsFunc(r.pieces, func(p piece) bool { return p.account.group != id })
}

// hasExtras says whether the request has exemplars or metadata.
func (r *request) hasExtras() bool {
	c := r.counts()
	return c.Exemplars+c.Metadata > 0
}

// mayBeRepeat says whether an earlier leader may have delivered some of the samples.
func (r *request) mayBeRepeat() bool {
	return slices.ContainsFunc(r.pieces, func(p piece) bool { return p.account.mayBeRepeat })
}

// body joins the pieces. For remote write 1.0 it decodes nothing.
func (r *request) body() ([]byte, error) { return joinPieces(r.protocol, r.pieces) }

func joinPieces(protocol wire.Protocol, pieces []piece) ([]byte, error) {
	if len(pieces) == 1 {
		return pieces[0].Body, nil
	}
	bodies := make([][]byte, len(pieces))
	for i := range pieces {
		bodies[i] = pieces[i].Body
	}
	if protocol == wire.V1 {
		return wire.MergeV1(nil, bodies...)
	}
	return wire.MergeV2(nil, bodies...)
}

// count counts all samples of the request: the given number as delivered, and the others as dropped for a reason.
func (r *request) count(delivered uint64, reason string) {
	for i := range r.pieces {
		p := &r.pieces[i]
		n := min(delivered, p.Counts.Samples())
		delivered -= n
		r.countSamples(p.account, n, p.Counts.Samples()-n, reason)
	}
}

func (r *request) countSamples(a *account, delivered, dropped uint64, reason string) {
	if r.isProbe {
		return
	}
	r.delivered.Add(delivered)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tally.Delivered += delivered
	a.tally.dropSamples(reason, dropped)
}
