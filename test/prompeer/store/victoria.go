package store

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
)

// RangeLabel has the bounds of a bucket that VictoriaMetrics has made of a native histogram, such as "1...2".
const RangeLabel = "vmrange"

// victoria accepts every sample, and keeps each repeat.
type victoria struct {
	down   *atomic.Int32
	series map[uint64]*Series
}

func (v *victoria) write(req *prompb.WriteRequest) (status int, text string) {
	if v.down.Load() > 0 {
		return http.StatusInternalServerError, textDown
	}
	var b labels.ScratchBuilder
	for _, in := range req.Timeseries {
		set := in.ToLabels(&b, nil)
		series := v.series[set.Hash()]
		if series == nil {
			series = &Series{Labels: set}
			v.series[set.Hash()] = series
		}
		for _, m := range in.Samples {
			series.Samples = append(series.Samples, Sample{Time: m.Timestamp, Value: m.Value})
		}
		for _, m := range in.Histograms {
			series.Samples = append(series.Samples, Sample{m.Timestamp, m.Sum, m.ToFloatHistogram()})
		}
	}
	return http.StatusNoContent, ""
}

func (v *victoria) read() (all []Series) {
	byTime := func(a, b Sample) int { return cmp.Compare(a.Time, b.Time) }
	for _, s := range v.series {
		all = append(all, Series{Labels: s.Labels, Samples: slices.SortedStableFunc(slices.Values(s.Samples), byTime)})
	}
	return all
}

// misreadCustomBuckets replaces histograms with custom buckets by what VictoriaMetrics makes of them. Its parser skips
// the bounds, and computes others from each bucket's position. Unlike VictoriaMetrics, it leaves other histograms native.
func misreadCustomBuckets(req *prompb.WriteRequest) {
	var b labels.ScratchBuilder
	var misread []prompb.TimeSeries
	for i := range req.Timeseries {
		in := &req.Timeseries[i]
		in.Histograms = slices.DeleteFunc(in.Histograms, func(h prompb.Histogram) bool {
			if !histogram.IsCustomBucketsSchema(h.Schema) {
				return false
			}
			set := labels.NewBuilder(in.ToLabels(&b, nil))
			set.Set(model.MetricNameLabel, set.Get(model.MetricNameLabel)+"_bucket")
			for n, count := range h.ToFloatHistogram().PositiveBuckets {
				set.Set(RangeLabel, fmt.Sprintf("%d...%d", 1<<n, 2<<n))
				misread = append(misread, prompb.TimeSeries{
					Labels: prompb.FromLabels(set.Labels(), nil), Samples: []prompb.Sample{{Timestamp: h.Timestamp, Value: count}},
				})
			}
			return true
		})
	}
	req.Timeseries = append(req.Timeseries, misread...)
}
