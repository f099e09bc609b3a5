package verify

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highlander-io/highlander/verify/absence"
	"github.com/highlander-io/highlander/verify/compare"
)

// Send passes a remote write 1.0 body to the cluster, and returns once the cluster has stored it durably. It may be
// called concurrently.
type Send func(ctx context.Context, tenant, group string, body []byte) error

// Refilled is the outcome of Refill.
type Refilled struct {
	Samples int64 `json:"samples"` // that were sent
	// Absent counts the samples that were not sent because the rules seem to have changed.
	Absent        int64  `json:"absent"`
	AbsentExample string `json:"absent_example,omitempty"`
	// UnderOtherLabels counts the samples that were not sent because their period is stored under other labels.
	UnderOtherLabels int64 `json:"under_other_labels"`
	// LeftOut counts the samples that were not sent because their series is also missing next to the gap.
	LeftOut        int64  `json:"left_out"`
	LeftOutExample string `json:"left_out_example,omitempty"`
	// NotSent says why samples in holes were not sent.
	NotSent Reasons `json:"not_sent,omitempty"`

	keepingOpen Reasons // the part of NotSent that keeps a gap open
}

// MainOpenReason returns the most frequent reason for not sending samples that keep a gap open. It is empty if
// there are none.
func (r *Refilled) MainOpenReason() compare.Reason {
	if len(r.keepingOpen) == 0 {
		return ""
	}
	return r.keepingOpen[0].Reason
}

// Refill compares all series in the plans' periods, and sends the samples that fill their holes. On an error, it also
// returns what it has done so far.
func (c *Checker) Refill(ctx context.Context, scope Scope, plans []*Plan, send Send) (Refilled, error) {
	total := int64(0)
	for _, plan := range plans {
		for _, p := range plan.Periods {
			total += p.To - p.From
		}
	}
	meter := newMeter(scope, total)
	f := &filler{options: &c.options, send: send}
	for _, f.plan = range plans {
		f.judge = c.judges[f.plan.group]
		reading := c.newWalk(f.plan.group, scope, false)
		for _, p := range f.plan.Periods {
			err := reading.windows(ctx, p, func(w *window) error {
				defer meter.finish(w.Period)
				return f.fillWindow(ctx, w, meter.within(w.Period))
			})
			if err != nil {
				return f.done, err
			}
		}
		f.plan.unsent = append(f.plan.unsent, f.judge.GapsWithoutSide()...)
		if f.plan.IsPartlyRead {
			c.refilled[f.plan.group] = f.plan.missing
		}
	}
	return f.done, nil
}

// filler sends the fills of slices.
type filler struct {
	options *Options
	plan    *Plan
	judge   *absence.Judge
	send    Send

	mu   sync.Mutex
	done Refilled
	ups  []compare.Fill // of the window
}

// fillWindow sends the fills of a window. It sends `up` last, so that a scrape left incomplete by an interruption still
// counts as missing in the next run.
func (f *filler) fillWindow(ctx context.Context, w *window, progress func(float64)) error {
	f.ups = nil
	s := sweep{Use: f.use, Progress: progress}
	if f.options.SendsOnlyMatching {
		s.Selectors = f.options.Selectors
	} else {
		f.plan.recordScraped(w)
	}
	if err := w.sweep(ctx, s); err != nil {
		return err
	}
	return f.sendFills(ctx, f.ups)
}

// use handles the result of one slice, and may be called concurrently. It records what is not sent and how many samples
// the storage should have afterwards, and sends the fills and the lost stale markers. It keeps the fills of `up` back
// for fillWindow.
func (f *filler) use(ctx context.Context, result compare.Result) error {
	markers, err := findLostMarkers(ctx, f.plan.group, result.Ends)
	if err != nil {
		return err
	}
	var others []compare.Fill
	f.mu.Lock()
	f.recordUnsent(result.Findings)
	f.plan.expectedStored += countStored(result) + countDue(result)
	for _, fill := range append(result.Fills, markers...) {
		if fill.Series.IsUp() {
			fill.Series = new(*fill.Series) // so that the rest of the slice can be freed
			f.ups = append(f.ups, fill)
		} else {
			others = append(others, fill)
		}
	}
	f.mu.Unlock()
	return f.sendFills(ctx, others)
}

// recordUnsent counts the samples that are not sent, by reason. It adds the periods that keep a gap open to the plan,
// so that they are not closed. Findings of the kind Missing are sent, and so keep no gap open. The caller must hold mu.
func (f *filler) recordUnsent(findings []compare.Finding) {
	for _, finding := range findings {
		f.done.NotSent.add(finding)
		if finding.Kind == compare.LeftOut {
			f.done.LeftOut += int64(finding.Count)
			f.done.LeftOutExample = cmp.Or(f.done.LeftOutExample, finding.Series.Labels.String())
		}
		if finding.Kind == compare.Missing || !keepsGapOpen(finding.Kind) {
			continue
		}
		f.done.keepingOpen.add(finding)
		f.plan.unsent = append(f.plan.unsent, untilScraped(finding.Period, finding.Series.Delay.Max))
		if finding.Kind == compare.MissingUnderOtherLabels {
			f.done.UnderOtherLabels += int64(finding.Count)
		}
		if finding.Kind == compare.Absent {
			f.done.Absent += int64(finding.Count)
			f.done.AbsentExample = cmp.Or(f.done.AbsentExample, finding.Series.Labels.String())
		}
	}
	f.plan.unsent = compare.Join(f.plan.unsent, minute)
}

// bodyBytes is the size, before compression, at which a body is sent.
const bodyBytes = 1 << 20

// sendFills sends fills to the cluster in bodies of about bodyBytes, and counts their samples. It first tells the judge
// of absences, so that the run does not take its own samples as evidence of what was stored.
func (f *filler) sendFills(ctx context.Context, fills []compare.Fill) error {
	f.judge.RecordRefill(fills)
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

// ShowsAllSent reports whether the storage returns every sample that Refill has sent. It reads all series of the plans
// again, and compares the number of stored samples with the earlier number plus the samples sent. This works only if
// nothing else has written to those periods in the meantime.
//
// If the storage has confirmed samples that it does not return, another attempt would send them twice.
func (c *Checker) ShowsAllSent(ctx context.Context, scope Scope, plans []*Plan) (bool, error) {
	for _, plan := range plans {
		var stored atomic.Int64
		count := sweep{Progress: func(float64) {}, Use: func(_ context.Context, result compare.Result) error {
			stored.Add(countStored(result))
			return nil
		}}
		reading := c.newWalk(plan.group, scope, false)
		for _, p := range plan.Periods {
			if err := reading.windows(ctx, p, func(w *window) error { return w.sweep(ctx, count) }); err != nil {
				return false, err
			}
		}
		if stored.Load() < plan.expectedStored {
			return false, nil
		}
	}
	return true, nil
}

// countStored returns how many samples the storage has of the compared series. A repeated timestamp counts once.
func countStored(result compare.Result) (count int64) {
	for _, checked := range result.Checked {
		count += int64(checked.Stored)
	}
	return count
}

// countDue returns the number of samples in a result's fills, without stale markers and other NaNs.
func countDue(result compare.Result) (count int64) {
	for _, f := range result.Findings {
		if f.Kind == compare.Missing {
			count += int64(f.Count)
		}
	}
	return count
}
