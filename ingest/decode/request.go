package decode

import (
	"encoding/binary"
	"slices"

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
