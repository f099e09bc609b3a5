package legacy

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
)

// An entry of 0.1.0 is the version 1, the kind, and the fields. The kinds have today's numbers. Batches and dead
// letters are binary, all other commands are JSON.

// duplicateOrigin is the origin of the commands that count duplicates. Their Seq is their index.
const duplicateOrigin = "duplicates of 0.1.0"

// droppedRelabel is the reason of dropped samples that replaces a counter of 0.1.0.
const droppedRelabel = "relabel"

// translator turns old entries into new ones, in the order of the log, and applies them.
type translator struct {
	state    *fsm.FSM
	requests *requests

	scan    wire.Request
	decoded []byte
}

// translate returns the new data of an entry, and applies it to the state.
func (t *translator) translate(index uint64, old []byte) (entry []byte, err error) {
	if len(old) < 2 || old[0] != 1 {
		return nil, fmt.Errorf("not an entry of version 1: %d bytes", len(old))
	}
	kind, fields := fsm.Kind(old[1]), old[2:]
	if kind == fsm.KindBatch {
		return t.translateBatch(index, fields)
	}
	if entry, err = translateCommand(kind, fields); err == nil {
		t.state.Apply(&raft.Log{Index: index, Data: entry}) // a command that 0.1.0 did not carry out fails again
	}
	return entry, err
}

// translateBatch converts a batch and applies it. If 0.1.0 treated the batch as a repeat of an accepted one, the new
// entry only counts its samples as duplicates. Any other batch loses its request ID, so that today's different rule for
// repeats cannot change the outcome.
func (t *translator) translateBatch(index uint64, fields []byte) (entry []byte, err error) {
	b, err := readBatch(fields)
	if err != nil {
		return nil, err
	}
	id := b.RequestID
	if n := b.Counts.Samples(); t.requests.has(id, b.Part, b.Parts) {
		entry, err = fsm.Encode(&fsm.Counters{
			Origin: duplicateOrigin, Seq: index, Time: b.Time,
			Groups: []fsm.GroupCounters{{Group: b.Group, Received: map[string]uint64{b.Source: n}, Duplicate: n}},
		})
	} else {
		b.RequestID, b.Counts.Texts = fsm.RequestID{}, t.countTexts(&b)
		entry, err = fsm.Encode(&b)
	}
	if err != nil {
		return nil, err
	}
	if verdict, _ := t.state.Apply(&raft.Log{Index: index, Data: entry}).(fsm.Verdict); verdict == fsm.Accepted {
		t.requests.add(id, b.Part, b.Parts)
	}
	return entry, nil
}

// countTexts computes Counts.Texts, which 0.1.0 did not store: the size that the strings of a remote write 2.0 body
// would have if every reference to its symbol table were written out. It returns 0 for a 1.0 body, and for a body that
// cannot be read. Such a body is copied unchanged, and delivery decides what to do with it.
func (t *translator) countTexts(b *fsm.Batch) uint64 {
	if b.Protocol != wire.V2 {
		return 0
	}
	var err error
	if t.decoded, err = wire.Decompress(t.decoded, b.Body, math.MaxInt32); err != nil {
		return 0
	}
	t.scan.MaxStored = wire.Unbounded
	if t.scan.Scan(t.decoded, wire.V2, wire.Labels{}) != nil {
		return 0
	}
	return t.scan.Counts.Texts
}

// readBatch decodes the fields of a batch of 0.1.0. The body is the rest of fields, and is not copied.
func readBatch(fields []byte) (b fsm.Batch, err error) {
	s := scanner{data: fields}
	b.Group, b.Source, b.Epoch = fsm.GroupID{Tenant: s.text(), Name: s.text()}, s.text(), s.uint()
	copy(b.RequestID[:], s.take(uint64(len(b.RequestID))))
	b.Part, b.Parts, b.Protocol = s.uint32(), s.uint32(), wire.Protocol(s.uint())
	b.Counts = wire.Counts{
		Series: s.uint32(), Floats: s.uint32(), Histograms: s.uint32(), Exemplars: s.uint32(), Metadata: s.uint32(),
		MinTime: s.int(), MaxTime: s.int(),
	}
	b.Time, b.Flags = s.int(), fsm.BatchFlags(s.uint())
	b.Body = s.data
	return b, s.err
}

// readLetter reads a dead letter, except for its body.
func readLetter(s *scanner) fsm.DeadLetter {
	return fsm.DeadLetter{
		ID: s.text(), Destination: s.text(), Group: fsm.GroupID{Tenant: s.text(), Name: s.text()}, Source: s.text(),
		Index: s.uint(), Protocol: wire.Protocol(s.uint()), Samples: s.uint(), Status: int(s.int()), Answer: s.text(),
		Time: s.int(),
	}
}

// translateCommand returns the new entry for any old entry other than a batch. fields is the old entry without its
// version and kind.
func translateCommand(kind fsm.Kind, fields []byte) ([]byte, error) {
	switch kind {
	case fsm.KindSwitchover:
		return translateJSON(fields, (*elect).convert)
	case fsm.KindSource:
		return translateJSON(fields, (*sourceOp).convert)
	case fsm.KindDestination:
		return translateJSON(fields, (*destinationOp).convert)
	case fsm.KindCursor:
		return translateJSON(fields, (*cursor).convert)
	case fsm.KindDeadLetter:
		s := scanner{data: fields}
		letter := readLetter(&s)
		if letter.Body = s.data; s.err != nil {
			return nil, s.err
		}
		return fsm.Encode(&letter)
	case fsm.KindDeadLetterOp:
		return translateJSON(fields, (*letterOp).convert)
	case fsm.KindCounters:
		return translateJSON(fields, (*books).convert)
	case fsm.KindCluster:
		return translateJSON(fields, (*clusterOp).convert)
	case fsm.KindSwitchoverEnd:
		return translateJSON(fields, (*fenceEnd).convert)
	}
	return nil, fmt.Errorf("0.1.0 has no kind %d", kind)
}

// translateJSON decodes a JSON command of 0.1.0, converts it, and returns it encoded as a new log entry.
func translateJSON[Old, New any](fields []byte, convert func(*Old) *New) ([]byte, error) {
	var old Old
	if err := json.Unmarshal(fields, &old); err != nil {
		return nil, err
	}
	return fsm.Encode(convert(&old))
}

// convertReason maps a switchover reason of 0.1.0 to today's. Only "coverage" has changed. It becomes "lag", which the
// state treats in the same way if an operator has promoted a source.
func convertReason(reason string) string {
	if reason == "coverage" {
		return fsm.ReasonLag
	}
	return reason
}
