package wire

import "unsafe"

// Pair names the two labels that say where a series comes from: its group, and the replica (source) within the group. A pair matches a
// series whose replica label has a value. Group may have several names, with the byte 0xff between them. Then the group is
// the values of those that the series has, with a slash between them.
type Pair struct{ Group, Replica string }

// Labels says which labels name the group and source of a series. Of several pairs that match, the first counts. The replica labels of all
// pairs are removed.
type Labels struct{ Pairs []Pair }

// Label is one label of a series.
type Label struct{ Name, Value string }

// Reasons why Scan rejects a single series. They are values of the label `reason` of metrics.
const (
	ReasonMissingName    = "missing_name"     // there is no label __name__
	ReasonEmptyName      = "empty_name"       // the label __name__ has no value
	ReasonDuplicateLabel = "duplicate_label"  // a label name comes twice
	ReasonEmptyLabelName = "empty_label_name" // a label has no name
	ReasonInvalidUTF8    = "invalid_utf8"     // a label name or value is not valid UTF-8
	ReasonBadSymbolRef   = "bad_symbol_ref"   // the number of label references is odd, or a reference leads to no symbol
	ReasonBadHistogram   = "bad_histogram"    // buckets, spans and count of a histogram contradict each other, or a 2.0 series has samples and histograms
	ReasonLabelsTooLong  = "labels_too_long"  // the labels, with exemplars and metadata, leave too little room in an entry
	ReasonSampleTooLong  = "sample_too_long"  // one sample or histogram, with the labels, exemplars and metadata, is too large for an entry
	ReasonSeriesTooLong  = "series_too_long"  // the texts of the request up to this series are too large, written out
)

// Request holds the results of scanning a decoded body. The results are positions in the body, so the body must not change while the
// Request is used. Use a Request again for the next body, because its buffers are kept. A Request must not be copied, and only one
// goroutine may use it at a time.
type Request struct {
	Protocol Protocol
	Series   []Series
	// Counts are the numbers of accepted series and their items, and of the metadata entries of the request.
	Counts Counts
	// Rejected counts the samples and other items of rejected series, and the rejected exemplars of good series.
	Rejected Counts
	// Bad is the number of rejected series.
	Bad int
	// Partial is the number of accepted series that lose an exemplar or a text of their metadata, because a reference is bad. Series.Detail
	// has the reason, for the answer to the source.
	Partial int
	// Rewrite says whether the body cannot be stored as it came. It is true if a series has a replica label, or labels out of order or
	// without a value. It is also true if anything in the body is rejected.
	Rewrite bool
	// Identities lists the groups and sources that the labels of the series name, in order of first appearance. Series.Identity is an index
	// into this list. A request without series has no identity.
	Identities []Identity
	// MaxStored is the largest size of a body that Parts will write. Set it before Scan; zero means DefaultMaxStored. Scan rejects a series
	// that cannot be cut to this size.
	MaxStored int
	// MaxParts is the largest number of bodies that Parts may return. Zero means no limit.
	MaxParts int
	// Scan calls Reserve, if it is set, before it allocates memory for its results. If Reserve returns false, Scan returns ErrNoMemory.
	Reserve func(bytes int64) bool

	raw      []byte
	replicas []span   // positions of the replica labels of all 1.0 series, in the order of the body
	symbols  []symbol // the symbols of a 2.0 body
	refs     []uint32 // label references of all 2.0 series, in the order of the body
	extra    []extra
	cutoffs  []cutoff // the cutoff of each series; empty if DropUpTo drops nothing
	kept     []int64  // the times that KeepOnly was given

	scanner   scanner
	hasher    hasher
	fragments []fragment
	runs      sampleRuns
	writer    writer
}

// span is a part of the body.
type span struct{ start, end int32 }

func (s span) len() int { return int(s.end - s.start) }

// symbol is one string of a 2.0 body, to which series refer by its number.
type symbol struct {
	span
	prefix  uint64
	watched *watched // not nil if the symbol is the name of a configured group or replica label
	invalid bool     // the symbol is not valid UTF-8
}

// extra is a field of the request that is neither a series nor a symbol.
type extra struct {
	span
	metadata bool
}

// Identity is a group and source that the labels of series name. Both are empty if the labels name neither. Group alone is empty if a
// series has a replica label and no group label.
type Identity struct{ Group, Source string }

// Series is one series of a request. Its group and source are Request.Identities[Identity].
type Series struct {
	Counts   Counts // the counts without rejected exemplars; all zero if an accepted series had nothing else
	Reason   string // why the series is rejected: one of the Reason constants; empty if the series is accepted
	Detail   string // error text for people: why the series, or a part of it, is rejected
	Identity int32  // index into Request.Identities

	canonical bool // the labels are in order, none comes twice, and each has a value
	partial   bool // an exemplar or a text of the metadata is rejected
	up        bool // the metric name is `up`
	stale     bool // a sample or histogram is a stale marker
	// Positions in the body: where the tag of the series begins, and where its content begins and ends.
	head, start, end int32
	labelsEnd        int32 // where the labels of a 1.0 series end, if all have the usual encoding and come first; otherwise 0
	// First index and number of the replica labels in Request.replicas (1.0), or of the label references in Request.refs (2.0).
	from, n int32
	// The value of the last float sample. By the time that it is asked for, the body has often left the CPU's cache.
	valueBits uint64
}

// Reset forgets the last body and keeps the buffers. MaxStored, MaxParts and Reserve stay.
func (r *Request) Reset() {
	r.raw, r.runs = nil, sampleRuns{}
	r.Series, r.Identities = r.Series[:0], r.Identities[:0]
	r.Counts, r.Rejected = Counts{}, Counts{}
	r.Bad, r.Partial, r.Rewrite = 0, 0, false
	r.replicas, r.refs, r.symbols, r.extra, r.cutoffs = r.replicas[:0], r.refs[:0], r.symbols[:0], r.extra[:0], r.cutoffs[:0]
	r.kept = r.kept[:0]
	r.hasher.forgetHashes()
}

// Size returns the size of series i in the decoded body, with its tag and length.
func (r *Request) Size(i int) int { return int(r.Series[i].end - r.Series[i].head) }

// textAt returns a part of the body as a string. The string is valid as long as the body.
func (r *Request) textAt(s span) string { return stringView(r.raw[s.start:s.end]) }

// stringView returns b as a string without copying it. b must not change while the string is used.
func stringView(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// symbolText returns the text to which a reference of a 2.0 body leads. It is empty if the reference leads to no symbol.
func (r *Request) symbolText(ref uint32) string {
	if int(ref) >= len(r.symbols) {
		return ""
	}
	return r.textAt(r.symbols[ref].span)
}

// fieldsOf returns a walk over the fields of a series.
func (r *Request) fieldsOf(s *Series) fields { return fields{b: r.raw[:s.end], pos: int(s.start)} }

// labelRefs returns the label references of a 2.0 series. It returns none if one reference is bad.
func (r *Request) labelRefs(s *Series) []uint32 { return r.refs[s.from : s.from+s.n] }

// Labels appends the labels of series i to dst, as they are in the body. Their strings are parts of the body. A series with bad label
// references has no labels.
func (r *Request) Labels(i int, dst []Label) []Label {
	s := &r.Series[i]
	if r.Protocol == V2 {
		refs := r.labelRefs(s)
		for i := 0; i+1 < len(refs); i += 2 {
			dst = append(dst, Label{r.symbolText(refs[i]), r.symbolText(refs[i+1])})
		}
		return dst
	}
	if s.labelsEnd > 0 && !r.scanner.trusted {
		return appendUsualLabels(dst, r.raw[s.start:s.labelsEnd])
	}
	f := r.fieldsOf(s)
	for f.next() {
		if f.num == fieldLabels {
			l := locateLabel(&f)
			dst = append(dst, Label{r.textAt(l.name), r.textAt(l.value)})
		} else {
			f.pos = r.runs.endOfRun(&f)
		}
	}
	return dst
}

// MetricName returns the metric name of series i, or an empty string if it has none. The string is a part of the body.
func (r *Request) MetricName(i int) string {
	s := &r.Series[i]
	if r.Protocol == V2 { // labels are usually sorted, so that __name__ is the first label
		if refs := r.labelRefs(s); len(refs) > 1 && r.symbolText(refs[0]) == metricName {
			return r.symbolText(refs[1])
		}
	} else if l, ok := locateUsualLabel(r.raw[:s.end], int(s.start)); ok && r.textAt(l.name) == metricName {
		return r.textAt(l.value)
	}
	r.scanner.labels = r.Labels(i, r.scanner.labels[:0])
	for _, l := range r.scanner.labels {
		if l.Name == metricName {
			return l.Value
		}
	}
	return ""
}

// Times calls fn with the time of each sample and histogram of series i, in Unix milliseconds and in the order of the body. It works for
// rejected series as well.
func (r *Request) Times(i int, fn func(ms int64)) {
	s := &r.Series[i]
	if s.Counts.Samples() == 1 { // nearly every series has one sample
		fn(s.Counts.MinTime)
		return
	}
	f := r.fieldsOf(s)
	for f.next() {
		if k := r.Protocol.seriesField(f.num); k.isSample() {
			fn(sampleTimeOf(&f, r.Protocol, k))
		}
	}
}
