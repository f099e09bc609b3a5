package payload

import (
	"math"
	"slices"
	"strconv"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/sitelink"
	"github.com/highlander-io/highlander/internal/wire"
)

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
