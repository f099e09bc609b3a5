package wire

import (
	"encoding/binary"
	"unicode/utf8"
)

// This file has the fast path for the usual encoding of a series, which is what all known senders write: the labels
// first, and each length in as few bytes as possible. It never rejects anything. What it does not recognize, it leaves
// untouched to the general code.

// The first bytes of the fields of a 1.0 series, of its labels, and of its samples.
const (
	tagLabel       = fieldLabels<<3 | typeBytes
	tagLabelName   = 1<<3 | typeBytes
	tagLabelValue  = 2<<3 | typeBytes
	tagSample      = fieldSamples<<3 | typeBytes
	tagSampleValue = 1<<3 | typeFixed64
	tagSampleStart = 3<<3 | typeVarint // only in 2.0
	tagSampleTime  = 2<<3 | typeVarint
)

// locateUsualField returns where the content of the field at pos begins and ends, if the field has this tag, and a
// length below 16 KiB in its shortest form. Otherwise end is zero. The caller checks that end lies within b.
func locateUsualField(b []byte, pos int, tag byte) (start, end int) {
	if pos+2 < len(b) && b[pos] == tag {
		size := int(b[pos+1])
		if size < 0x80 {
			return pos + 2, pos + 2 + size
		}
		if high := b[pos+2] - 1; high < 0x7f { // the top bit of size stands for the 128 that high lacks
			return pos + 3, pos + 3 + size + int(high)<<7
		}
	}
	return
}

// locateUsualLabel finds the name and value of the label at pos. ok is false unless the label has the usual encoding:
// just these two fields, in this order, with each length in its shortest form.
func locateUsualLabel(b []byte, pos int) (l labelSpan, ok bool) {
	start, end := locateUsualField(b, pos, tagLabel)
	if end == 0 || end > len(b) {
		return l, false
	}
	name, nameEnd := locateUsualField(b, start, tagLabelName)
	value, valueEnd := locateUsualField(b, nameEnd, tagLabelValue)
	return labelSpan{span{int32(name), int32(nameEnd)}, span{int32(value), int32(end)}}, nameEnd > 0 && valueEnd == end
}

// skipUsualLabels returns the position after the labels at pos, in a validated 1.0 series. It stops early at a label
// whose length is 16 KiB or more, or is not in its shortest form.
func skipUsualLabels(b []byte, pos int) int {
	for {
		_, end := locateUsualField(b, pos, tagLabel)
		if end == 0 {
			return min(pos, len(b))
		}
		pos = end
	}
}

// readUsualSample reads the sample at pos if it has the usual encoding: a value, which encoders omit if it is zero, a
// present-day timestamp, and optionally a present-day start timestamp. end is the position after the sample, or zero
// for any other encoding.
func readUsualSample(b []byte, pos int) (valueBits uint64, ms int64, end int) {
	const timeBytes, valueBytes = 1 + 6, 1 + 8
	pos, end = locateUsualField(b, pos, tagSample)
	if end > len(b) {
		return 0, 0, 0
	}
	if end-pos > valueBytes && b[pos] == tagSampleValue {
		valueBits = binary.LittleEndian.Uint64(b[pos+1:])
		pos += valueBytes
	}
	if end-pos == 2*timeBytes {
		if _, ok := decodeSixByteVarint(binary.LittleEndian.Uint64(b[end-8:]) >> 16); !ok || b[pos+timeBytes] != tagSampleStart {
			return 0, 0, 0
		}
	} else if end-pos != timeBytes {
		return 0, 0, 0
	}
	t, ok := decodeSixByteVarint(binary.LittleEndian.Uint64(b[pos+timeBytes-8:]) >> 16)
	if !ok || b[pos] != tagSampleTime {
		return 0, 0, 0
	}
	return valueBits, int64(t), end
}

// countUsualSample records the sample at pos as the first of its series: its count, time and value, and whether it is a
// stale marker. It returns the position after the sample. If the sample is not in the usual encoding, which all known
// senders write, it records nothing and returns pos.
func countUsualSample(b []byte, pos int, series *Series) int {
	valueBits, ms, end := readUsualSample(b, pos)
	if end == 0 {
		return pos
	}
	series.Counts.Floats = 1
	series.Counts.MinTime, series.Counts.MaxTime = ms, ms
	series.valueBits = valueBits
	series.stale = valueBits == staleMarker
	return end
}

// namingLabels are the labels of a series that may name its group and source, each with its tag and length.
type namingLabels struct {
	fields [8]span
	count  int
}

// usualLabels is what one pass over the labels of a series has found.
type usualLabels struct {
	metric span
	naming namingLabels
}

// knownIdentity caches the identity of an earlier series of the body. The next series nearly always has the same naming
// labels.
type knownIdentity struct {
	naming    namingLabels
	isReplica [len(namingLabels{}.fields)]bool
	index     int32 // in Request.Identities
	isSet     bool
}

// checkUsualLabels validates the labels that start at pos, and returns the position after them. It returns zero unless
// they have the encoding that all known senders write, and are sorted, not empty, UTF-8, and include the metric name.
// It records in s.usual where the metric name is, and the naming labels: those that s.matcher.table, a hash filter,
// marks as possibly naming the series' group or source.
//
// This is the hottest loop. Names are compared by prefix, their first eight bytes as a number, and in full only if that
// does not show them to be in order. A label under 128 bytes is laid out as: tag, size, name tag, name length (n),
// name, value tag, value length, value.
func (s *scanner) checkUsualLabels(b []byte, pos int) int {
	s.usual.metric, s.usual.naming.count = span{}, 0
	// The tags and lengths of short labels are ASCII, so a run of such labels is checked for UTF-8 as one text.
	unchecked := pos
	var lastPrefix uint64
	var last int
	for pos+12 <= len(b) && b[pos] == tagLabel {
		head := (*[12]byte)(b[pos : pos+12])
		size, n := int(head[1]), int(head[3])
		end := pos + 2 + size
		prefix := binary.BigEndian.Uint64(head[4:])
		if size < 0x80 {
			valueSize := size - n - 4
			if head[2] != tagLabelName || valueSize <= 0 || end > len(b) {
				return 0
			}
			if v := pos + 4 + n; b[v] != tagLabelValue || int(b[v+1]) != valueSize {
				return 0
			}
		} else {
			l, ok := locateUsualLabel(b, pos)
			if !ok || l.value.len() == 0 || !isUTF8(b[unchecked:pos]) || !isUTF8(b[l.name.start:l.name.end]) {
				return 0
			}
			n, end, unchecked = l.name.len(), int(l.value.end), int(l.value.start)
			prefix = firstEightBytes(b, int(l.name.start), n)
		}
		prefix &= prefixMasks[min(uint(n), 8)]
		if prefix <= lastPrefix && (prefix == 0 || nameAt(b, pos) <= nameAt(b, last)) { // an empty name has the prefix 0
			return 0
		}
		if prefix == metricPrefix && n == len(metricName) {
			s.usual.metric = span{int32(pos), int32(end)}
		}
		if s.matcher.table[slotOfName(prefix, n)] != 0 {
			naming := &s.usual.naming
			if naming.count == len(naming.fields) {
				return 0
			}
			naming.fields[naming.count] = span{int32(pos), int32(end)}
			naming.count++
		}
		last, lastPrefix = pos, prefix
		pos = end
	}
	if s.usual.metric.end == 0 || !isUTF8(b[unchecked:pos]) {
		return 0
	}
	return pos
}

// prefixMasks keep the first 0 to 8 bytes of a big-endian number.
var prefixMasks = func() (masks [9]uint64) {
	for n := range masks {
		masks[n] = ^(^uint64(0) >> (8 * n))
	}
	return masks
}()

// contentAt returns where the content of the protobuf field at pos begins. The field must have a tag of one byte, and a
// length of one or two bytes; the top bit of the first says which.
func contentAt(b []byte, pos int) int { return pos + 2 + int(b[pos+1]>>7) }

// nameAt returns the name of the label at pos, which has the usual encoding.
func nameAt(b []byte, pos int) string {
	start, end := locateUsualField(b, contentAt(b, pos), tagLabelName)
	return stringView(b[start:end])
}

// appendUsualLabels appends the labels in b, which must contain only labels that have passed checkUsualLabels.
func appendUsualLabels(dst []Label, b []byte) []Label {
	for pos := 0; pos < len(b); {
		start, end := locateUsualField(b, pos, tagLabel)
		name, nameEnd := locateUsualField(b, start, tagLabelName)
		dst = append(dst, Label{stringView(b[name:nameEnd]), stringView(b[contentAt(b, nameEnd):end])})
		pos = end
	}
	return dst
}

func isUTF8(b []byte) bool { return isASCII(b) || utf8.Valid(b) }

// labelOfUp is the metric name `up` in the usual encoding.
const labelOfUp = "\x0a\x0e\x0a\x08__name__\x12\x02up"

// readUsualSeries is the fast path of Scan for a 1.0 series whose labels pass checkUsualLabels, and that fits into a
// log entry. It counts the samples, and finds the group, the source and the replica labels. For any other series it
// changes nothing and returns false, so that the general code reads it.
func (s *scanner) readUsualSeries(series *Series) (isRead bool, err error) {
	r := s.r
	if series.sizeWrittenOut() > s.rawMax {
		return false, nil
	}
	b := r.raw[:series.end]
	pos := s.checkUsualLabels(b, int(series.start))
	if pos == 0 || hasLabelFrom(b, pos) {
		return false, nil
	}
	series.labelsEnd = int32(pos)
	series.up = r.textAt(s.usual.metric) == labelOfUp
	pos = countUsualSample(b, pos, series)
	if pos < len(b) { // exemplars, histograms, or more samples
		if err := s.readFields(series, pos, new(labelCheck), new(metadataV2)); err != nil {
			return true, err
		}
	}
	if !s.hasKnownIdentity() {
		if err := s.learnIdentity(); err != nil {
			return true, err
		}
	}
	series.Identity = s.known.index
	for i, label := range s.usual.naming.fields[:s.usual.naming.count] {
		if s.known.isReplica[i] {
			s.noteReplicaLabel(series, label)
		}
	}
	s.countSeries(series)
	return true, nil
}

// hasLabelFrom reports whether one of the fields of a series from pos on is a label. The fast path handles only series
// whose labels all come first.
func hasLabelFrom(b []byte, pos int) bool {
	if _, end := locateUsualField(b, pos, tagSample); end == len(b) {
		return false
	}
	for f := (fields{b: b, pos: pos}); f.next(); {
		if f.num == fieldLabels {
			return true
		}
	}
	return false
}

// hasKnownIdentity reports whether the current series (s.usual) and the cached one (s.known) agree in all labels that
// may name a group or a source. The cached group and source then apply, and need not be computed again.
func (s *scanner) hasKnownIdentity() bool {
	own, known := &s.usual.naming, &s.known.naming
	if !s.known.isSet || own.count != known.count {
		return false
	}
	for i, label := range own.fields[:own.count] {
		if s.r.textAt(label) != s.r.textAt(known.fields[i]) {
			return false
		}
	}
	return true
}

// learnIdentity computes the identity (group and source) of the series in s.usual, and which of its labels are replica
// labels. It caches both in s.known for the following series.
func (s *scanner) learnIdentity() (err error) {
	raw := s.r.raw
	s.known = knownIdentity{naming: s.usual.naming, isSet: true}
	s.named.reset(s.matcher.countPlaces())
	for i, label := range s.usual.naming.fields[:s.usual.naming.count] {
		l, _ := locateUsualLabel(raw, int(label.start))
		s.known.isReplica[i] = s.noteIdentityLabel(l, firstEightBytes(raw, int(l.name.start), l.name.len()))
	}
	s.known.index, err = s.findOrAddIdentity(s.named.identity(raw, s.matcher.places))
	return err
}
