package wire

import (
	"slices"
	"unicode/utf8"
)

// exemplarCharactersMax is how many characters the label names and values of an exemplar may have together. That is the rule of
// OpenMetrics. Prometheus ignores a longer exemplar, and other storages refuse the whole request.
const exemplarCharactersMax = 128

// exemplarFault says why an exemplar is rejected.
type exemplarFault uint8

const (
	exemplarGood exemplarFault = iota
	exemplarTooLong
	exemplarOddRefs // an odd number of label references, only in 2.0
	exemplarBadRef  // a reference to a symbol that the body does not have, only in 2.0
)

// readExemplar checks an exemplar, and counts or rejects it. The rest of the series stays. As with Prometheus, the answer to the source
// reports bad references, but not labels that are too long.
func (s *scanner) readExemplar(series *Series, c *labelCheck, f *fields) {
	r := s.r
	if s.trusted {
		series.Counts.Exemplars++
		return
	}
	if r.Protocol == V2 {
		f.stopOnError(s.reserveReadMemory(4 * (f.end - f.start)))
	}
	if f.err != nil {
		return
	}
	texts, fault := s.checkExemplar(f)
	if fault == exemplarGood {
		series.Counts.Exemplars++
		c.others += texts
		return
	}
	r.Rejected.Exemplars++
	series.partial = true
	switch fault {
	case exemplarOddRefs:
		s.rejectPartOfSeries(series, "an exemplar with %d label references, which is an odd number", len(s.exemplar))
	case exemplarBadRef:
		s.rejectPartOfSeries(series, "an exemplar refers to symbol %d of %d", slices.Max(s.exemplar), len(r.symbols))
	}
}

// checkExemplar reads an exemplar and returns its fault. For 2.0 it also returns the size of the texts to which the exemplar refers.
func (s *scanner) checkExemplar(field *fields) (texts int, fault exemplarFault) {
	r := s.r
	s.exemplar = s.exemplar[:0]
	characters := 0
	f := field.nested()
	for f.next() {
		switch {
		case f.num == fieldLabels && r.Protocol == V2:
			s.exemplar = appendRefs(s.exemplar, &f)
		case f.num == fieldLabels && f.hasType(typeBytes, "an exemplar's label"):
			l := locateLabel(&f)
			characters = addExemplarCharacters(characters, r.textAt(l.name), r.textAt(l.value))
		case f.num == 2:
			f.hasType(typeFixed64, "an exemplar's value")
		case f.num == 3:
			f.hasType(typeVarint, "an exemplar's timestamp")
		}
	}
	field.stopOnError(f.err)
	if len(s.exemplar)%2 != 0 {
		return 0, exemplarOddRefs
	}
	for i := 0; i < len(s.exemplar); i += 2 {
		name, value := int(s.exemplar[i]), int(s.exemplar[i+1])
		if max(name, value) >= len(r.symbols) {
			return 0, exemplarBadRef
		}
		texts += r.symbols[name].len() + r.symbols[value].len() + 2*refBytes
		characters = addExemplarCharacters(characters, r.textAt(r.symbols[name].span), r.textAt(r.symbols[value].span))
	}
	if characters > exemplarCharactersMax {
		return 0, exemplarTooLong
	}
	return texts, exemplarGood
}

// isBadExemplar says whether a field of a series is an exemplar that was rejected.
func (s *scanner) isBadExemplar(series *Series, f *fields) bool {
	if !series.partial {
		return false
	}
	_, fault := s.checkExemplar(f)
	return fault != exemplarGood
}

// addExemplarCharacters returns n plus the number of characters in an exemplar's label. It does not count the characters of a label that is
// certainly too long, because many exemplars may share one long symbol.
func addExemplarCharacters(n int, name, value string) int {
	if n > exemplarCharactersMax || len(name)+len(value) > utf8.UTFMax*exemplarCharactersMax {
		return exemplarCharactersMax + 1
	}
	return n + utf8.RuneCountInString(name) + utf8.RuneCountInString(value)
}
