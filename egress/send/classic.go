package send

import (
	"context"
	"math"
	"net/http"
	"slices"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/egress/verdict"
)

// A source sends a histogram in both forms. Its classic _sum is two scrapes ahead in another shard, and was delivered
// before this lane knew of any custom buckets. A storage without an out-of-order window that stores all or nothing now
// refuses the converted histogram for its _sum. It accepts the next one, after which the classic buckets are too late.

// After an election, refused histograms are usually repeats. So the offer ends for a planned request after 16 histograms
// in a row whose totals are refused. One that is refused in all its series counts as eight. The other buckets show less,
// because the storage may have them with another spelling of le.
const (
	fruitlessMax     = 16
	fruitlessIfWhole = fruitlessMax / 2
)

// offerClassicSeries sends each classic series of a converted histogram separately, if verdict v is about to drop that
// histogram as out of order. The histogram still counts as dropped, because the storage has refused a part of it.
func (s *Sender) offerClassicSeries(ctx context.Context, p *part, v verdict.Verdict, a client.Answer) error {
	isRefusedWhole := a.Reason == client.OutOfOrder && !a.Partial && v.Delivered == 0
	if !isRefusedWhole || !v.Action.DropsSamples() || p.state.IsProbe || s.Finder.Lane.IsBehindLive() {
		return nil
	}
	upTo := int64(math.MaxInt64)
	if v.Action == verdict.DropOlder {
		upTo = p.refusedUpTo
	}
	for singles := range p.request.ClassicSingles(upTo) {
		if p.effort.fruitless.Load() >= fruitlessMax || s.splits.Tokens() < splitsReserved {
			return nil
		}
		s.splits.Allow()
		answers, err := s.sendUntilVerdict(ctx, slices.Concat(singles.Totals, singles.Buckets)...)
		if err != nil {
			return err
		}
		switch first := slices.IndexFunc(answers, func(a client.Answer) bool { return a.Outcome == client.Delivered }); {
		case first < 0:
			p.effort.fruitless.Add(fruitlessIfWhole)
		case first < len(singles.Totals):
			p.effort.fruitless.Store(0)
		default:
			p.effort.fruitless.Add(1)
		}
	}
	return nil
}

// recallClassicForms looks for the classic form in the log, if response a may be how the storage says "out of order".
// Single series would not help there, because a 500 never drops one. It reports whether p should be sent again.
func (s *Sender) recallClassicForms(ctx context.Context, p *part, a client.Answer) bool {
	isUnexplained := a.Status == http.StatusInternalServerError || a.Outcome == client.Refused && !a.Reason.AboutTime()
	if !isUnexplained || a.Partial || p.state.IsProbe || s.Finder.Lane.IsBehindLive() {
		return false
	}
	return s.Filter.RecallClassicForms(ctx, p.request, s.Finder.Log, s.Finder.Lane, s.beganAfter, s.Refused.Has)
}
