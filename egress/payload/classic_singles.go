package payload

import (
	"iter"
	"slices"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/internal/wire"
)

// Singles has one probe for each classic series of a histogram.
type Singles struct {
	Totals  []*Request // _sum, _count and the bucket +Inf
	Buckets []*Request // the others
}

// ClassicSingles iterates over the request's converted histograms up to a time, each series in order. It skips a
// series once the destination has accepted its converted form, because the receipts then have all that was delivered of
// the other form.
func (r *Request) ClassicSingles(upTo int64) iter.Seq[Singles] {
	return func(yield func(Singles) bool) {
		if !r.HasClassic() {
			return
		}
		for c := range r.Decode() {
			for _, s := range c.Series {
				if !c.isNewlyConverted(s) {
					continue
				}
				for _, at := range c.Times(s) {
					if at <= upTo && !yield(classicSinglesOf(c.Single(s, at))) {
						return
					}
				}
			}
		}
	}
}

func (c *Contents) isNewlyConverted(s Series) bool {
	hasCustomBuckets := func(record int32) bool { return c.body.HasCustomBuckets(int(record)) }
	if !c.classic.isConverted || c.Account.IsLate || !slices.ContainsFunc(s.records, hasCustomBuckets) {
		return false
	}
	converted, _ := formOf(c.body, int(s.records[0]), true)
	return len(Receipt{}.find(c.layouts, converted)) == 0
}

// classicSinglesOf divides a probe into one for each series that it is converted to.
func classicSinglesOf(histogram *Request) (singles Singles) {
	p := histogram.Pieces[0]
	body, samples, err := p.sent(histogram.Protocol, nil)
	if err != nil {
		return singles
	}
	converted := Piece{Part: wire.Part{Body: body, Counts: wire.Counts{Floats: uint32(samples)}}, Account: p.Account}
	for c := range histogram.With(converted).Decode() {
		for _, s := range c.Series {
			list := &singles.Buckets
			if le := valueOf(c.body.Labels(int(s.records[0]), nil), model.BucketLabel); le == "" || le == "+Inf" {
				list = &singles.Totals
			}
			*list = append(*list, c.Single(s, s.Oldest))
		}
	}
	return singles
}
