package legacy

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
)

// The state in a snapshot begins with stateMagic and ends with a CRC32C, in 0.1.0 as at feature level 1. Neither format
// changes any more, so convertState goes from bytes to bytes, and fsm.FSM.Restore checks the result.
const stateMagic = "HLFS\x01"

// encoder writes the fields of a snapshot of feature level 1.
type encoder []byte

// uints appends each value as an unsigned varint.
func (e *encoder) uints(values ...uint64) {
	for _, v := range values {
		*e = binary.AppendUvarint(*e, v)
	}
}

// ints appends each value as a signed varint.
func (e *encoder) ints(values ...int64) {
	for _, v := range values {
		*e = binary.AppendVarint(*e, v)
	}
}

// texts appends each string, preceded by its length.
func (e *encoder) texts(values ...string) {
	for _, v := range values {
		e.uints(uint64(len(v)))
		*e = append(*e, v...)
	}
}

// add appends parts of a snapshot that are already encoded.
func (e *encoder) add(parts ...encoder) {
	for _, part := range parts {
		*e = append(*e, part...)
	}
}

// counts appends the number of counters, and then each name with its count, sorted by name.
func (e *encoder) counts(counts map[string]uint64) {
	e.uints(uint64(len(counts)))
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		e.texts(name)
		e.uints(counts[name])
	}
}

// convertList reads a list from an old snapshot, and returns it in the new format: its length, followed by what item
// writes for each element.
func convertList(s *scanner, item func(*scanner, *encoder)) (list encoder) {
	var items encoder
	var n uint64
	s.each(func() {
		item(s, &items)
		n++
	})
	list.uints(n)
	list.add(items)
	return list
}

// convertState returns the state of an old snapshot in the new format, and the requests that it remembers. 0.1.0 used
// those requests to recognize duplicate batches; the new snapshot omits them. The fields have no tags, so the calls
// below follow their order in the two formats.
func convertState(old []byte) ([]byte, *requests, error) {
	end := len(old) - crc32.Size
	if end < len(stateMagic) || string(old[:len(stateMagic)]) != stateMagic {
		return nil, nil, errors.New("not a state of version 1")
	}
	s, e, seen := &scanner{data: old[len(stateMagic):end]}, encoder(stateMagic), newRequests()
	e.uints(s.uint())           // applied index
	s.text()                    // the cluster's UUID, which node.json has as well
	e.uints(s.uint(), s.uint()) // feature level, and the cursor of the last forgotten destination
	e.ints(s.int())             // the marks: their clock, bytes and list
	e.uints(s.uint())
	e.add(convertList(s, convertMark))
	e.uints(0) // usage of the log by group
	e.add(convertList(s, convertRefusal))
	seen.read(s)
	e.uints(0, 0) // no requests
	e.add(convertList(s, convertOrigin), convertList(s, convertGroup), convertList(s, convertDestination))
	var bodies encoder
	e.add(convertList(s, func(s *scanner, e *encoder) { convertLetter(s, e, &bodies) }))
	e.add(bodies)
	if len(s.data) > 0 {
		s.fail()
	}
	return binary.LittleEndian.AppendUint32(e, crc32.Checksum(e, castagnoli)), seen, s.err
}

// convertMark converts a mark, which records a batch's index, its time, and the bytes before it. The new format has the
// same fields in another order.
func convertMark(s *scanner, e *encoder) {
	index, time, bytes := s.uint(), s.int(), s.uint()
	e.uints(index, bytes)
	e.ints(time)
}

// convertRefusal converts one element of the snapshot's list of batches that were not accepted, which readers of the
// log skip. The new format keeps only the index. A duplicate stays in the list although its entry is no longer a batch,
// which does no harm.
func convertRefusal(s *scanner, e *encoder) {
	e.uints(s.uint())
	s.uint() // the verdict
}

// convertOrigin copies the ID of a leadership and the sequence number of its last counters command, by which the state
// ignores a repeated command.
func convertOrigin(s *scanner, e *encoder) {
	e.texts(s.text())
	e.uints(s.uint())
}

// convertGroup converts a group with its sources, counters and switchovers. The two formats order the fields
// differently, so it reads most of them before it writes any.
func convertGroup(s *scanner, e *encoder) {
	tenant, name, epoch, since := s.text(), s.text(), s.uint(), s.int()
	pinned, promoted, newest, touched := s.text(), s.text(), s.int(), s.int()
	var counters encoder
	counters.uints(s.uint(), s.uint(), s.uint(), s.uint()) // received, accepted, deduplicated, duplicate
	counters.counts(s.counts())                            // rejected
	convertStandby(s, &counters)
	sources := convertList(s, convertSource)
	s.flag() // whether there is a current source
	current := s.text()
	history := convertList(s, convertChange)
	switchovers := map[string]uint64{}
	for reason, n := range s.counts() {
		switchovers[convertReason(reason)] += n
	}

	e.texts(tenant, name, current, pinned, promoted)
	e.uints(epoch)
	e.ints(since, newest, touched)
	e.add(sources, counters, history)
	if s.flag() { // an open switchover: epoch, from, index, boundary
		e.uints(1, s.uint(), s.uint(), s.uint())
		e.ints(s.int())
	} else {
		e.uints(0)
	}
	e.counts(switchovers)
}

// convertSource converts a source: its name, an optional weight, its newest sample, and its counters.
func convertSource(s *scanner, e *encoder) {
	e.texts(s.text())
	if s.flag() { // an operator's weight
		e.uints(1, s.uint())
	} else {
		e.uints(0)
	}
	e.ints(s.int())   // newest sample
	e.uints(s.uint()) // received samples
	convertStandby(s, e)
}

// convertStandby converts the counters of standby requests. Of their bytes, only the buffered ones are still counted.
func convertStandby(s *scanner, e *encoder) {
	requests, _, buffered, bufferedBytes := s.uint(), s.uint(), s.int(), s.int()
	discarded, _, backfilled, _ := s.uint(), s.uint(), s.uint(), s.uint()
	e.uints(requests, discarded, backfilled)
	e.ints(buffered, bufferedBytes)
}

// convertChange converts one switchover in a group's history. 0.1.0 called it a change.
func convertChange(s *scanner, e *encoder) {
	at, epoch, from, to, reason := s.int(), s.uint(), s.text(), s.text(), s.text()
	boundary, backfilled, deduplicated, largestGap := s.int(), s.uint(), s.uint(), s.int()
	e.texts(from, to, convertReason(reason))
	e.uints(epoch, backfilled, deduplicated)
	e.ints(at, boundary, largestGap)
}

// convertDestination converts a destination with its cursor, counters and backlog. It skips two fields that the new
// format does not have.
func convertDestination(s *scanner, e *encoder) {
	e.texts(s.text(), s.text()) // name, URL
	_, cursor, paused := s.uint(), s.uint(), s.uint()
	accepted, delivered, _, deadLetter, relabeled := s.uint(), s.uint(), s.uint(), s.uint(), s.uint()
	e.uints(cursor, accepted, delivered, deadLetter, paused)
	e.counts(withRelabel(s.counts(), relabeled))
	e.uints(s.uint(), s.uint(), s.uint()) // backlog: entries, samples, bytes
	e.uints(0)                            // no tenant has a cursor of its own
}

// convertLetter converts a dead letter. The bodies of all dead letters follow the rest of the state.
func convertLetter(s *scanner, e, bodies *encoder) {
	l := readLetter(s)
	e.texts(l.ID, l.Destination, l.Source, l.Group.Tenant, l.Group.Name)
	e.uints(uint64(l.Protocol), l.Index, l.Samples)
	e.ints(l.Time)
	e.uints(uint64(l.Status))
	e.texts(l.Answer)
	e.uints(s.uint(), s.uint()) // whether it is being retried, and with how many samples
	bodies.texts(s.text())
}
