package verify

import (
	"encoding/binary"
	"math"

	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/verify/compare"
)

// body builds a prompb.WriteRequest. It encodes the bytes directly, because the prompb structs would need several times
// as much memory.
type body struct {
	request []byte
	series  []byte // room for the series that is being written
	samples int
}

// The field numbers of the prompb messages.
const (
	requestSeries                                 = 1
	seriesLabels, seriesSamples, seriesHistograms = 1, 2, 4
	labelName, labelValue                         = 1, 2
	sampleValue, sampleTime                       = 1, 2
)

// add encodes the leading samples as one time series, and returns the rest. A time series contains floats or
// histograms, but not both.
func (b *body) add(series *compare.Series, samples []compare.Sample) (rest []compare.Sample) {
	out := b.series[:0]
	series.Sent.Range(func(l labels.Label) {
		out = protowire.AppendTag(out, seriesLabels, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(2+protowire.SizeBytes(len(l.Name))+protowire.SizeBytes(len(l.Value))))
		out = protowire.AppendString(protowire.AppendTag(out, labelName, protowire.BytesType), l.Name)
		out = protowire.AppendString(protowire.AppendTag(out, labelValue, protowire.BytesType), l.Value)
	})
	hasHistograms := series.Histograms[samples[0].T] != nil
	n := 0
	for ; n < len(samples) && (n == 0 || len(out) < bodyBytes); n++ {
		s := samples[n]
		histogram := series.Histograms[s.T]
		if (histogram != nil) != hasHistograms {
			break
		}
		if hasHistograms {
			out = protowire.AppendBytes(protowire.AppendTag(out, seriesHistograms, protowire.BytesType), histogram)
			continue
		}
		out = protowire.AppendTag(out, seriesSamples, protowire.BytesType)
		out = protowire.AppendVarint(out, uint64(2+protowire.SizeFixed64()+protowire.SizeVarint(uint64(s.T))))
		out = binary.LittleEndian.AppendUint64(protowire.AppendTag(out, sampleValue, protowire.Fixed64Type), math.Float64bits(s.V))
		out = protowire.AppendVarint(protowire.AppendTag(out, sampleTime, protowire.VarintType), uint64(s.T))
	}
	b.request = protowire.AppendBytes(protowire.AppendTag(b.request, requestSeries, protowire.BytesType), out)
	b.series, b.samples = out, b.samples+n
	return samples[n:]
}
