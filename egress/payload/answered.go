package payload

import (
	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/internal/wire"
)

// answeredPiece is a piece of which the destination has accepted samples, or has refused some as out of order. It is
// kept undecoded until the cursor passes it, because its series hardly ever matter.
type answeredPiece struct {
	part         wire.Part
	protocol     wire.Protocol
	delivered    uint64
	isOutOfOrder bool
}

// keepAnswered remembers a piece that was delivered at least in part, or refused as out of order, and ignores any
// other. delivered counts its stored samples, and reason is why the rest were dropped. AnsweredSeries later lists the
// series of these pieces, which show whether such refusals were harmless repeats or a real loss.
func (a *Account) keepAnswered(p Piece, protocol wire.Protocol, delivered uint64, reason string) {
	if a.Backlog.Samples == 0 { // a probe
		return
	}
	isOutOfOrder := reason == string(client.OutOfOrder) && delivered < p.Counts.Samples()
	if delivered == 0 && !isOutOfOrder {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answered = append(a.answered, answeredPiece{p.Part, protocol, delivered, isOutOfOrder})
}

// AnsweredSeries decodes what was sent, and returns the hashes of the series that were refused as out of order, and of
// those that were accepted. A series may be in both lists. All samples must have their outcomes.
func (a *Account) AnsweredSeries() (refused, accepted []uint64) {
	for _, p := range a.answered {
		c, err := Piece{Part: p.part}.Decode(p.protocol)
		if err != nil {
			continue
		}
		// A storage may say how many samples it has written, but not which. Of a repeat it writes one for each series.
		isAccepted := 2*p.delivered >= uint64(len(c.Series))
		for _, s := range c.Series {
			if p.isOutOfOrder {
				refused = append(refused, s.Hash)
			}
			if isAccepted {
				accepted = append(accepted, s.Hash)
			}
		}
	}
	return refused, accepted
}
