package wire_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// checkBody checks the results of this package for one body against those of the reference. Fuzzing and the random tests call it.
func checkBody(t rapid.TB, raw []byte, p wire.Protocol) {
	t.Helper()
	var r wire.Request
	err := r.Scan(raw, p, pairs)
	all, referenceErr := decodeReference(raw, p)
	if !checkAccepted(t, raw, p, err, referenceErr) {
		_ = r.Index(raw) // need not find the damage, but must survive it
		// A body that looks like the other protocol may be a part of a body.
		if _, converted := wire.ToV1(nil, raw); p == wire.V2 && converted == nil && !strings.Contains(err.Error(), "Content-Type") {
			t.Fatalf("a body that is refused was converted: %v", err)
		}
		return
	}
	checkSeries(t, &r, all)
	checkIdentities(t, &r, all)
	checkIndex(t, &r, all)
	for variant := range 4 {
		checkDropUpTo(t, &r, all, pairs, variant)
	}
	checkDropUpTo(t, &r, all, others, 1)
	checkParts(t, &r, all.accepted(&r), pairs, 0)
	var plain wire.Request // as egress scans
	expect.NoError(t, plain.Scan(raw, p, wire.Labels{}))
	checkParts(t, &plain, all.accepted(&plain), wire.Labels{}, 0)
	checkRelabel(t, &r, all)
	checkFilter(t, &plain, all)
	checkMerge(t, p, raw, raw)
	if p == wire.V2 {
		checkToV1(t, &r, all)
	}
	for _, limit := range []int{150, 400} {
		small := wire.Request{MaxStored: limit}
		if err := small.Scan(raw, p, pairs); err == nil {
			checkParts(t, &small, all.accepted(&small), pairs, limit)
		}
	}
}

// checkAccepted reports whether the body is accepted by both. Where this package is stricter is written out here, and nowhere else.
func checkAccepted(t rapid.TB, raw []byte, p wire.Protocol, err, referenceErr error) bool {
	t.Helper()
	stricter := []string{wire.ExpectedWithin, wire.ExpectedSymbolsFirst, wire.ExpectedType, wire.ExpectedEmptySymbol}
	var d *wire.DamageError
	switch {
	case err == nil && referenceErr != nil:
		t.Fatalf("accepted, the generated decoder says %v", referenceErr)
	case err == nil:
		return true
	case strings.Contains(err.Error(), "Content-Type"):
	case !errors.As(err, &d) || d.Offset < 0 || d.Offset > len(raw) || d.Expected == "" || d.Protocol != p:
		t.Fatalf("damage without a place: %#v", err)
	case referenceErr == nil && !slices.Contains(stricter, d.Expected):
		t.Fatalf("refused with %v, the generated decoder takes it", err)
	}
	return false
}

// checkSeries compares counts, times, labels and verdicts.
func checkSeries(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	if len(r.Series) != len(all.series) {
		t.Fatalf("%d series, expected %d", len(r.Series), len(all.series))
	}
	var good, rejected wire.Counts
	partial, rewrite := 0, false
	good.Metadata = r.Counts.Metadata
	for i := range r.Series {
		s, want := &r.Series[i], &all.series[i]
		reasons := want.reasons()
		if (s.Reason == "") != (len(reasons) == 0) || s.Reason != "" && !slices.Contains(reasons, s.Reason) {
			t.Fatalf("series %d: reason %q (%s), expected one of %q", i, s.Reason, s.Detail, reasons)
		}
		if (s.Reason != "" || want.partial) != (s.Detail != "") {
			t.Fatalf("series %d: reason %q with detail %q", i, s.Reason, s.Detail)
		}
		rejected.Exemplars += want.badExemplars()
		checkCounts(t, r, i, want)
		if s.Reason != "" {
			rewrite = true
			rejected.Add(&s.Counts)
			continue
		}
		good.Add(&s.Counts)
		good.Metadata -= s.Counts.Metadata
		if got := r.Labels(i, nil); !slices.Equal(got, want.labels) {
			t.Fatalf("series %d: labels %q, expected %q", i, got, want.labels)
		}
		if name := r.MetricName(i); name == "" || !slices.Contains(want.labels, wire.Label{"__name__", name}) {
			t.Fatalf("series %d: name %q, expected that of %q", i, name, want.labels)
		}
		hasReplica := slices.ContainsFunc(pairs.Pairs, func(p wire.Pair) bool {
			return slices.ContainsFunc(want.labels, func(l wire.Label) bool { return l.Name == p.Replica })
		})
		rewrite = rewrite || hasReplica || !isCanonical(want.labels) || want.badExemplars() > 0 || want.partial
		if want.partial {
			partial++
		}
		if want.isGone() {
			rejected.Series++
			if r.Protocol == wire.V2 && hasMetadata(all.raw, i) {
				rejected.Metadata++
			}
		}
	}
	rejected.Texts = r.Rejected.Texts
	if r.Partial != partial || r.Rewrite != rewrite || r.Counts != good || r.Rejected != rejected {
		t.Fatalf("%d partial, written anew: %v, counts %+v and %+v; expected %d, %v, %+v and %+v",
			r.Partial, r.Rewrite, r.Counts, r.Rejected, partial, rewrite, good, rejected)
	}
}

func checkCounts(t rapid.TB, r *wire.Request, i int, want *referenceSeries) {
	t.Helper()
	s := &r.Series[i]
	counted := want.counts()
	counted.Metadata, counted.Texts = s.Counts.Metadata, s.Counts.Texts
	if s.Reason != "" || !want.isGone() {
		counted.Series = 1
	}
	var times []int64
	r.Times(i, func(ms int64) { times = append(times, ms) })
	slices.Sort(times)
	if s.Counts != counted || !slices.Equal(times, want.times()) {
		t.Fatalf("series %d: counts %+v, times %d; expected %+v, %d", i, s.Counts, times, counted, want.times())
	}
}

// others has pairs of other labels than those of Scan. One label names a group in one pair and a source in another pair.
var others = wire.Labels{Pairs: []wire.Pair{{"prometheus", "cluster"}, {"cluster", "job"}, {"", "a"}}}

// namedBy returns the group and source that the labels of a series name.
func namedBy(labels []wire.Label, l wire.Labels) wire.Identity {
	value := func(name string) string {
		i := slices.IndexFunc(labels, func(l wire.Label) bool { return name != "" && l.Name == name })
		if i < 0 {
			return ""
		}
		return labels[i].Value
	}
	for _, p := range l.Pairs {
		if value(p.Replica) != "" {
			return wire.Identity{Group: value(p.Group), Source: value(p.Replica)}
		}
	}
	return wire.Identity{}
}

// checkIdentities scans the body with several sets of labels that name a source. Two series must have the same hash exactly if they have
// the same labels, apart from replica labels.
func checkIdentities(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	var again wire.Request
	for _, l := range []wire.Labels{pairs, {Pairs: []wire.Pair{pairs.Pairs[1], pairs.Pairs[0]}}, others, {}} {
		expect.NoError(t, again.Scan(all.raw, r.Protocol, l))
		hashes, keys := map[string]uint64{}, map[uint64]string{}
		used := make([]bool, len(again.Identities))
		for i := range all.series {
			s, labels := &again.Series[i], all.series[i].labels
			used[s.Identity] = true
			if s.Reason != "" { // of a label that is there twice, either value may count
				continue
			}
			if got, want := again.Identities[s.Identity], namedBy(labels, l); got != want {
				t.Fatalf("series %d of pairs %v: identity %+v, expected %+v", i, l.Pairs, got, want)
			}
			key, hash := keyOf(labels, l), r.SeriesHash(i, l)
			if h, known := hashes[key]; known && h != hash || keys[hash] != "" && keys[hash] != key {
				t.Fatalf("series %d: %s has the hash %x; before, %s had it, and the series had %x", i, key, hash, keys[hash], h)
			}
			hashes[key], keys[hash] = hash, key
		}
		for i, id := range again.Identities {
			if first := slices.Index(again.Identities, id); !used[i] || first != i {
				t.Fatalf("identity %d is %+v, first at %d; a series has it: %v", i, id, first, used[i])
			}
		}
	}
}

// checkIndex compares the series that Index finds with those of Scan. WrittenHash tells them apart.
func checkIndex(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	if r.Protocol == wire.V2 || r.Bad+r.Partial > 0 || r.Rejected != (wire.Counts{}) {
		return
	}
	var index wire.Request
	if err := index.Index(all.raw); err != nil || index.Counts != r.Counts || len(index.Series) != len(r.Series) {
		t.Fatalf("%d series %+v, expected %d %+v: %v", len(index.Series), index.Counts, len(r.Series), r.Counts, err)
	}
	hashes := map[uint64]string{}
	for i := range r.Series {
		hash, labels := index.WrittenHash(i), keyOf(r.Labels(i, nil), wire.Labels{})
		if index.Series[i].Counts != r.Series[i].Counts || !bytes.Equal(index.AppendSeries(nil, i), r.AppendSeries(nil, i)) ||
			isCanonical(all.series[i].labels) && hash != r.WrittenHash(i) || hashes[hash] != "" && hashes[hash] != labels {
			t.Fatalf("series %d: %+v with hash %x, expected %+v with %x", i, index.Series[i], hash, r.Series[i], r.WrittenHash(i))
		}
		hashes[hash] = labels
	}
	if !bytes.Equal(index.AppendOthers(nil), r.AppendOthers(nil)) {
		t.Fatal("metadata differs")
	}
}

// checkDropUpTo drops samples. The cutoffs lie below, between and at the times of each series.
func checkDropUpTo(t rapid.TB, r *wire.Request, all *reference, l wire.Labels, variant int) {
	t.Helper()
	type firstSeen struct {
		hash  uint64
		first int64
	}
	var want, seen []firstSeen
	var dropped uint64
	cutoffs, asked, expected := map[uint64]int64{}, 0, 0
	left := all.filter(func(i int, s *referenceSeries) bool {
		times := s.times()
		if r.Series[i].Reason != "" || len(times) == 0 {
			return r.Series[i].Reason == ""
		}
		expected++
		hash := r.SeriesHash(i, l)
		upTo, known := cutoffs[hash]
		if place := (variant + len(keyOf(s.labels, l))) % 4; !known {
			upTo = []int64{times[len(times)-1], times[(len(times)-1)/2], times[0] - 1, times[0]}[place]
			cutoffs[hash] = upTo
		}
		isDropped := func(ms int64) bool { return ms <= upTo }
		above := slices.DeleteFunc(slices.Clone(times), isDropped)
		dropped += uint64(len(times) - len(above))
		if len(above) == 0 {
			return false
		}
		want = append(want, firstSeen{hash, above[0]})
		s.items = slices.DeleteFunc(slices.Clone(s.items), func(x item) bool { return x.isSample() && isDropped(x.time) })
		return true
	})
	n := r.DropUpTo(l, func(hash uint64) int64 {
		asked++
		return cutoffs[hash]
	}, func(hash uint64, first int64) { seen = append(seen, firstSeen{hash, first}) })
	if n != dropped || asked != expected || !slices.Equal(seen, want) {
		t.Fatalf("dropped %d, asked for %d cutoffs, seen %v; expected %d, %d, %v", n, asked, seen, dropped, expected, want)
	}
	left.afterCutoffs = len(all.series) > 0
	checkParts(t, r, left, pairs, 0)
	r.DropUpTo(l, nil, nil)
}

// checkParts writes the request into parts, which must hold exactly the expected series. The request was scanned with l.
func checkParts(t rapid.TB, r *wire.Request, want *reference, l wire.Labels, limit int) []wire.Part {
	t.Helper()
	parts, err := r.Parts(nil, true, limit)
	if err != nil {
		t.Fatalf("parts of at most %d: %v", limit, err)
	}
	var written []*reference
	var counts, expected wire.Counts
	for i, p := range parts {
		if limit > 0 && len(p.Body) > limit {
			t.Fatalf("part %d has %d bytes, limit %d", i, len(p.Body), limit)
		}
		raw, q := unpack(t, p.Body, r.Protocol)
		checkPartCounts(t, p, raw, r.Protocol)
		written = append(written, q)
		counts.Add(&p.Counts)
	}
	if g, w := contentsOf(wire.Labels{}, written...), contentsOf(l, want); g != w {
		t.Fatalf("parts hold\n%s\nexpected\n%s", g, w)
	}
	for _, s := range want.series {
		c := s.counts()
		expected.Add(&c)
	}
	expected.Metadata = r.Counts.Metadata
	if want.afterCutoffs && r.Protocol == wire.V2 { // the metadata goes with the last sample of a series
		expected.Metadata = counts.Metadata
	}
	if counts.Series, counts.Texts = 0, 0; counts != expected { // parts of a series repeat its labels
		t.Fatalf("parts count %+v, expected %+v", counts, expected)
	}
	return parts
}

// checkPartCounts scans a part again. Scan must reject nothing in it, and find the counts that Parts has returned.
func checkPartCounts(t rapid.TB, p wire.Part, raw []byte, protocol wire.Protocol) {
	t.Helper()
	var again wire.Request
	if err := again.Scan(raw, protocol, pairs); err != nil {
		if strings.Contains(err.Error(), "Content-Type") && p.Counts.Series == 0 {
			return // unknown fields alone
		}
		t.Fatalf("a part is refused: %v", err)
	}
	want := again.Counts
	if protocol == wire.V2 {
		want.Metadata = p.Counts.Metadata // empty metadata is not written
	}
	want.Texts = max(want.Texts, p.Counts.Texts) // replica labels are gone
	if again.Bad > 0 || again.Partial > 0 || again.Rejected != (wire.Counts{}) || p.Counts != want {
		t.Fatalf("part says %+v, holds %+v, with rejected series: %+v", p.Counts, want, again.Series)
	}
}

// checkRelabel drops every second label set and gives the others one more label.
func checkRelabel(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	var dropped uint64
	added := wire.Label{"__z__", "x"}
	drop := func(labels []wire.Label) bool { return len(keyOf(labels, wire.Labels{}))%2 == 0 }
	left := all.accepted(r).filter(func(_ int, s *referenceSeries) bool {
		if drop(s.labels) {
			dropped += s.counts().Samples()
			return false
		}
		s.labels = append(slices.Clone(s.labels), added)
		return true
	})
	out, n, err := r.Relabel(nil, nil, func(l []wire.Label) ([]wire.Label, bool) {
		if drop(l) {
			return l[:0], len(l)%2 == 0 // either means that the series is dropped
		}
		return slices.DeleteFunc(append(l, added), func(l wire.Label) bool { return l.Value == "" }), true
	})
	if err != nil || n != dropped {
		t.Fatalf("dropped %d, expected %d: %v", n, dropped, err)
	}
	got := decoded(t, out, r.Protocol)
	if contentsOf(wire.Labels{}, got) != contentsOf(wire.Labels{}, left) ||
		slices.ContainsFunc(got.series, func(s referenceSeries) bool { return !isCanonical(s.labels) }) {
		t.Fatalf("relabelled to %+v, expected %+v", got, left)
	}
}

// checkFilter drops series by their numbers, and changes no label.
func checkFilter(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	isDropped, names, dropped := make([]bool, len(r.Series)), r.LabelValues("__name__"), uint64(0)
	for i := range r.Series {
		if r.Series[i].Reason == "" && names[i] != r.MetricName(i) {
			t.Fatalf("series %d has the name %q, want %q", i, names[i], r.MetricName(i))
		}
		isDropped[i] = len(names[i])%2 == 0
	}
	left := all.accepted(r).filter(func(_ int, s *referenceSeries) bool {
		name := s.labels[slices.IndexFunc(s.labels, func(l wire.Label) bool { return l.Name == "__name__" })].Value
		if len(name)%2 == 0 {
			dropped += s.counts().Samples()
		}
		return len(name)%2 != 0
	})
	out, n, err := r.Relabel(nil, isDropped, nil)
	expect.NoError(t, err)
	if got := decoded(t, out, r.Protocol); n != dropped || contentsOf(wire.Labels{}, got) != contentsOf(wire.Labels{}, left) {
		t.Fatalf("%d samples dropped and %+v left, expected %d and %+v", n, got, dropped, left)
	}
}

var merges = map[wire.Protocol]func(dst []byte, bodies ...[]byte) ([]byte, error){wire.V1: wire.MergeV1, wire.V2: wire.MergeV2}

// checkMerge stores bodies and joins them, as egress does. The result must have the content of all, and nothing else.
func checkMerge(t rapid.TB, p wire.Protocol, raws ...[]byte) {
	t.Helper()
	var want []*reference
	var bodies [][]byte
	for _, raw := range raws {
		r := wire.Request{MaxStored: wire.Unbounded}
		if err := r.Scan(raw, p, wire.Labels{}); err != nil {
			return
		}
		want = append(want, decoded(t, raw, p).accepted(&r))
		parts, err := r.Parts(nil, true, 0)
		expect.NoError(t, err)
		for _, part := range parts {
			bodies = append(bodies, part.Body)
		}
	}
	if len(bodies) == 0 {
		return
	}
	merged, err := merges[p](nil, bodies...)
	expect.NoError(t, err)
	if _, got := unpack(t, merged, p); contentsOf(wire.Labels{}, got) != contentsOf(wire.Labels{}, want...) {
		t.Fatalf("merged to %+v, expected %+v", got, want)
	}
}

// checkToV1 compares a converted body with the reference, without what only 2.0 has. The series keep their hashes.
func checkToV1(t rapid.TB, r *wire.Request, all *reference) {
	t.Helper()
	out, err := wire.ToV1(nil, all.raw)
	expect.NoError(t, err)
	if r.Bad == 0 && len(out) > len(all.raw)+2*int(r.Counts.Texts) { // metadata repeats the name
		t.Fatalf("%d bytes became %d, the scan says %d", len(all.raw), len(out), r.Counts.Texts)
	}
	got := decoded(t, out, wire.V1)
	v1 := scanned(t, out, wire.V1, wire.Labels{})
	var indexed wire.Request // egress only indexes the result
	expect.NoError(t, indexed.Index(out))
	expect.Equal(t, "counts of the index", indexed.Counts, v1.Counts)
	var hashes []uint64
	want := all.filter(func(i int, s *referenceSeries) bool {
		if r.Series[i].Reason != "" || s.isGone() {
			return false
		}
		hashes = append(hashes, r.SeriesHash(i, pairs))
		s.metadata, s.unknown, s.items = "", "", slices.Clone(s.items)
		for k := range s.items {
			s.items[k].extra = ""
		}
		return true
	})
	want.unknown, want.metadata = "", got.metadata
	if len(got.series) != len(want.series) || contentsOf(wire.Labels{}, got) != contentsOf(wire.Labels{}, want) {
		t.Fatalf("converted to %+v, expected %+v", got, want)
	}
	for i, s := range got.series {
		if hash := v1.SeriesHash(i, pairs); hash != hashes[i] || !isCanonical(s.labels) {
			t.Fatalf("series %d: %q with hash %x in 1.0, %x in 2.0", i, s.labels, hash, hashes[i])
		}
	}
}
