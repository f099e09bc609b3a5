package wire

import (
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	metricName   = "__name__"
	metricPrefix = 0x5f5f6e616d655f5f // result of firstEightBytes for metricName
	// frameBytes is more than a series needs in a body besides its content: tag, length and an empty first symbol.
	frameBytes = 32
	// refBytes is more than a symbol reference needs, together with the tag and length of the symbol.
	refBytes = 12
)

// labelSpan says where a label's name and value are in the body.
type labelSpan struct{ name, value span }

// locateShortLabel finds the name and value of the label at pos if the label has the usual encoding. That is name, value, nothing else, all
// lengths below 128. The name is b[pos+4:v], and the value is b[v+2:end]. For any other encoding, end is zero.
func locateShortLabel(b []byte, pos int) (v, end int) {
	if pos+4 <= len(b) {
		// The first four bytes are a tag, the length of the label, another tag, and the length of its name. Both tags are 0x0a.
		head := int(binary.LittleEndian.Uint32(b[pos:]))
		v, end = pos+4+head>>24, pos+2+head>>8&0x7f
		if head&0xff80ff == 0x0a000a && end <= len(b) && v+2 <= end && b[v] == 2<<3|typeBytes && v+2+int(b[v+1]) == end {
			return
		}
	}
	return 0, 0
}

// skipShortLabels returns the position behind the labels at pos. It stops at a label of 128 bytes or more.
func skipShortLabels(b []byte, pos int) int {
	for pos+1 < len(b) && b[pos] == fieldLabels<<3|typeBytes && b[pos+1] < 0x80 {
		pos += 2 + int(b[pos+1])
	}
	return min(pos, len(b))
}

// locateLabel returns where the name and value of a 1.0 label are. If a field comes twice, the last one counts. A missing field is empty.
func locateLabel(f *fields) (l labelSpan) {
	if v, end := locateShortLabel(f.b, f.head); end == f.end {
		return labelSpan{span{int32(f.head + 4), int32(v)}, span{int32(v + 2), int32(end)}}
	}
	in := f.nested()
	for in.next() {
		switch {
		case in.num > 2 || !in.hasType(typeBytes, "a label's name or value"):
		case in.num == 1:
			l.name = span{int32(in.start), int32(in.end)}
		default:
			l.value = span{int32(in.start), int32(in.end)}
		}
	}
	f.stopOnError(in.err)
	return l
}

// labelCheck holds what is known of a series' labels while they are read.
type labelCheck struct {
	prefix    uint64
	last      span // name of the label that was read last
	metric    span // value of the label __name__
	from, to  int  // part of the body with all labels of a 1.0 series
	bytes     int
	others    int // size of the other texts to which a 2.0 series refers: of its exemplars and metadata
	count     int
	hasMetric bool
	nameless  bool
	encoding  bool // a label name or value of a 2.0 series is not valid UTF-8
}

// readShortLabels reads the labels at the beginning of a series as long as they have the usual encoding (see locateShortLabel). It returns
// the position behind them. No other loop runs as often. So it does itself what noteLabel does for other labels.
func (s *scanner) readShortLabels(b []byte, pos int, series *Series, c *labelCheck) int {
	const label, name, value = fieldLabels<<3 | typeBytes, 1<<3 | typeBytes, 2<<3 | typeBytes
	raw, table := s.r.raw, &s.matcher.table
	c.from = pos
	last, lastPrefix, count := c.last, c.prefix, c.count // in registers
	for pos+4 <= len(b) && b[pos] == label && b[pos+2] == name && b[pos+1] < 0x80 {
		n, start := int(b[pos+3]), pos+4
		v, end := start+n, pos+2+int(b[pos+1])
		if end > len(b) || v+2 > end || b[v] != value || v+2+int(b[v+1]) != end || start+8 > len(raw) {
			break // these checks also prove that all lengths are below 128
		}
		prefix := binary.BigEndian.Uint64(raw[start:])
		if n < 8 {
			prefix &= ^uint64(0) << (64 - 8*uint(n))
		}
		if prefix <= lastPrefix && count > 0 && (prefix < lastPrefix || string(raw[start:v]) <= string(raw[last.start:last.end])) {
			series.canonical = false
		}
		if v+2 == end {
			series.canonical = false
		}
		last, lastPrefix = span{int32(start), int32(v)}, prefix
		count++
		switch {
		case prefix == metricPrefix && n == len(metricName):
			c.metric, c.hasMetric = span{int32(v + 2), int32(end)}, true
		case n == 0:
			c.nameless = true
		}
		if table[slotOfName(prefix, n)] != 0 {
			s.noteIdentityLabel(series, labelSpan{last, span{int32(v + 2), int32(end)}}, prefix, pos, end)
		}
		pos = end
	}
	c.last, c.prefix, c.count, c.to, c.bytes = last, lastPrefix, count, pos, pos-c.from
	return pos
}

// readLabel reads a label of a 1.0 series that readShortLabels has not read.
func (s *scanner) readLabel(series *Series, c *labelCheck, f *fields) {
	l := locateLabel(f)
	series.labelsEnd = 0
	prefix := firstEightBytes(s.r.raw, int(l.name.start), l.name.len())
	if c.count == 0 {
		c.from = f.head // readShortLabels has read no label
	}
	c.to = f.end
	c.bytes += f.end - f.head
	s.noteLabel(series, c, l, prefix)
	s.noteIdentityLabel(series, l, prefix, f.head, f.end)
}

// noteIdentityLabel stores the value of a label of a 1.0 series if it is a configured group or replica label. It also stores the position
// of a replica label, which is removed later.
func (s *scanner) noteIdentityLabel(series *Series, l labelSpan, prefix uint64, head, end int) {
	w := s.matcher.find(s.r.raw, int(l.name.start), l.name.len(), prefix)
	if w == nil {
		return
	}
	s.named.noteValue(w, l.value)
	if w.replica {
		s.r.replicas = append(s.r.replicas, span{int32(head), int32(end)})
		series.n++
		s.r.Rewrite = true
	}
}

// readLabelRefs checks the label references of a 2.0 series, which are the last ones in Request.refs. The readable labels give the identity
// of the series, even if other labels have bad references. It returns false if a reference is bad.
func (s *scanner) readLabelRefs(series *Series, c *labelCheck) (readable bool) {
	r := s.r
	refs := r.refs[series.from:]
	readable = len(refs)%2 == 0
	if !readable {
		s.rejectSeries(series, ReasonBadSymbolRef, "%d label references, which is an odd number", len(refs))
	}
	for i := 0; i+1 < len(refs) && c.bytes <= s.rawMax; i += 2 { // longer labels are rejected anyway, and to compare long names takes time
		if n := uint32(len(r.symbols)); refs[i] >= n || refs[i+1] >= n {
			s.rejectSeries(series, ReasonBadSymbolRef, "label %d refers to symbol %d of %d", i/2+1, max(refs[i], refs[i+1]), n)
			readable = false
			continue
		}
		name, value := &r.symbols[refs[i]], &r.symbols[refs[i+1]]
		c.bytes += name.len() + value.len() + 2*refBytes
		c.encoding = c.encoding || name.invalid || value.invalid
		s.noteLabel(series, c, labelSpan{name.span, value.span}, name.prefix)
		if name.watched != nil {
			s.named.noteValue(name.watched, value.span)
			if name.watched.replica {
				r.Rewrite = true
			}
		}
	}
	if readable {
		series.n = int32(len(refs))
	}
	return readable
}

// noteLabel notes what checkLabels needs to know about a label: its order, an empty name or value, and the metric name.
func (s *scanner) noteLabel(series *Series, c *labelCheck, l labelSpan, prefix uint64) {
	if l.value.len() == 0 || prefix <= c.prefix && c.count > 0 && (prefix < c.prefix || s.r.textAt(l.name) <= s.r.textAt(c.last)) {
		series.canonical = false
	}
	c.prefix, c.last = prefix, l.name
	c.count++
	switch {
	case l.name.len() == 0:
		c.nameless = true
	case l.name.len() == len(metricName) && prefix == metricPrefix:
		c.metric, c.hasMetric = l.value, true
	}
}

// checkLabels rejects a series if its labels have a fault. It looks for the faults in a fixed order, so that the reason does not depend on
// the order of the labels.
func (s *scanner) checkLabels(series *Series, c *labelCheck) {
	r := s.r
	if c.bytes+frameBytes > s.rawMax { // checked first, so that nobody can make the other checks slow with long labels
		s.rejectSeries(series, ReasonLabelsTooLong, "its labels take %d bytes, an entry has room for %d", c.bytes, s.rawMax)
		return
	}
	if c.nameless {
		s.rejectSeries(series, ReasonEmptyLabelName, "a label without a name%s", s.metricForError(c))
	}
	if c.encoding || r.Protocol == V1 && !isASCII(r.raw[c.from:c.to]) {
		s.labels = r.Labels(len(r.Series)-1, s.labels[:0])
		if i := slices.IndexFunc(s.labels, func(l Label) bool { return !utf8.ValidString(l.Name) || !utf8.ValidString(l.Value) }); i >= 0 {
			s.rejectSeries(series, ReasonInvalidUTF8, "label \"%s\" is not valid UTF-8 in name or value%s", shortenForError(s.labels[i].Name), s.metricForError(c))
		}
	}
	if !series.canonical {
		r.Rewrite = true
		s.labels = r.Labels(len(r.Series)-1, s.labels[:0])
		sortLabels(s.labels)
		for i := 1; i < len(s.labels); i++ {
			if name := s.labels[i].Name; name == s.labels[i-1].Name {
				s.rejectSeries(series, ReasonDuplicateLabel, "label \"%s\" is there twice%s", shortenForError(name), s.metricForError(c))
				break
			}
		}
	}
	switch {
	case !c.hasMetric:
		s.rejectSeries(series, ReasonMissingName, "no label __name__")
	case c.metric.len() == 0:
		s.rejectSeries(series, ReasonEmptyName, "the label __name__ is empty")
	case c.metric.len() == len("up"):
		series.up = r.textAt(c.metric) == "up"
	}
}

// metricForError returns the part of an error text that names the metric.
func (s *scanner) metricForError(c *labelCheck) string {
	if !c.hasMetric {
		return ""
	}
	return " in metric \"" + shortenForError(s.r.textAt(c.metric)) + "\""
}

// shortenForError shortens a label name or value for an error text.
func shortenForError(text string) string {
	const most = 64
	short := strings.ToValidUTF8(text[:min(len(text), most)], "\uFFFD")
	if len(text) > most {
		short += "…"
	}
	return short
}

func sortLabels(labels []Label) {
	byName := func(x, y Label) int { return strings.Compare(x.Name, y.Name) }
	if !slices.IsSortedFunc(labels, byName) {
		slices.SortStableFunc(labels, byName)
	}
}

// isASCII says whether all bytes are below 0x80.
func isASCII(b []byte) bool {
	const top = 0x8080808080808080
	var all uint64
	if len(b) < 32 {
		for _, c := range b {
			all |= uint64(c)
		}
		return all&top == 0
	}
	last := (*[32]byte)(b[len(b)-32:]) // it overlaps the block before, which costs less than a loop over the rest
	for ; len(b) > 32; b = b[32:] {
		all |= joinWords((*[32]byte)(b))
	}
	return (all|joinWords(last))&top == 0
}

func joinWords(b *[32]byte) uint64 {
	return binary.LittleEndian.Uint64(b[:]) | binary.LittleEndian.Uint64(b[8:]) |
		binary.LittleEndian.Uint64(b[16:]) | binary.LittleEndian.Uint64(b[24:])
}
