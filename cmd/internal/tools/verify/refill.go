package verify

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"sync"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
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
	// UnderOtherLabels counts those that were not sent because their period is stored under other labels.
	UnderOtherLabels int64 `json:"under_other_labels"`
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
	for _, f.plan = range plans {
		walk := f.plan.group.newWalk(scope)
		for _, p := range f.plan.Periods {
			err := walk.windows(ctx, p, func(w *window) error {
				defer meter.pass(w.period)
				return f.fillWindow(ctx, w, meter.within(w.period))
			})
			if err != nil {
				return f.done, err
			}
		}
	}
	return f.done, nil
}

// filler sends the fills of slices.
type filler struct {
	plan *Plan
	send Send

	mu   sync.Mutex
	done Refilled
	ups  []compare.Fill // of the window
}

// fillWindow sends `up` after all else. So a scrape that an interruption leaves incomplete is still missing for the next
// run.
func (f *filler) fillWindow(ctx context.Context, w *window, progress func(float64)) error {
	f.plan.recordScraped(w)
	f.ups = nil
	s := sweep{use: f.use, progress: progress}
	if w.options.SendsOnlyMatching {
		s.selectors = w.options.Selectors
	}
	if err := w.sweep(ctx, s); err != nil {
		return err
	}
	return f.sendFills(ctx, f.ups)
}

func (f *filler) use(ctx context.Context, result compare.Result) error {
	markers, err := f.plan.group.findLostMarkers(ctx, result.Ends)
	if err != nil {
		return err
	}
	var others []compare.Fill
	f.mu.Lock()
	f.recordUnsent(result.Findings)
	for _, fill := range append(result.Fills, markers...) {
		if isUpSeries(fill.Series) {
			fill.Series = new(*fill.Series) // so that the rest of the slice can be freed
			f.ups = append(f.ups, fill)
		} else {
			others = append(others, fill)
		}
	}
	f.mu.Unlock()
	return f.sendFills(ctx, others)
}

func (f *filler) recordUnsent(findings []compare.Finding) {
	for _, finding := range findings {
		if finding.Kind == compare.Missing || !isLack(finding.Kind) {
			continue
		}
		f.plan.unsent = append(f.plan.unsent, finding.Period)
		if finding.Kind == compare.MissingUnderOtherLabels {
			f.done.UnderOtherLabels += int64(finding.Count)
		}
		if finding.Kind == compare.Absent {
			f.done.Absent += int64(finding.Count)
			f.done.AbsentExample = cmp.Or(f.done.AbsentExample, finding.Series.Labels.String())
		}
	}
	f.plan.unsent = join(f.plan.unsent, minute)
}

// findLostMarkers returns the stale markers after which a query still shows their series. Markers within ten seconds share
// a query, unless a series begins again by then.
func (g *group) findLostMarkers(ctx context.Context, ends []compare.End) (lost []compare.Fill, err error) {
	const shared = 10 * second
	checkedAt := func(e compare.End) int64 { return min(e.Marker.T-e.Marker.T%shared+shared, e.Until) }
	for _, together := range groupBy(ends, checkedAt) {
		var list []compare.Series
		for _, end := range together {
			list = append(list, *end.Series)
		}
		at := checkedAt(together[0])
		shown, err := g.queryStored(ctx, fetch.Query{Form: fetch.Instant, Period: compare.Period{From: at - 1, To: at}, IsNarrow: true}, list)
		if err != nil {
			return nil, err
		}
		values := byLabels(shown)
		for _, end := range together {
			if values[end.Series.Labels.Hash()] != nil {
				lost = append(lost, compare.Fill{Series: end.Series, Samples: []compare.Sample{end.Marker}})
			}
		}
	}
	return lost, nil
}

// bodyBytes is the size, before compression, at which a body is sent.
const bodyBytes = 1 << 20

func (f *filler) sendFills(ctx context.Context, fills []compare.Fill) error {
	f.plan.group.jobs.recordRefill(fills)
	var b body
	flush := func() error {
		if b.samples == 0 {
			return nil
		}
		if err := f.send(ctx, f.plan.Tenant, f.plan.Group, snappy.Encode(nil, b.request)); err != nil {
			return err
		}
		f.mu.Lock()
		f.done.Samples += int64(b.samples)
		f.mu.Unlock()
		b.request, b.samples = b.request[:0], 0
		return nil
	}
	for _, fill := range fills {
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
