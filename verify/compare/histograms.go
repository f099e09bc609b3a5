package compare

import (
	"cmp"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/value"
	"github.com/zeebo/xxh3"
)

// In this file a histogram is a classic histogram or a summary: several series that mean something only together.

var histogramSuffixes = []string{"_bucket", "_sum", "_count"}

// FamilyOf returns the name of a metric without the suffix of a histogram's series.
func FamilyOf(metric string) string {
	for _, suffix := range histogramSuffixes {
		if family, found := strings.CutSuffix(metric, suffix); found {
			return family
		}
	}
	return metric
}

// isOfHistogram reports whether the name or the labels suggest a series of a classic histogram or a summary.
func (s *Series) isOfHistogram() bool {
	return FamilyOf(s.Metric()) != s.Metric() || s.Own.Has(model.BucketLabel) || s.Own.Has(model.QuantileLabel)
}

// Histogram returns a key that all series of one classic histogram or summary share, or 0 for any other series.
func (s *Series) Histogram() uint64 {
	if !s.isOfHistogram() {
		return 0
	}
	var room [512]byte
	ofLabels, _ := s.Own.HashWithoutLabels(room[:0], model.BucketLabel, model.QuantileLabel) // nor does the name count
	return ofLabels ^ xxh3.HashString(FamilyOf(s.Metric()))
}

// sampleOf identifies a sample within a series by its server and time.
type sampleOf struct {
	server int
	time   int64
}

// withhold records a finding for a sample that lies in a hole, but is not sent. For a series of a histogram it also
// remembers the kind, so that keepHistogramsWhole can withhold the other series.
func (c *comparison) withhold(x *series, v *version, t int64, kind Kind, reason Reason) {
	c.reportWithReason(kind, reason, v, t)
	if kind == Deduplicated || !v.isOfHistogram() { // with deduplication, the interval has a sample
		return
	}
	if x.withheld == nil {
		x.withheld = map[sampleOf]Kind{}
	}
	x.withheld[sampleOf{v.server, t}] = kind
}

// histogram holds the series of one histogram, from all servers.
type histogram []*series

// keepHistogramsWhole withholds the rest of each histogram of which another rule has withheld a part.
//
// Suppose that during a gap, server a comes back as Prometheus 3, and writes le="1.0" for le="1". The storage never had
// that series. With only the buckets whose labels are unchanged, the 99th percentile would be 2.41 instead of 0.99.
func (c *comparison) keepHistogramsWhole() {
	if !slices.ContainsFunc(c.series, func(x *series) bool { return len(x.fills) > 0 }) {
		return
	}
	members := slices.DeleteFunc(slices.Clone(c.series), func(x *series) bool { return !x.versions[0].isOfHistogram() })
	for _, h := range GroupBy(members, func(x *series) uint64 { return x.versions[0].Histogram() }) {
		if histogram(h).mayBePartial() {
			c.keepWhole(h)
		}
	}
}

// mayBePartial reports whether a sample of h is withheld, or its series have different numbers of fills. Otherwise the
// histogram is sent as a whole, and needs no check.
func (h histogram) mayBePartial() bool {
	return slices.ContainsFunc(h, func(x *series) bool { return x.withheld != nil || len(x.fills) != len(h[0].fills) })
}

// keepWhole withholds the fills of h at each scrape at which they would store an incomplete histogram, and reports
// them.
func (c *comparison) keepWhole(h histogram) {
	reasons := map[sampleOf]Kind{}
	for _, x := range h {
		for i := range x.fills {
			f := &x.fills[i]
			if !f.isDue {
				continue
			}
			at := sampleOf{f.version.server, f.T}
			if _, isKnown := reasons[at]; !isKnown {
				reasons[at] = c.whyWithholdHistogram(h, at)
			}
			if kind := reasons[at]; kind != "" {
				f.isDue = false
				c.reportWithReason(kind, PartialHistogram, f.version, f.T)
			}
		}
	}
}

// whyWithholdHistogram returns why the fills of h at a scrape must not be sent, or "" if they may. A histogram that is
// missing some buckets gives wrong quantiles. A complete scrape of an authoritative server is always sent. Any other
// must supply all series that are stored before it, or all that are stored after it. If the view has none on one side,
// it is enough to supply all series that no filter drops (LeftOut).
func (c *comparison) whyWithholdHistogram(h histogram, at sampleOf) Kind {
	var reason Kind
	for _, x := range h {
		if reason == "" || reason == LeftOut {
			reason = cmp.Or(x.withheld[at], reason)
		}
	}
	scraped := slices.DeleteFunc(slices.Clone(h), func(x *series) bool { return !x.hasSample(at) })
	isWhole := scraped.isWholeAt(at)
	if !isWhole {
		reason = cmp.Or(reason, Buckets)
	} else if c.isAuthoritative(at.server, at.time) {
		return ""
	}
	before, after := h.keptIn(Period{-forever, at.time}), h.keptIn(Period{at.time + 1, forever})
	// A partial histogram must consist of exactly the series that are stored next to it. If it has more, the stored
	// neighbour was cut short by a stuck shard.
	fits := func(kept histogram) bool { return kept.isWholeAt(at) && (isWhole || len(kept) == h.countSupplied(at)) }
	if fits(before) || fits(after) {
		return ""
	}
	if len(before)+len(after) > 0 {
		reason = cmp.Or(reason, Buckets)
	}
	if len(before) > 0 && len(after) > 0 {
		return reason
	}
	// If a gap extends beyond the view, only the verdicts show which series are stored next to it.
	kept := slices.DeleteFunc(slices.Clone(h), func(x *series) bool { return x.withheld[at] == LeftOut })
	if kept.isWholeAt(at) {
		return ""
	}
	return reason
}

// keptIn returns the series of the histogram that are stored in p, which shows what a complete histogram consists of.
// Samples of the unread server do not count, because its histogram may have series that are not in view. It returns nil
// if the stored samples span too little time to show all series.
func (h histogram) keptIn(p Period) (kept histogram) {
	var span Period
	for _, x := range h {
		if slices.ContainsFunc(Within(x.stored, p), func(s Sample) bool { return x.isAllOfOneServer(s) }) {
			kept = append(kept, x)
			span = span.Union(SpanOf(Within(x.stored, p)))
		}
	}
	if span.Length() <= ShardsApart { // at the edge of a gap, these may be the series of the shards that stopped last
		return nil
	}
	return kept
}

// hasSample reports whether the server named in at has a sample of the series at exactly that time.
func (x *series) hasSample(at sampleOf) bool {
	return slices.ContainsFunc(x.versions, func(v *version) bool { return v.server == at.server && hasTime(v.Samples, at.time) })
}

// isWholeAt reports whether h is not empty, and all its series are stored or about to be sent at a scrape.
func (h histogram) isWholeAt(at sampleOf) bool {
	return len(h) > 0 && !slices.ContainsFunc(h, func(x *series) bool { return !x.isSupplied(at) })
}

// countSupplied returns how many series of the histogram are stored, about to be sent, or legitimately NaN at a scrape.
func (h histogram) countSupplied(at sampleOf) (count int) {
	for _, x := range h {
		if x.isSupplied(at) {
			count++
		}
	}
	return count
}

// isSupplied reports whether the series leaves nothing missing from its histogram at a scrape: its sample is stored, is
// about to be sent, or is a NaN other than a stale marker.
func (x *series) isSupplied(at sampleOf) bool {
	_, isFilled := slices.BinarySearchFunc(x.fills, at.time, func(f fill, t int64) int { return cmp.Compare(f.T, t) })
	if isFilled && x.withheld[at] == "" || hasTime(x.stored, at.time) {
		return true
	}
	// The quantiles of an idle summary have no value.
	return slices.ContainsFunc(x.versions, func(v *version) bool {
		i, found := search(v.NaNs, at.time)
		return v.server == at.server && found && !value.IsStaleNaN(v.NaNs[i].V)
	})
}
