package wire_test

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"

	"pgregory.net/rapid"
)

// reference is what the generated decoders and Prometheus' own validation find in a body. It has the same form for both protocols.
type reference struct {
	series   []referenceSeries
	metadata []string // of metric families, only in 1.0
	unknown  string

	raw          []byte // the body; nil after filter
	afterCutoffs bool   // the series are those that DropUpTo leaves
}

type referenceSeries struct {
	labels   []wire.Label
	items    []item
	metadata string // only in 2.0
	unknown  string
	badRefs  bool // a label reference leads nowhere
	mixed    bool // a 2.0 series with samples and histograms
	partial  bool // the source is told that a part of the series is rejected
}

// item is a sample, histogram or exemplar.
type item struct {
	kind  itemKind
	time  int64
	text  string // encoded as in 1.0, so that NaN payloads and unknown fields count
	extra string // fields that only 2.0 has
	bad   bool   // an invalid histogram, or a rejected exemplar
}

type itemKind int

const (
	sampleItem itemKind = iota
	histogramItem
	exemplarItem
)

func (x item) isSample() bool { return x.kind != exemplarItem }

// hasMetadata says whether series i of a 2.0 body has a metadata field. The generated decoder does not show an empty one.
func hasMetadata(raw []byte, i int) bool {
	series := slices.DeleteFunc(splitMessage(raw), func(f protoField) bool { return f.num != numSeriesV2 })
	return slices.ContainsFunc(splitMessage(series[i].content), func(f protoField) bool { return f.num == numMetadataV2 })
}

func decodeReference(raw []byte, p wire.Protocol) (q *reference, err error) {
	q = &reference{raw: raw}
	if p == wire.V1 {
		var req prompb.WriteRequest
		if err := req.Unmarshal(raw); err != nil {
			return nil, err
		}
		q.unknown = string(req.XXX_unrecognized)
		for _, m := range req.Metadata {
			q.metadata = append(q.metadata, encoded(&m))
		}
		for _, ts := range req.Timeseries {
			q.series = append(q.series, referenceOf(&ts))
		}
		return q, nil
	}
	var req writev2.Request
	if err := req.Unmarshal(raw); err != nil {
		return nil, err
	}
	q.unknown = string(req.XXX_unrecognized)
	for _, ts := range req.Timeseries {
		q.series = append(q.series, referenceOfV2(&ts, req.Symbols))
	}
	return q, nil
}

// decoded decodes a body that the generated decoder must accept.
func decoded(t rapid.TB, raw []byte, p wire.Protocol) *reference {
	t.Helper()
	q, err := decodeReference(raw, p)
	if err != nil {
		t.Fatalf("the generated decoder refuses it: %v", err)
	}
	return q
}

func referenceOf(ts *prompb.TimeSeries) referenceSeries {
	s := referenceSeries{labels: labelsOf(ts.Labels), unknown: string(ts.XXX_unrecognized)}
	for _, x := range ts.Samples {
		s.items = append(s.items, item{kind: sampleItem, time: x.Timestamp, text: encoded(&x)})
	}
	for _, h := range ts.Histograms {
		s.items = append(s.items, item{kind: histogramItem, time: h.Timestamp, text: encoded(&h), bad: !isValidHistogram(h)})
	}
	for _, e := range ts.Exemplars {
		s.items = append(s.items, item{kind: exemplarItem, text: encoded(&e), bad: isLongExemplar(labelsOf(e.Labels))})
	}
	return s
}

// referenceOfV2 converts a series to 1.0, and adds what 1.0 does not have.
func referenceOfV2(ts *writev2.TimeSeries, symbols []string) referenceSeries {
	var old prompb.TimeSeries
	var extra []string
	for _, x := range ts.Samples {
		old.Samples = append(old.Samples, prompb.Sample{Value: x.Value, Timestamp: x.Timestamp})
		extra = append(extra, fmt.Sprint(x.StartTimestamp, x.XXX_unrecognized))
	}
	for _, h := range ts.Histograms {
		extra = append(extra, fmt.Sprint(h.StartTimestamp, h.XXX_unrecognized))
		h.StartTimestamp, h.XXX_unrecognized = 0, nil
		var same prompb.Histogram
		if err := same.Unmarshal([]byte(encoded(&h))); err != nil {
			panic(err)
		}
		old.Histograms = append(old.Histograms, same)
	}
	badExemplars := map[int]bool{}
	for _, e := range ts.Exemplars {
		labels, ok := desymbolize(e.LabelsRefs, symbols)
		badExemplars[len(extra)] = !ok
		old.Exemplars = append(old.Exemplars, prompb.Exemplar{Labels: labels, Value: e.Value, Timestamp: e.Timestamp})
		extra = append(extra, fmt.Sprint(e.XXX_unrecognized))
	}
	labels, ok := desymbolize(ts.LabelsRefs, symbols)
	old.Labels = labels
	s := referenceOf(&old)
	s.badRefs, s.mixed, s.unknown = !ok, len(ts.Samples) > 0 && len(ts.Histograms) > 0, string(ts.XXX_unrecognized)
	for i := range s.items {
		s.items[i].extra, s.items[i].bad = extra[i], s.items[i].bad || badExemplars[i]
		s.partial = s.partial || badExemplars[i]
	}
	text := func(ref uint32) string {
		if int(ref) < len(symbols) {
			return symbols[ref]
		}
		s.partial = s.partial || ref != 0
		return ""
	}
	m := &ts.Metadata
	s.metadata = fmt.Sprintf("%d %q %q %q", m.Type, text(m.HelpRef), text(m.UnitRef), m.XXX_unrecognized)
	return s
}

func desymbolize(refs []uint32, symbols []string) (labels []prompb.Label, ok bool) {
	if len(refs)%2 != 0 || len(refs) > 0 && int(slices.Max(refs)) >= len(symbols) {
		return nil, false
	}
	for i := 0; i < len(refs); i += 2 {
		labels = append(labels, prompb.Label{Name: symbols[refs[i]], Value: symbols[refs[i+1]]})
	}
	return labels, true
}

func labelsOf(labels []prompb.Label) (all []wire.Label) {
	for _, l := range labels {
		all = append(all, wire.Label{l.Name, l.Value})
	}
	return all
}

func encoded(m interface{ Marshal() ([]byte, error) }) string {
	return string(expect.Value(m.Marshal()))
}

// isLongExemplar is Prometheus' rule for the labels of an exemplar.
func isLongExemplar(labels []wire.Label) bool {
	n := 0
	for _, l := range labels {
		n += utf8.RuneCountInString(l.Name) + utf8.RuneCountInString(l.Value)
	}
	return n > exemplar.ExemplarMaxLabelSetLength
}

func isValidHistogram(h prompb.Histogram) bool {
	if !histogram.IsKnownSchema(h.Schema) {
		return true
	}
	if histogram.IsExponentialSchemaReserved(h.Schema) {
		h.Schema = 0 // a receiver reduces the resolution first
	}
	if h.IsFloatHistogram() {
		return h.ToFloatHistogram().Validate() == nil
	}
	return h.ToIntHistogram().Validate() == nil
}

// counts returns the number of samples, histograms and good exemplars, with the oldest and newest time.
func (s *referenceSeries) counts() (c wire.Counts) {
	for _, x := range s.items {
		switch {
		case x.kind == sampleItem:
			c.Floats++
		case x.kind == histogramItem:
			c.Histograms++
		case !x.bad:
			c.Exemplars++
		}
	}
	if times := s.times(); len(times) > 0 {
		c.MinTime, c.MaxTime = times[0], times[len(times)-1]
	}
	return c
}

// times returns the times of all samples and histograms in order.
func (s *referenceSeries) times() (times []int64) {
	for _, x := range s.items {
		if x.isSample() {
			times = append(times, x.time)
		}
	}
	slices.Sort(times)
	return times
}

// badExemplars returns the number of rejected exemplars.
func (s *referenceSeries) badExemplars() (n uint32) {
	for _, x := range s.items {
		if x.kind == exemplarItem && x.bad {
			n++
		}
	}
	return n
}

// isGone says whether an accepted series has nothing but rejected exemplars.
func (s *referenceSeries) isGone() bool {
	return (s.badExemplars() > 0 || s.partial) && s.counts() == wire.Counts{}
}

// reasons returns every reason that may be given for rejecting the series; none if it is good.
func (s *referenceSeries) reasons() (all []string) {
	if s.badRefs {
		all = append(all, wire.ReasonBadSymbolRef)
	}
	seen := map[string]bool{}
	name, hasName := "", false
	for _, l := range s.labels {
		if seen[l.Name] {
			all = append(all, wire.ReasonDuplicateLabel)
		}
		seen[l.Name] = true
		if l.Name == "" {
			all = append(all, wire.ReasonEmptyLabelName)
		}
		if !utf8.ValidString(l.Name) || !utf8.ValidString(l.Value) {
			all = append(all, wire.ReasonInvalidUTF8)
		}
		if l.Name == "__name__" {
			name, hasName = l.Value, true
		}
	}
	if !hasName {
		all = append(all, wire.ReasonMissingName)
	} else if name == "" {
		all = append(all, wire.ReasonEmptyName)
	}
	if s.mixed || slices.ContainsFunc(s.items, func(x item) bool { return x.kind == histogramItem && x.bad }) {
		all = append(all, wire.ReasonBadHistogram)
	}
	return all
}

// accepted returns the reference without the series that Scan has rejected.
func (q *reference) accepted(r *wire.Request) *reference {
	return q.filter(func(i int, _ *referenceSeries) bool { return r.Series[i].Reason == "" })
}

// filter returns the series for which keep returns true, with everything beside them. keep may change the series that it gets.
func (q *reference) filter(keep func(i int, s *referenceSeries) bool) *reference {
	left := &reference{metadata: q.metadata, unknown: q.unknown}
	for i, s := range q.series {
		if keep(i, &s) {
			left.series = append(left.series, s)
		}
	}
	return left
}

// contents says what requests hold, however they are cut: the items of each label set in order, by kind.
type contents map[string][]string

// add adds everything that is written of a request. The replica labels in l do not count.
func (c contents) add(q *reference, l wire.Labels) {
	once := func(key, text string) {
		if !slices.Contains(c[key], text) {
			c[key] = append(c[key], text)
		}
	}
	for _, s := range q.series {
		if s.isGone() {
			continue
		}
		key := keyOf(s.labels, l)
		once(key+" metadata", s.metadata)
		once(key+" unknown", s.unknown)
		for _, x := range s.items {
			if !x.bad {
				kind := fmt.Sprint(key, " ", x.kind)
				c[kind] = append(c[kind], x.text+x.extra)
			}
		}
	}
	c["metadata"] = append(c["metadata"], q.metadata...)
	c["unknown"] = []string{strings.Join(c["unknown"], "") + q.unknown}
}

// contentsOf returns the contents of several requests together.
func contentsOf(l wire.Labels, all ...*reference) string {
	c := contents{"metadata": nil, "unknown": {""}}
	for _, q := range all {
		c.add(q, l)
	}
	return fmt.Sprintf("%q", c)
}

// keyOf names a label set. Neither the order of labels, nor a label without a value, nor a replica label in l makes a difference.
func keyOf(labels []wire.Label, l wire.Labels) string {
	left := slices.DeleteFunc(slices.Clone(labels), func(x wire.Label) bool {
		return x.Value == "" || slices.ContainsFunc(l.Pairs, func(p wire.Pair) bool { return p.Replica == x.Name && x.Name != "" })
	})
	slices.SortStableFunc(left, func(a, b wire.Label) int { return strings.Compare(a.Name, b.Name) })
	return fmt.Sprintf("%q", left)
}

// isCanonical says whether labels are in order, none twice and none without a value, as storages demand.
func isCanonical(labels []wire.Label) bool {
	for i, l := range labels {
		if l.Value == "" || i > 0 && l.Name <= labels[i-1].Name {
			return false
		}
	}
	return true
}

// unpack decodes a body that this package has written, and checks the rules that every written body obeys.
func unpack(t rapid.TB, stored []byte, p wire.Protocol) (raw []byte, q *reference) {
	t.Helper()
	raw, err := wire.Decompress(nil, stored, 1<<30)
	expect.NoError(t, err)
	q = decoded(t, raw, p)
	for i, s := range q.series {
		if !isCanonical(s.labels) || s.badRefs || s.mixed || s.partial {
			t.Fatalf("series %d is not as storages demand: %+v", i, s)
		}
	}
	if p == wire.V2 {
		checkSymbols(t, raw)
	}
	return raw, q
}

// checkSymbols checks that the first symbol is empty, that none comes twice, and that each one is used.
func checkSymbols(t rapid.TB, raw []byte) {
	t.Helper()
	var req writev2.Request
	expect.NoError(t, req.Unmarshal(raw))
	used := map[uint32]bool{0: true}
	for _, ts := range req.Timeseries {
		refs := append(ts.LabelsRefs, ts.Metadata.HelpRef, ts.Metadata.UnitRef)
		for _, e := range ts.Exemplars {
			refs = append(refs, e.LabelsRefs...)
		}
		for _, ref := range refs {
			used[ref] = true
		}
	}
	different := slices.Compact(slices.Sorted(slices.Values(req.Symbols)))
	if len(different) != len(req.Symbols) || len(used) != len(req.Symbols) || req.Symbols[0] != "" {
		t.Fatalf("%d of the symbols %q are used", len(used), req.Symbols)
	}
}
