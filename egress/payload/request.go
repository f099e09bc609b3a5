// Package payload turns batches into requests for a destination, divides requests, and counts the outcome of each
// sample. It does no I/O.
//
// A Request consists of Pieces. Each piece belongs to an Account, which records how many of its samples were delivered,
// dropped or turned into dead letters.
//
// # Terms
//
// See GLOSSARY.md for the shared terms. In this package:
//
//   - outcome: what became of a sample: delivered, dropped for a reason, or turned into a dead letter.
//   - selection: a wire.Selection, which describes the series, times and kinds of data to keep from a body.
//   - record: one occurrence of a series in a body, which may contain the same series several times.
//   - header: the counts and sample times that are stored beside a body, and can be read without decoding it.
//   - inspection: a request whose pieces were decoded, to find out how it can be divided; a division is the resulting
//     parts.
package payload

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
)

// Piece is a body that can be sent as it is, with samples of one account: a batch, a part of one, or some series of a
// regrouped range.
type Piece struct {
	wire.Part
	Account     *Account
	IsRegrouped bool
	Hashes      []uint64      // a superset of its series; nil if not known
	JoinedSpan  time.Duration // the time that it spans with the pieces before it, if they may share series

	layouts *layouts // of its group, if any of the group's histograms are converted
	classic classicSize
}

// Request is what is sent at once: pieces of one tenant in one protocol, in the order of the log.
type Request struct {
	Tenant   string
	Protocol wire.Protocol
	Pieces   []Piece
}

// With returns a request with r's tenant and protocol, and the given pieces.
func (r *Request) With(pieces ...Piece) *Request { return &Request{r.Tenant, r.Protocol, pieces} }

// Counts adds up the counts of all pieces.
func (r *Request) Counts() (sum wire.Counts) {
	for i := range r.Pieces {
		sum.Add(&r.Pieces[i].Counts)
	}
	return sum
}

// Size is the size of a request, or the limit for one. Stored is the size of its Snappy body.
type Size wire.PartLimits

// Size returns the size of the piece. It counts the classic series that replace custom buckets.
func (p *Piece) Size() Size {
	if c := p.classic; c.isConverted {
		// An estimate: Snappy shortens repeated labels to about a sixteenth, and each further sample to ten bytes.
		return Size{Samples: c.samples, Decoded: c.decoded, Stored: len(p.Body) + c.decoded/16 + 10*int(p.added())}
	}
	decoded, _ := wire.DecodedLen(p.Body) // the planner has checked it
	return Size{Samples: p.Counts.Samples(), Decoded: decoded, Stored: len(p.Body)}
}

// added returns how many more samples are sent than the piece has, because custom buckets become classic series.
func (p *Piece) added() uint64 { return p.classic.samples - min(p.classic.samples, p.Counts.Samples()) }

// Size returns the size of the request.
func (r *Request) Size() (s Size) {
	for i := range r.Pieces {
		s = s.Plus(r.Pieces[i].Size())
	}
	return s
}

// Plus returns the sum of two sizes.
func (s Size) Plus(o Size) Size {
	return Size{Samples: s.Samples + o.Samples, Decoded: s.Decoded + o.Decoded, Stored: s.Stored + o.Stored}
}

// Fits reports whether the size is within a limit.
func (s Size) Fits(limit Size) bool {
	return s.Samples <= limit.Samples && s.Decoded <= limit.Decoded && s.Stored <= limit.Stored
}

// Group returns the group of the first piece.
func (r *Request) Group() fsm.GroupID { return r.Pieces[0].Account.Group }

// Span returns an upper bound on the time between two samples of one series that the planner has put into the request.
// The longer it is, the larger the out-of-order window that a storage needs to accept the request a second time.
func (r *Request) Span() (span time.Duration) {
	for _, p := range r.Pieces {
		if len(r.Pieces) > 1 {
			span = max(span, p.JoinedSpan)
		}
		if p.IsRegrouped {
			span = max(span, time.Duration(min(uint64(p.Counts.MaxTime-p.Counts.MinTime), math.MaxInt32))*time.Millisecond)
		}
	}
	return span
}

// Shape describes a request.
type Shape struct {
	Samples     uint64
	Added       uint64 // further samples that are sent, because custom buckets become classic series
	Pieces      int
	IsOneGroup  bool
	HasExtras   bool // it has exemplars or metadata
	IsRegrouped bool
	MayBeRepeat bool // an earlier leader may have delivered some of it

	// Only Inspect finds these.
	SpansTime    bool // its samples have several times
	HasDelayed   bool // some are much older than others, as when an exporter sets their timestamps
	HasRepeats   bool // a series has samples at several times
	IsMixed      bool // some series have histograms, and others only floats
	Series, Jobs int  // of a single piece
}

// Shape describes the request as far as the headers of its pieces tell, without decoding them: its size, whether it has
// only one group, and whether any piece has extras, is regrouped or may be a repeat. Inspect fills in the other fields.
func (r *Request) Shape() Shape {
	c := r.Counts()
	s := Shape{Samples: c.Samples(), Pieces: len(r.Pieces), IsOneGroup: true, HasExtras: c.Exemplars+c.Metadata > 0}
	for _, p := range r.Pieces {
		s.Added += p.added()
		s.IsOneGroup = s.IsOneGroup && p.Account.Group == r.Group()
		s.IsRegrouped, s.MayBeRepeat = s.IsRegrouped || p.IsRegrouped, s.MayBeRepeat || p.Account.MayBeRepeat
	}
	return s
}

// Body returns one Snappy body with all pieces of the request. For remote write 1.0 it decodes nothing.
func (r *Request) Body() ([]byte, error) {
	bodies := make([][]byte, len(r.Pieces))
	for i := range r.Pieces {
		bodies[i] = r.Pieces[i].Body
	}
	return merge(r.Protocol, bodies)
}

// merge joins Snappy bodies. Without any, the result decodes to nothing.
func merge(p wire.Protocol, bodies [][]byte) ([]byte, error) {
	switch {
	case len(bodies) == 1:
		return bodies[0], nil
	case p == wire.V1 || len(bodies) == 0:
		return wire.MergeV1(nil, bodies...)
	}
	return wire.MergeV2(nil, bodies...)
}

// Count counts all samples of the request: the given number as delivered, and the others as dropped for a reason. A
// response does not say which samples it stored, so the delivered ones are attributed to the first pieces.
func (r *Request) Count(delivered uint64, reason string) {
	for _, p := range r.Pieces {
		n := min(delivered, p.Counts.Samples())
		delivered -= n
		p.Account.count(n, p.Counts.Samples()-n, reason)
		p.Account.keepAnswered(p, r.Protocol, n, reason)
	}
}

// RemoveExtras takes exemplars and metadata out of the request.
func (r *Request) RemoveExtras() {
	r.reduce(func(c *wire.Counts) bool { return c.Exemplars+c.Metadata > 0 }, withoutExtras(), DroppedInvalid)
}

// RemoveExemplars takes the exemplars out of the request.
func (r *Request) RemoveExemplars() {
	sel := wire.Everything()
	sel.WithoutExemplars = true
	r.reduce(func(c *wire.Counts) bool { return c.Exemplars > 0 }, sel, DroppedInvalid)
}

// reduce applies sel to each piece for which needs returns true. Removed samples count as dropped for reason, and a
// piece that is left without samples is removed.
func (r *Request) reduce(needs func(*wire.Counts) bool, sel wire.Selection, reason string) {
	var left []Piece
	for _, p := range r.Pieces {
		if !needs(&p.Counts) {
			left = append(left, p)
			continue
		}
		for c := range r.With(p).Decode() {
			less := c.take(sel)
			p.Account.count(0, p.Counts.Samples()-less.Counts.Samples(), reason)
			p.Account.keepAnswered(p, r.Protocol, 0, reason)
			p.Account.recordCut(sel.From, p.Counts.Samples()-less.Counts.Samples())
			if less.Counts.Samples() > 0 {
				left = append(left, less)
			}
		}
	}
	r.Pieces = left
}

// Remove removes the pieces whose account matches, without counting their samples.
func (r *Request) Remove(matches func(*Account) bool) {
	r.Pieces = slices.DeleteFunc(slices.Clone(r.Pieces), func(p Piece) bool { return matches(p.Account) })
}

// RequestFor returns the request that sends a dead letter again, in the protocol that the destination gets now.
func (f *Filter) RequestFor(l *fsm.DeadLetter) (*Request, error) {
	p := Piece{Account: &Account{Group: l.Group, Index: l.Index}}
	p.Body = l.Body
	p.Counts.Floats = uint32(l.Samples)
	protocol := f.ProtocolFor(l.Protocol)
	if protocol != l.Protocol {
		raw, err := wire.Decompress(nil, l.Body, decodedMax)
		if err == nil {
			raw, err = wire.ToV1(nil, raw)
		}
		if err != nil {
			return nil, err
		}
		p.Body = wire.Compress(nil, raw)
	}
	if f.mayConvertIn(protocol) {
		body, _, err := Scan(p.Body, protocol)
		if err != nil {
			return nil, err
		}
		if len(sendableSeries(body)) < len(body.Series) {
			return nil, errTooManyBuckets
		}
		p.layouts = cmp.Or(f.layouts.find(l.Group), &layouts{}) // a letter does not show how its source sends
		p.measureClassic(protocol, nil)
	}
	return &Request{l.Group.Tenant, protocol, []Piece{p}}, nil
}

// AgeProbe returns a probe that asks whether a time is too old. Its series is named after that time, and so has no other
// sample that it could overtake, or for which it could be refused. It has the labels of like, by which a gateway may
// route. Its value is a staleness marker, which no query returns.
func (c *Contents) AgeProbe(like Series, at int64, protocol wire.Protocol) (*Request, error) {
	b := labels.NewBuilder(labels.EmptyLabels())
	for _, l := range c.body.Labels(int(like.records[0]), nil) {
		b.Set(l.Name, l.Value)
	}
	b.Set("__name__", sitelink.ProbeSeries).Set("highlander_probe", strconv.FormatInt(at, 10))
	raw, err := encodeAgeProbe(b.Labels(), at, protocol)
	p := Piece{Account: &Account{Group: c.Account.Group, Index: c.Account.Index}}
	p.Body = wire.Compress(nil, raw)
	p.Counts = wire.Counts{Series: 1, Floats: 1, MinTime: at, MaxTime: at}
	return &Request{c.Account.Group.Tenant, protocol, []Piece{p}}, err
}

func encodeAgeProbe(series labels.Labels, at int64, protocol wire.Protocol) ([]byte, error) {
	stale := math.Float64frombits(value.StaleNaN)
	if protocol == wire.V1 {
		return (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
			Labels: prompb.FromLabels(series, nil), Samples: []prompb.Sample{{Value: stale, Timestamp: at}},
		}}}).Marshal()
	}
	symbols := writev2.NewSymbolTable()
	refs := symbols.SymbolizeLabels(series, nil)
	return (&writev2.Request{Symbols: symbols.Symbols(), Timeseries: []writev2.TimeSeries{{
		LabelsRefs: refs, Samples: []writev2.Sample{{Value: stale, Timestamp: at}},
	}}}).Marshal()
}

// DropTooOld removes the samples up to the time that upTo returns for their group, and counts them as too old.
func (r *Request) DropTooOld(upTo func(fsm.GroupID) int64) {
	hasOld := func(p Piece) bool { return p.Counts.Samples() > 0 && p.Counts.MinTime <= upTo(p.Account.Group) }
	if !slices.ContainsFunc(r.Pieces, hasOld) {
		return
	}
	var left []Piece
	for _, p := range r.Pieces {
		if !hasOld(p) {
			left = append(left, p)
			continue
		}
		one := &Inspection{Request: r.With(p), counts: p.Counts}
		for _, rest := range one.DropUpTo(upTo(p.Account.Group), fsm.DroppedTooOld).Parts {
			left = append(left, rest.Pieces...)
		}
	}
	r.Pieces = left
}
