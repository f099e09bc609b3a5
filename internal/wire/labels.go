package wire

import (
	"encoding/binary"
	"slices"
	"strings"
	"unicode"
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

// locateLabel returns where the name and value of a 1.0 label are. If a field comes twice, the last one counts. A missing field is empty.
func locateLabel(f *fields) (l labelSpan) {
	if usual, ok := locateUsualLabel(f.b, f.head); ok {
		return usual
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

// readLabel reads a label of a 1.0 series in any encoding.
func (s *scanner) readLabel(series *Series, c *labelCheck, f *fields) {
	l := locateLabel(f)
	prefix := firstEightBytes(s.r.raw, int(l.name.start), l.name.len())
	if c.count == 0 {
		c.from = f.head
	}
	c.to = f.end
	c.bytes += f.end - f.head
	s.noteLabel(series, c, l, prefix)
	if isReplica := s.noteIdentityLabel(l, prefix); isReplica {
		s.noteReplicaLabel(series, span{int32(f.head), int32(f.end)})
	}
}

// noteIdentityLabel stores the value of a label of a 1.0 series if it is a configured group or replica label.
func (s *scanner) noteIdentityLabel(l labelSpan, prefix uint64) (isReplica bool) {
	w := s.matcher.find(s.r.raw, int(l.name.start), l.name.len(), prefix)
	if w == nil {
		return false
	}
	s.named.noteValue(w, l.value)
	return w.replica
}

// noteReplicaLabel stores the position of a replica label of a 1.0 series, which is removed later.
func (s *scanner) noteReplicaLabel(series *Series, field span) {
	s.r.replicas = append(s.r.replicas, field)
	series.n++
	s.r.Rewrite = true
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
				s.rejectSeries(series, ReasonDuplicateLabel, "label \"%s\" occurs twice%s", shortenForError(name), s.metricForError(c))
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

// shortenForError shortens a label name or value for an error text. It replaces control characters, so that the text stays
// on one line.
func shortenForError(text string) string {
	const most = 64
	short := strings.ToValidUTF8(text[:min(len(text), most)], "\uFFFD")
	short = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, short)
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
