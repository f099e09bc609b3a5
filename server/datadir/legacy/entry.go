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

const (
	requestsMax = 16384 // requests that 0.1.0 remembers
	partsMax    = 4096  // parts of one request
)

// requests implements the rule by which 0.1.0 recognizes a duplicate batch: it remembers the accepted parts of the most
// recent requests.
type requests struct {
	order []fsm.RequestID // the oldest first
	byID  map[fsm.RequestID]*request
}

type request struct {
	parts    uint32
	accepted map[uint32]bool // by the number of the part, from 1
}

func newRequests() *requests { return &requests{byID: map[fsm.RequestID]*request{}} }

// has reports whether a batch is a duplicate. A large request was divided into parts, one batch each. A batch is a
// duplicate if its whole request was accepted, or if this part was accepted and the request is divided as before.
func (m *requests) has(id fsm.RequestID, part, parts uint32) bool {
	r := m.byID[id]
	return r != nil && (len(r.accepted) == int(r.parts) || r.parts == parts && r.accepted[part])
}

// add remembers that a part of a request was accepted, and forgets the oldest request above requestsMax. A batch
// without a request ID is never a duplicate, so it is not remembered.
func (m *requests) add(id fsm.RequestID, part, parts uint32) {
	if id == (fsm.RequestID{}) {
		return
	}
	r := m.byID[id]
	if r == nil {
		if m.order = append(m.order, id); len(m.order) > requestsMax {
			delete(m.byID, m.order[0])
			m.order = m.order[1:]
		}
	}
	if r == nil || r.parts != parts { // start over if the request was divided differently before
		r = &request{parts: parts, accepted: map[uint32]bool{}}
		m.byID[id] = r
	}
	r.accepted[part] = true
}

// read reads the requests of a snapshot. The accepted parts of each are stored as a bitmap of 64-bit words.
func (m *requests) read(s *scanner) {
	s.each(func() {
		var id fsm.RequestID
		copy(id[:], s.take(uint64(len(id))))
		parts := s.uint32()
		if parts > partsMax {
			s.fail()
			return
		}
		var bits uint64
		for i := range parts {
			if i%64 == 0 {
				bits = s.uint()
			}
			if bits>>(i%64)&1 == 1 {
				m.add(id, i+1, parts)
			}
		}
	})
}

// The JSON commands of 0.1.0, without the fields that today's state has no use for. Keys match field names in any case.

type groupID struct{ Tenant, Group string }

func (id groupID) convert() fsm.GroupID { return fsm.GroupID{Tenant: id.Tenant, Name: id.Group} }

type elect struct {
	Group      groupID
	FromEpoch  uint64 `json:"from_epoch"`
	To, Reason string
	Time       int64
	FenceFrom  uint64 `json:"fence_from"`
}

// convert converts the command with which 0.1.0 changed a group's current source. Its "fence" is now called the
// cutoffs, which keep the new source from repeating samples of the old one.
func (e *elect) convert() *fsm.Switchover {
	return &fsm.Switchover{
		Group: e.Group.convert(), FromEpoch: e.FromEpoch, To: e.To, Reason: convertReason(e.Reason), Time: e.Time,
		CutoffsFrom: e.FenceFrom,
	}
}

type fenceEnd struct {
	Group groupID
	Epoch uint64
	Time  int64
}

// convert converts the command with which 0.1.0 ended the deduplication after a switchover, its "fence".
func (e *fenceEnd) convert() *fsm.SwitchoverEnd {
	return &fsm.SwitchoverEnd{Group: e.Group.convert(), Epoch: e.Epoch, Time: e.Time}
}

type sourceOp struct {
	Op, Source string
	Group      groupID
	Weight     uint64
	Time       int64
}

// convert converts an operator's command about a source, such as pin or forget.
func (o *sourceOp) convert() *fsm.SourceOp {
	return &fsm.SourceOp{Op: o.Op, Group: o.Group.convert(), Source: o.Source, Weight: o.Weight, Time: o.Time}
}

type destinationOp struct {
	Op, Name, URL string
	Time          int64
}

// convert converts a command about a destination, such as its registration or a pause.
func (o *destinationOp) convert() *fsm.DestinationOp {
	return &fsm.DestinationOp{Op: o.Op, Name: o.Name, URL: o.URL, Time: o.Time}
}

type cursor struct {
	Destination                        string
	From, To                           uint64
	Entries, Samples, Bytes, Delivered uint64
	DeadLetter                         uint64 `json:"dead_letter"`
	RelabelDropped                     uint64 `json:"relabel_dropped"`
	Dropped                            map[string]uint64
	Time                               int64
}

// convert converts the command that moves a destination's cursor from one log index to another, and counts what became
// of the samples in between.
func (c *cursor) convert() *fsm.CursorMove {
	return &fsm.CursorMove{
		Destination: c.Destination, From: c.From, To: c.To, Entries: c.Entries, Samples: c.Samples, Bytes: c.Bytes,
		Delivered: c.Delivered, DeadLetter: c.DeadLetter, Dropped: withRelabel(c.Dropped, c.RelabelDropped), Time: c.Time,
	}
}

// withRelabel adds the samples that relabeling has dropped to the dropped samples by reason. 0.1.0 counted them in a
// field of their own.
func withRelabel(dropped map[string]uint64, n uint64) map[string]uint64 {
	if n == 0 {
		return dropped
	}
	if dropped == nil {
		dropped = map[string]uint64{}
	}
	dropped[droppedRelabel] += n
	return dropped
}

type letterOp struct {
	Op, ID, Answer string
	Status         int
	Time           int64
}

// convert converts a command about a dead letter. 0.1.0 called a retry "replay".
func (o *letterOp) convert() *fsm.DeadLetterOp {
	op := o.Op
	if op == "replay" {
		op = fsm.OpRetry
	}
	return &fsm.DeadLetterOp{Op: op, ID: o.ID, Status: o.Status, Answer: o.Answer, Time: o.Time}
}

type clusterOp struct {
	FeatureLevel uint64 `json:"feature_level"`
	Time         int64
}

// convert converts the command that sets the cluster's feature level.
func (o *clusterOp) convert() *fsm.ClusterOp {
	return &fsm.ClusterOp{FeatureLevel: o.FeatureLevel, Time: o.Time}
}

type books struct {
	Origin string
	Seq    uint64
	Groups []groupBooks
	Time   int64
}

type groupBooks struct {
	Group              groupID
	Received, Rejected map[string]uint64
	Covered, Duplicate uint64
	Standby            map[string]standbyBooks
	Changes            []struct {
		Epoch, Fenced uint64
		KeptUsed      uint64 `json:"kept_used"`
		LargestGap    int64  `json:"largest_gap_ms"`
	}
}

type standbyBooks struct {
	Requests, Discarded, Used uint64
	Kept                      int64
	KeptBytes                 int64 `json:"kept_bytes"`
}

// convert converts the command with which a leader of 0.1.0 added its own counts, its "books", to the replicated
// counters. 0.1.0 said "covered" and "fenced" for deduplicated, "kept" for buffered, and "used" for backfilled.
func (b *books) convert() *fsm.Counters {
	counters := &fsm.Counters{Origin: b.Origin, Seq: b.Seq, Time: b.Time}
	for _, old := range b.Groups {
		g := fsm.GroupCounters{
			Group: old.Group.convert(), Received: old.Received, Deduplicated: old.Covered, Duplicate: old.Duplicate,
			Rejected: old.Rejected, Standby: map[string]fsm.StandbyCounters{},
		}
		for source, s := range old.Standby {
			g.Standby[source] = fsm.StandbyCounters{
				Requests: s.Requests, Buffered: s.Kept, BufferedBytes: s.KeptBytes, Discarded: s.Discarded, Backfilled: s.Used,
			}
		}
		for _, c := range old.Changes {
			g.Switchovers = append(g.Switchovers, fsm.SwitchoverCounters{
				Epoch: c.Epoch, Backfilled: c.KeptUsed, Deduplicated: c.Fenced, LargestGap: c.LargestGap,
			})
		}
		counters.Groups = append(counters.Groups, g)
	}
	return counters
}
