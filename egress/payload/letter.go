package payload

import (
	"cmp"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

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
	if protocol == wire.V1 && f.sendsClassic() {
		body, _, err := Scan(p.Body, protocol)
		if err != nil {
			return nil, err
		}
		if len(sendableSeries(body)) < len(body.Series) {
			return nil, errTooManyBuckets
		}
		p.layouts = cmp.Or(f.layouts.find(l.Group), &layouts{}) // a letter does not show how its source sends
		p.measureClassic(nil)
	}
	return &Request{l.Group.Tenant, protocol, []Piece{p}}, nil
}
