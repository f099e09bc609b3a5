package decode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/standby"
	"github.com/highlander-io/highlander/internal/wire"
)

// Options configure how bodies are decoded. They are immutable; a reload creates new Options.
type Options struct {
	Budget *Budget
	Labels wire.Labels // they name the group and source of a series
	// SameTarget has the labels in which the same series of two servers may differ.
	SameTarget []wire.Pair

	MaxDecodedBytes  int64
	MaxInflightBytes int64
}

// IsReplicaLabel reports whether a label names the source of a series, and so is not stored.
func (o *Options) IsReplicaLabel(name string) bool {
	return slices.ContainsFunc(o.Labels.Pairs, func(p wire.Pair) bool { return p.Replica == name })
}

// Request is a write request of one source. It is for one goroutine at a time.
type Request struct {
	*Options
	Source   standby.Source
	Protocol wire.Protocol
	Body     []byte // compressed
	// Scan is the decoded body. It is nil before Decode and after Release.
	Scan *Scan

	id fsm.RequestID
}

// Buffered reads and decodes a request from the standby buffer. The caller must call Release on the result.
func Buffered(buffer *standby.Buffer, source standby.Source, it *standby.Item, o *Options) (rq *Request, err error) {
	rq = &Request{Options: o, Source: source, Protocol: it.Protocol}
	body := rq.Budget.NewBuffer()
	defer body.Release()
	if body.Bytes, err = buffer.AppendBody(body.Bytes, it); err != nil {
		return nil, err
	}
	rq.Body = body.Bytes
	err = rq.Decode()
	rq.Body = nil
	return rq, err
}

// ID returns the id of a request. A source that sends the same body again gets the same id.
func (r *Request) ID() fsm.RequestID {
	if r.id == (fsm.RequestID{}) {
		r.id = IDOf(xxh3.Hash128(r.Body), r.Source)
	}
	return r.id
}

// SetID overrides the id that is derived from the body, for example for a part of a larger request.
func (r *Request) SetID(id fsm.RequestID) { r.id = id }

// IDOf returns the id of a request, given the hash of its body.
func IDOf(hash xxh3.Uint128, from standby.Source) fsm.RequestID {
	body := hash.Bytes()
	text := append(make([]byte, 0, 256), body[:]...)
	for _, s := range [...]string{from.Group.Tenant, from.Group.Name, from.Name} {
		text = binary.LittleEndian.AppendUint32(text, uint32(len(s)))
		text = append(text, s...)
	}
	return xxh3.Hash128(text).Bytes()
}

// Hashes returns a hash of the labels of each series of a decoded request, in the order of Scan.Series. It computes
// them at the first call (wire.Request.AppendHashes). The list is valid until Release.
func (r *Request) Hashes() []uint64 {
	if s := r.Scan; len(s.hashes) != len(s.Series) {
		s.hashes = s.AppendHashes(s.hashes[:0], r.Labels)
	}
	return r.Scan.hashes
}

// BodyError means that a body can never be accepted as it is.
type BodyError struct {
	Reason     string
	IsTooLarge bool
}

func (e *BodyError) Error() string { return e.Reason }

// Decode decodes the body and validates its series. It does nothing if the request is already decoded. The error is
// ErrOverloaded or a *BodyError. The caller must call Release, even after a panic.
func (r *Request) Decode() error {
	if r.Scan != nil {
		return nil
	}
	s := scans.Get().(*Scan)
	s.decoded = Buffer{Bytes: s.decoded.Bytes[:0], budget: r.Budget}
	r.Scan = s
	err := s.decompress(r)
	if err == nil {
		err = s.scanSeries(r)
	}
	if err != nil {
		r.Release()
	}
	return err
}

// Release frees the decoded body. The compressed body is kept, so Decode may be called again.
func (r *Request) Release() {
	if r.Scan != nil {
		r.Scan.release()
		r.Scan = nil
	}
}

// Scan is a decoded body with the results of scanning it. Its memory is reused after Release.
type Scan struct {
	wire.Request
	decoded Buffer // not from NewBuffer, whose buffers would all grow to the size of decoded bodies
	isLarge bool   // true if Budget.large counts this scan
	hashes  []uint64
	endTurn func() // nil unless DecodeInTurn has made the scan
}

var scans = sync.Pool{New: func() any {
	s := new(Scan)
	s.Reserve = s.reserveScanMemory
	return s
}}

// HasContent reports whether the request has anything to store: good series or metadata.
func (s *Scan) HasContent() bool { return s.Counts.Series+s.Counts.Metadata > 0 }

// Raw returns the protobuf message.
func (s *Scan) Raw() []byte { return s.decoded.Bytes }

// Reserved returns how many bytes of the budget the scan takes.
func (s *Scan) Reserved() int64 { return s.decoded.charged }

// decompress decompresses the body into s.decoded. It checks the size that the body declares against the limit, and
// reserves it in the budget, before it allocates anything.
func (s *Scan) decompress(r *Request) error {
	size, err := wire.DecodedLen(r.Body)
	if err != nil {
		return &BodyError{Reason: err.Error()}
	}
	if int64(size) > r.MaxDecodedBytes {
		return &BodyError{fmt.Sprintf("the body is larger than %d bytes when decoded", r.MaxDecodedBytes), true}
	}
	if !s.decoded.Reserve(int64(size)) {
		return ErrOverloaded
	}
	if s.decoded.Bytes, err = wire.Decompress(s.decoded.Bytes, r.Body, size); err != nil {
		return &BodyError{Reason: err.Error()}
	}
	return nil
}

// scanSeries parses and validates the decompressed body, and reserves the memory for the results. If memory is short,
// it returns ErrOverloaded, so that the sender retries. If the request would not fit even into an empty budget, a retry
// is useless, and it returns a *BodyError.
func (s *Scan) scanSeries(r *Request) error {
	// The memory of batches is not reserved, so the batches of one request must not be larger than the whole budget.
	s.MaxStored, s.MaxParts = fsm.MaxBodyBytes, int(min(fsm.PartsMax, r.MaxInflightBytes/fsm.MaxBodyBytes))
	defer func() {
		if s.isLarge {
			s.isLarge = false
			r.Budget.large.Add(-1)
		}
	}()
	err := s.Scan(s.Raw(), r.Protocol, r.Labels)
	switch {
	case err != nil && !errors.Is(err, wire.ErrNoMemory):
		return &BodyError{Reason: err.Error()}
	case err == nil && s.decoded.Reserve(int64(len(s.Raw()))+s.Need()):
		return nil
	}
	if most := r.Budget.max.Load(); s.decoded.wanted+int64(len(r.Body)) > most {
		return &BodyError{fmt.Sprintf("it takes more than %d bytes of memory to read; send smaller requests", most), true}
	}
	return ErrOverloaded
}

const (
	// largeScanBytes is the memory above which the results of a scan count as large. Usual requests need less.
	largeScanBytes = 8 << 20
	// largeScansMax is how many bodies may be parsed at the same time if each needs more than largeScanBytes. Others are rejected early, so
	// that the first ones get enough memory to finish.
	largeScansMax = 2
)

// reserveScanMemory reserves memory in the budget for the results of the scan, before that memory is allocated. It
// returns false if the budget has no room, or if the scan has become large while largeScansMax large scans are running:
// they could otherwise use up the budget without any of them finishing.
func (s *Scan) reserveScanMemory(bytes int64) bool {
	total, large := s.decoded.charged+bytes, &s.decoded.budget.large
	if !s.isLarge && total > int64(len(s.Raw()))+largeScanBytes {
		if s.isLarge = large.Add(1) <= largeScansMax; !s.isLarge {
			large.Add(-1)
			return false
		}
	}
	return s.decoded.Reserve(total)
}

// scanPooledMax is the size of the largest scan that is kept for another request.
const scanPooledMax = 8 << 20

// release returns the scan's memory to the budget, and the scan to the pool. A very large scan is left to the garbage
// collector, because pooled memory is not charged to the budget.
func (s *Scan) release() {
	if s.endTurn != nil {
		s.endTurn()
		s.endTurn = nil
	}
	s.decoded.budget.used.Add(-s.decoded.charged)
	if s.decoded.charged > scanPooledMax {
		return
	}
	s.Reset()
	s.hashes = s.hashes[:0]
	scans.Put(s)
}
