package verify

import (
	"context"
	"encoding/binary"
	"math"
	"sync/atomic"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
)

// Send hands a body of remote write 1.0 to the cluster, and returns once that has it for good. Several calls may run at
// once.
type Send func(ctx context.Context, tenant, group string, body []byte) error

// Refilled is the outcome of Refill.
type Refilled struct {
	Samples int64 `json:"samples"` // that were sent
	// Absent counts the samples that were not sent because the rules seem to have changed.
	Absent        int64  `json:"absent"`
	AbsentExample string `json:"absent_example,omitempty"`
}

// Refill compares all series of the plans' periods, and sends what fills their holes. It also returns what it has done
// before an error.
func Refill(ctx context.Context, scope Scope, plans []*Plan, send Send) (Refilled, error) {
	total := int64(0)
	for _, plan := range plans {
		for _, p := range plan.Periods {
			total += p.To - p.From
		}
	}
	meter := newMeter(scope, total)
	f := &filler{send: send}
	for _, plan := range plans {
		f.group = plan.group
		absentBefore := f.absent.Load()
		walk := plan.group.newWalk(scope)
		for _, p := range plan.Periods {
			err := walk.windows(ctx, p, func(w *window) error {
				defer meter.pass(w.period)
				plan.noteScraped(w)
				return w.sweep(ctx, sweep{use: f.use, progress: meter.within(w.period)})
			})
			if err != nil {
				return f.outcome(), err
			}
		}
		plan.hasAbsent = f.absent.Load() > absentBefore
	}
	return f.outcome(), nil
}

// filler sends the fills of slices.
type filler struct {
	group         *group
	send          Send
	sent, absent  atomic.Int64
	absentExample atomic.Pointer[string]
}

func (f *filler) outcome() Refilled {
	r := Refilled{Samples: f.sent.Load(), Absent: f.absent.Load()}
	if example := f.absentExample.Load(); example != nil {
		r.AbsentExample = *example
	}
	return r
}

// bodyBytes is the size, before compression, at which a body is sent.
const bodyBytes = 1 << 20

// use sends `up` after all else. So a scrape that an interruption leaves incomplete is still missing for the next run.
func (f *filler) use(ctx context.Context, result compare.Result) error {
	for _, finding := range result.Findings {
		if finding.Kind == compare.Absent && f.absent.Add(int64(finding.Count)) == int64(finding.Count) {
			f.absentExample.Store(new(finding.Series.Labels.String()))
		}
	}
	var b body
	flush := func() error {
		if b.samples == 0 {
			return nil
		}
		if err := f.send(ctx, f.group.tenant, f.group.name, snappy.Encode(nil, b.request)); err != nil {
			return err
		}
		f.sent.Add(int64(b.samples))
		b.request, b.samples = b.request[:0], 0
		return nil
	}
	for _, isUp := range []bool{false, true} {
		for _, fill := range result.Fills {
			if isUpSeries(fill.Series) != isUp {
				continue
			}
			for samples := fill.Samples; len(samples) > 0; {
				samples = b.add(fill.Series, samples)
				if len(b.request) < bodyBytes {
					continue
				}
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

// body builds a prompb.WriteRequest. It writes the bytes itself, because structs would need several times their memory.
type body struct {
	request []byte
	series  []byte // room for the series that is being written
	samples int
}

// The numbers of the fields of prompb.
const (
	requestSeries                                 = 1
	seriesLabels, seriesSamples, seriesHistograms = 1, 2, 4
	labelName, labelValue                         = 1, 2
	sampleValue, sampleTime                       = 1, 2
)

// add writes the first samples as one series, and returns the rest. A series has floats or histograms, but not both.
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
