package compact

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"
)

// ownBlockBytes is the size from which a column ends a zstd block. Each block has its own entropy tables.
const ownBlockBytes = 128

// encoder writes the columns of one body.
type encoder struct {
	columns [columnCount][]byte
	zstd    *zstd.Encoder

	labels     map[string]int // the number of each label of this body
	key        [][]byte       // the labels of the previous definition
	nextID     int
	times      []int64 // of the previous record
	firstTime  int64   // of the last record that has samples
	firstValue uint64
}

var encoders = sync.Pool{New: func() any {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20),
		zstd.WithAllLitEntropyCompression(true), zstd.WithEncoderCRC(false))
	if err != nil {
		panic(err) // the options are constant
	}
	return &encoder{zstd: z, labels: map[string]int{}}
}}

func (e *encoder) release() {
	for c := range e.columns {
		e.columns[c] = e.columns[c][:0]
	}
	clear(e.labels)
	*e = encoder{columns: e.columns, zstd: e.zstd, labels: e.labels}
	encoders.Put(e)
}

func (e *encoder) unsigned(c column, n int) {
	e.columns[c] = binary.AppendUvarint(e.columns[c], uint64(n))
}
func (e *encoder) signed(c column, n int64) { e.columns[c] = binary.AppendVarint(e.columns[c], n) }
func (e *encoder) bytes(c column, b []byte) { e.columns[c] = append(e.columns[c], b...) }

func (e *encoder) writeRecord(r *record, id int, definesKey bool) {
	flags := e.writeID(id)
	if definesKey {
		flags |= flagDefines
		e.writeKey(r)
	}
	if !slices.Equal(r.times, e.times) {
		flags |= flagTimes
		e.writeTimes(r.times)
	}
	previous := e.firstValue
	for _, value := range r.values {
		e.writeValue(previous, value)
		previous = value
	}
	if len(r.values) > 0 {
		e.firstValue = r.values[0]
	}
	if len(r.tail) > 0 {
		flags |= flagTail
		e.unsigned(colTails, len(r.tail))
		e.bytes(colTails, r.tail)
	}
	if r.isOther {
		flags |= flagOther
	}
	e.unsigned(colFlags, flags)
}

func (e *encoder) writeID(id int) (flags int) {
	if id == noID {
		return flagNoID
	}
	if id != e.nextID {
		flags = flagJump
		e.signed(colIDs, int64(id-e.nextID))
	}
	e.nextID = id + 1
	return flags
}

func (e *encoder) writeKey(r *record) {
	previous := e.key
	e.key = e.key[:0] // each position is compared before it is overwritten
	for rest := r.key; len(rest) > 0; {
		size := len(rest)
		if !r.isOther {
			_, size = firstField(rest, tagLabel)
		}
		label := rest[:size]
		if at := len(e.key); at < len(previous) && bytes.Equal(label, previous[at]) {
			e.unsigned(colRefs, refSame)
		} else {
			e.writeLabel(label)
		}
		e.key = append(e.key, label)
		rest = rest[size:]
	}
	e.unsigned(colRefs, refEnd)
}

func (e *encoder) writeLabel(label []byte) {
	if number, isKnown := e.labels[string(label)]; isKnown {
		e.unsigned(colRefs, refFirst+number)
		return
	}
	e.labels[string(label)] = len(e.labels)
	e.unsigned(colRefs, refNew)
	e.unsigned(colLabelSizes, len(label))
	e.bytes(colLabels, label)
}

// writeTimes writes the first timestamp relative to the previous record's, and then the changes of the interval.
func (e *encoder) writeTimes(times []int64) {
	e.times = append(e.times[:0], times...)
	e.unsigned(colTimes, len(times))
	if len(times) == 0 {
		return
	}
	e.signed(colTimes, times[0]-e.firstTime)
	e.firstTime = times[0]
	var interval int64
	for i := 1; i < len(times); i++ {
		e.signed(colTimes, times[i]-times[i-1]-interval)
		interval = times[i] - times[i-1]
	}
}

// finish returns the body: the header, and one zstd frame with all columns.
func (e *encoder) finish(h header) ([]byte, error) {
	for c := range e.columns {
		h.columns[c] = len(e.columns[c])
	}
	body := bytes.NewBuffer(h.appendTo(nil))
	e.zstd.Reset(body)
	for _, content := range e.columns {
		_, err := e.zstd.Write(content)
		if len(content) >= ownBlockBytes {
			err = errors.Join(err, e.zstd.Flush())
		}
		if err != nil {
			return nil, err
		}
	}
	err := e.zstd.Close()
	return body.Bytes(), err
}

// The protobuf tags of remote write 1.0.
const (
	tagSeries    = 0x0a // in WriteRequest
	tagLabel     = 0x0a // in TimeSeries
	tagSample    = 0x12 // in TimeSeries
	tagValue     = 0x09 // in Sample
	tagTimestamp = 0x10 // in Sample
)

// sampleBytesMax is the size of the longest field that appendSample writes.
const sampleBytesMax = 2 + 9 + 1 + binary.MaxVarintLen64

// record is one top-level field of a message. The key of a series is its labels. Any other field, such as the
// metadata of a metric, is a key as a whole.
type record struct {
	key     []byte
	times   []int64
	values  []uint64
	tail    []byte // the rest of a series: exemplars, histograms, and whatever appendSample would not reproduce
	isOther bool
}

// read parses the first record of a message that is not empty, and returns the rest of the message.
func (r *record) read(message []byte) []byte {
	*r = record{times: r.times[:0], values: r.values[:0]}
	series, size := firstField(message, tagSeries)
	if size == 0 {
		if _, _, size = protowire.ConsumeField(message); size < 0 {
			size = len(message)
		}
		r.key = message[:size]
		r.isOther = true
		return message[size:]
	}
	rest := series
	for range labelsMax {
		_, n := firstField(rest, tagLabel)
		if n == 0 {
			break
		}
		rest = rest[n:]
	}
	r.key = series[:len(series)-len(rest)]
	r.tail = r.readSamples(rest)
	return message[size:]
}

// readSamples reads samples for as long as appendSample reproduces their bytes, and returns the remaining fields.
func (r *record) readSamples(fields []byte) []byte {
	var scratch [sampleBytesMax]byte
	for {
		sample, size := firstField(fields, tagSample)
		if len(sample) == 0 {
			return fields
		}
		var value uint64
		if len(sample) > 9 && sample[0] == tagValue {
			value = binary.LittleEndian.Uint64(sample[1:])
			sample = sample[9:]
		}
		time, _ := binary.Uvarint(sample[1:])
		if !bytes.Equal(appendSample(scratch[:0], int64(time), value), fields[:size]) {
			return fields
		}
		r.times = append(r.times, int64(time))
		r.values = append(r.values, value)
		fields = fields[size:]
	}
}

// firstField returns the content and the total size of the first field of b. The size is zero unless the field has
// this tag, and its length is encoded in the shortest form.
func firstField(b []byte, tag byte) (content []byte, size int) {
	if len(b) < 2 || b[0] != tag {
		return nil, 0
	}
	if size = 2 + int(b[1]); b[1] < 0x80 && size <= len(b) {
		return b[2:size], size
	}
	content, size = protowire.ConsumeBytes(b[1:])
	if size != protowire.SizeBytes(len(content)) {
		return nil, 0
	}
	return content, 1 + size
}

// appendSample appends a sample field as Prometheus writes it, which omits a value of zero.
func appendSample(dst []byte, time int64, value uint64) []byte {
	dst = append(dst, tagSample, 0)
	start := len(dst)
	if value != 0 {
		dst = binary.LittleEndian.AppendUint64(append(dst, tagValue), value)
	}
	dst = binary.AppendUvarint(append(dst, tagTimestamp), uint64(time))
	dst[start-1] = byte(len(dst) - start)
	return dst
}

// A session finds unused keys in rounds. A round lasts for roundLength records per key instead of a fixed time, so a
// slow backlog does not make series look unused. Records that add a key do not count: during the first scrape of a
// million series, no key is used twice.
const (
	roundLength  = 16
	roundKeysMin = 1000
	noID         = -1
)

// Session encodes the requests of one tenant for one receiver. It is safe for concurrent use.
type Session struct {
	id uint64

	mu         sync.Mutex
	generation uint64
	keys       map[uint64]sentKey // by hash; a collision fails the receiver's checksum, which causes a Restart
	round      round
}

type sentKey struct {
	id             int32
	usedInRound    uint16
	isAcknowledged bool
}

type round struct {
	number  uint16
	records int
	keys    int // at its start
	used    int // of those keys
}

// NewSession returns an empty session. The id must be random, because it is all that separates the sessions of
// clients that do not authenticate.
func NewSession(id uint64) *Session { return &Session{id: id, keys: map[uint64]sentKey{}} }

// Encoded is the body of one attempt to send a message. A retry must be encoded again.
type Encoded struct {
	Body []byte
	// IsOverLimit reports that some series have no id, because the session already has SeriesMax.
	IsOverLimit bool

	generation uint64
	defined    []uint64 // hashes of the keys
}

// Encode encodes a message, without the labels that the receiver has acknowledged.
func (s *Session) Encode(message []byte) (*Encoded, error) { return s.encode(message, false) }

// EncodeWithLabels encodes a message so that a receiver without a dictionary can decode it.
func (s *Session) EncodeWithLabels(message []byte) (*Encoded, error) { return s.encode(message, true) }

func (s *Session) encode(message []byte, definesAll bool) (encoded *Encoded, err error) {
	e := encoders.Get().(*encoder)
	defer e.release()
	encoded = s.writeRecords(e, message, definesAll)
	encoded.Body, err = e.finish(header{
		session: s.id, generation: encoded.generation, size: len(message), checksum: xxh3.Hash128(message).Bytes(),
	})
	return encoded, err
}

func (s *Session) writeRecords(e *encoder, message []byte, definesAll bool) *Encoded {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.round.records >= roundLength*max(s.round.keys, roundKeysMin) {
		s.endRound()
	}
	encoded := &Encoded{generation: s.generation}
	var r record
	for len(message) > 0 {
		message = r.read(message)
		hash := xxh3.HashSeed(r.key, s.id+s.generation) // so that a collision does not recur
		key := s.use(hash)
		if key.id == noID {
			encoded.IsOverLimit = true
		} else if !key.isAcknowledged {
			encoded.defined = append(encoded.defined, hash)
		}
		e.writeRecord(&r, int(key.id), definesAll || !key.isAcknowledged)
	}
	return encoded
}

// use returns the state of a key, gives it an id if it is new, and counts it for the round.
func (s *Session) use(hash uint64) sentKey {
	key, isKnown := s.keys[hash]
	if isKnown || len(s.keys) == SeriesMax {
		s.round.records++
	}
	switch {
	case isKnown && key.usedInRound == s.round.number:
		return key
	case isKnown:
		s.round.used++
	case len(s.keys) == SeriesMax:
		return sentKey{id: noID}
	default:
		key.id = int32(len(s.keys))
	}
	key.usedInRound = s.round.number
	s.keys[hash] = key
	return key
}

// endRound starts a new generation if a third of the keys were not used, for example because pods were replaced. That
// frees their memory at both ends.
func (s *Session) endRound() {
	if 3*s.round.used < 2*s.round.keys {
		s.startGeneration()
		return
	}
	s.round = round{number: s.round.number + 1, keys: len(s.keys)}
}

func (s *Session) startGeneration() {
	s.generation++
	s.keys = map[uint64]sentKey{}
	s.round = round{}
}

// Acknowledge records that the receiver keeps the definitions of a body.
func (s *Session) Acknowledge(e *Encoded) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.generation != s.generation {
		return
	}
	for _, hash := range e.defined {
		key := s.keys[hash]
		key.isAcknowledged = true
		s.keys[hash] = key
	}
}

// Restart forgets all keys after a body has failed with ErrUnknownSeries. The other bodies that were in flight fail
// too, but cause no further restart.
func (s *Session) Restart(failed *Encoded) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if failed.generation == s.generation {
		s.startGeneration()
	}
}
