package wire

import (
	"errors"
	"fmt"
	"math"
	"unicode/utf8"
)

// scanner reads a body into a Request. The next body uses the same memory.
type scanner struct {
	r          *Request
	trusted    bool // the body was accepted before: its series are counted, not checked
	rawMax     int  // largest size of a series, written out, that certainly fits an entry
	readable   int  // size of the memory that is reserved for reading one histogram or exemplar
	matcher    identityLabels
	named      foundLabels
	usual      usualLabels
	known      knownIdentity
	identities map[Identity]int32
	labels     []Label  // labels of the series that is read
	exemplar   []uint32 // label references of the exemplar that is read
	histogram  nativeHistogram
}

// Scan reads a decoded body. It finds the series, with their counts, times and sources, and says which series are rejected and why. It
// allocates nothing once the buffers have grown. An error means that the whole body is rejected; its text is for the source's operator.
func (r *Request) Scan(raw []byte, p Protocol, l Labels) error {
	r.scanner.matcher.setPairs(l)
	return r.scanBody(raw, p, false)
}

// Index finds the series of a 1.0 body that was accepted before, and counts their samples. It is much faster than Scan, because it checks
// nothing.
func (r *Request) Index(rawV1 []byte) error { return r.scanBody(rawV1, V1, true) }

func (r *Request) scanBody(raw []byte, p Protocol, trusted bool) error {
	r.Reset()
	if len(raw) > math.MaxInt32-16 {
		return fmt.Errorf("%w: %d bytes", ErrTooLarge, len(raw))
	}
	if p != V1 && p != V2 {
		return fmt.Errorf("wire: unknown protocol %d", p)
	}
	r.raw, r.Protocol = raw, p
	s := &r.scanner
	s.r, s.trusted, s.rawMax = r, trusted, decodedSizeMax(r.maxStored())
	if trusted {
		s.rawMax = math.MaxInt
	}
	if len(s.identities) > identitiesPooledMax { // to clear a large map takes long, even if all later requests are small
		s.identities = nil
	}
	clear(s.identities)
	s.known.isSet = false
	return addProtocolToError(s.readBody(), p)
}

func addProtocolToError(err error, p Protocol) error {
	if err == nil {
		return nil // returned first, because errors.As needs an allocation
	}
	if d := (*DamageError)(nil); errors.As(err, &d) {
		d.Protocol = p
	}
	return err
}

// readBody reads a prometheus.WriteRequest (1.0) or an io.prometheus.write.v2.Request (2.0). All encoders write the symbols before the
// series that refer to them.
func (s *scanner) readBody() error {
	r := s.r
	series, foreign := int32(requestSeriesV1), [2]int32{requestSymbols, requestSeriesV2}
	if r.Protocol == V2 {
		series, foreign = requestSeriesV2, [2]int32{requestSeriesV1, requestMetadata}
	}
	isForeign := false
	f := fields{b: r.raw}
	for f.next() {
		switch {
		case f.num == series:
			if f.hasType(typeBytes, "a series") {
				f.stopOnError(s.readSeries(&f))
			}
		case f.num == requestSymbols && r.Protocol == V2:
			if f.hasType(typeBytes, "a symbol") {
				f.stopOnError(s.addSymbol(&f))
			}
		case f.num == requestMetadata && r.Protocol == V1:
			if f.hasType(typeBytes, "metadata") {
				checkMetadataV1(&f)
				r.Counts.Metadata++
				f.stopOnError(s.addExtraField(&f, true))
			}
		default:
			isForeign = isForeign || f.typ == typeBytes && (f.num == foreign[0] || f.num == foreign[1])
			f.stopOnError(s.addExtraField(&f, false))
		}
	}
	if f.err == nil && isForeign && len(r.Series)+len(r.symbols) == 0 && r.Counts.Metadata == 0 && !r.isUnbounded() { // an unbounded body may be a part of a larger body
		return fmt.Errorf("the Content-Type says %s, but the body is a %s message; set the sender's protobuf_message and Content-Type to the same version", r.Protocol, V1+V2-r.Protocol)
	}
	return f.err
}

func (s *scanner) addSymbol(f *fields) error {
	r := s.r
	switch {
	case len(r.Series) > 0:
		return &DamageError{Offset: f.head, Expected: expectedSymbolsFirst, Got: "a symbol after a series"}
	case len(r.symbols) == 0 && f.start < f.end:
		return &DamageError{Offset: f.start, Expected: expectedEmptySymbol, Got: "\"" + shortenForError(stringView(f.b[f.start:f.end])) + "\""}
	}
	if err := makeRoomInList(r, &r.symbols, 1, "symbols", symbolsMax); err != nil {
		return err
	}
	x := symbol{span: span{int32(f.start), int32(f.end)}}
	x.prefix = firstEightBytes(r.raw, f.start, x.len())
	x.watched = s.matcher.find(r.raw, f.start, x.len(), x.prefix)
	x.invalid = !utf8.Valid(r.raw[f.start:f.end])
	r.symbols = append(r.symbols, x)
	return nil
}

// addExtraField notes a field of the request that is neither a series nor a symbol. Parts writes these fields first.
func (s *scanner) addExtraField(f *fields, metadata bool) error {
	if f.end-f.head > s.rawMax {
		return &DamageError{Offset: f.head, Expected: "metadata and unknown fields that fit an entry", Got: fmt.Sprintf("one of %d bytes", f.end-f.head)}
	}
	if err := makeRoomInList(s.r, &s.r.extra, 1, "metadata entries and unknown fields", extraMax); err != nil {
		return err
	}
	s.r.extra = append(s.r.extra, extra{span{int32(f.head), int32(f.end)}, metadata})
	return nil
}

func checkMetadataV1(f *fields) {
	in := f.nested()
	for in.next() {
		switch in.num {
		case 1:
			in.hasType(typeVarint, "a metric's type")
		case 2, 4, 5:
			in.hasType(typeBytes, "a metric's name, help or unit")
		}
	}
	f.stopOnError(in.err)
}

// readSeries reads a series. Nearly all series of 1.0 take the fast path in usual.go.
func (s *scanner) readSeries(field *fields) error {
	r := s.r
	if err := makeRoomInList(r, &r.Series, 1, "series", seriesMax); err != nil {
		return err
	}
	r.Series = r.Series[:len(r.Series)+1]
	series := &r.Series[len(r.Series)-1]
	*series = Series{}
	series.head, series.start, series.end = int32(field.head), int32(field.start), int32(field.end)
	series.from = int32(len(r.replicas))
	series.canonical = true
	series.Counts.Series = 1
	switch {
	case s.trusted:
		return s.indexSeries(series)
	case r.Protocol == V1:
		if isRead, err := s.readUsualSeries(series); isRead {
			return err
		}
	default:
		if err := makeRoomInList(r, &r.refs, field.end-field.start, "", math.MaxInt); err != nil { // a reference takes at least one byte
			return err
		}
		series.from = int32(len(r.refs))
	}
	return s.readAnySeries(series)
}

// indexSeries counts the items of a 1.0 series that was accepted before.
func (s *scanner) indexSeries(series *Series) (err error) {
	b := s.r.raw[:series.end]
	labelsEnd := skipUsualLabels(b, int(series.start))
	if pos := countUsualSample(b, labelsEnd, series); pos < len(b) {
		err = s.readFields(series, pos, new(labelCheck), new(metadataV2))
	} else {
		series.labelsEnd = int32(labelsEnd)
	}
	s.r.Counts.Add(&series.Counts)
	return err
}

// readAnySeries reads and checks a series of either protocol, in any encoding.
func (s *scanner) readAnySeries(series *Series) (err error) {
	var c labelCheck
	var m metadataV2
	s.named.reset(s.matcher.countPlaces())
	if err := s.readFields(series, int(series.start), &c, &m); err != nil {
		return err
	}
	if s.r.Protocol == V1 || s.checkSeriesV2(series, &c, &m) {
		s.checkLabels(series, &c)
		s.checkSeriesSize(series, &c)
	}
	if series.Identity, err = s.findOrAddIdentity(s.named.identity(s.r.raw, s.matcher.places)); err != nil {
		return err
	}
	s.countSeries(series)
	return nil
}

// readFields reads the fields of a series from pos on.
func (s *scanner) readFields(series *Series, pos int, c *labelCheck, m *metadataV2) error {
	r := s.r
	f := fields{b: r.raw[:series.end], pos: pos}
	for f.pos < len(f.b) && f.next() {
		k := r.Protocol.seriesField(f.num)
		switch {
		case k == unknownField, s.trusted && k == labelField:
		case k == labelField && r.Protocol == V2:
			r.refs = appendRefs(r.refs, &f)
		case !f.hasType(typeBytes, "labels, samples, exemplars, histograms or metadata of a series"):
		case k == labelField:
			s.readLabel(series, c, &f)
		case k == sampleField:
			valueBits, ms := readSample(&f, r.Protocol)
			series.Counts.noteTime(ms)
			series.Counts.Floats++
			series.valueBits = valueBits
			series.stale = series.stale || valueBits == staleMarker
		case k == histogramField:
			s.readHistogram(series, &f)
		case k == exemplarField:
			s.readExemplar(series, c, &f)
		case k == metadataField:
			m.read(&f)
			series.Counts.Metadata = 1
		}
	}
	return f.err
}

// checkSeriesV2 checks the metadata, samples and label references of a 2.0 series. It returns false if the labels cannot be read.
func (s *scanner) checkSeriesV2(series *Series, c *labelCheck, m *metadataV2) (readable bool) {
	if series.Counts.Metadata > 0 {
		s.checkMetadataRef(series, c, m.help)
		s.checkMetadataRef(series, c, m.unit)
	}
	if series.Counts.Floats > 0 && series.Counts.Histograms > 0 {
		s.rejectSeries(series, ReasonBadHistogram, "it has both samples and histograms, which %s does not allow", V2)
	}
	return s.readLabelRefs(series, c)
}

// metadataV2 is the metadata of a 2.0 series. A second metadata message adds to the first, and the last value of each field counts.
type metadataV2 struct {
	kind       uint64
	help, unit uint32
}

func (m *metadataV2) read(f *fields) {
	in := f.nested()
	for in.next() {
		switch in.num {
		case 1:
			m.kind = in.number("a metric's type")
		case 3:
			m.help = uint32(in.number("a reference to a help text"))
		case 4:
			m.unit = uint32(in.number("a reference to a unit"))
		}
	}
	f.stopOnError(in.err)
}

// checkMetadataRef checks a reference to a text in a series' metadata. If the reference leads to no symbol, the series is written without
// the text.
func (s *scanner) checkMetadataRef(series *Series, c *labelCheck, ref uint32) {
	switch symbols := s.r.symbols; {
	case ref == 0: // zero stands for no text
	case int(ref) < len(symbols):
		c.others += symbols[ref].len() + refBytes
	default:
		s.rejectPartOfSeries(series, "its metadata refers to symbol %d of %d", ref, len(symbols))
	}
}

// countSeries adds the counts of a series to those of the request. A series that had only rejected exemplars does not count, because
// storages refuse an empty series.
func (s *scanner) countSeries(series *Series) {
	r := s.r
	switch {
	case series.Reason != "":
		r.Bad++
		r.Rewrite = true
		r.Rejected.Add(&series.Counts)
		return
	case series.partial:
		r.Rewrite = true
		if series.Detail != "" {
			r.Partial++
		}
		if series.Counts.Samples() == 0 && series.Counts.Exemplars == 0 {
			r.Rejected.Add(&series.Counts)
			series.Counts = Counts{}
		}
	}
	r.Counts.Add(&series.Counts)
}

// rejectSeries rejects a series for a reason. The first reason stays if there are several.
func (s *scanner) rejectSeries(series *Series, reason, format string, args ...any) {
	if series.Reason == "" {
		series.Reason = reason
		series.Detail = s.describeRejection("one of many series that are rejected", format, args...)
	}
}

// rejectPartOfSeries notes, for the answer to the source, why a series loses an exemplar or a text of its metadata.
func (s *scanner) rejectPartOfSeries(series *Series, format string, args ...any) {
	series.partial = true
	if series.Detail == "" {
		series.Detail = s.describeRejection("one of many series that are partly rejected", format, args...)
	}
}

// describeRejection returns the error text for a series. After detailsMax texts it returns short instead.
func (s *scanner) describeRejection(short, format string, args ...any) string {
	if s.r.Bad+s.r.Partial >= detailsMax {
		return short
	}
	return fmt.Sprintf("series %d: ", len(s.r.Series)-1) + fmt.Sprintf(format, args...)
}
