package columns

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"
)

// encoder divides a message into columns. The next message uses the same memory.
type encoder struct {
	columns [columnCount][]byte
	labels  []span            // the distinct labels so far
	numbers map[uint64]uint32 // positions in labels, by hash
	before  []span            // the labels of the series before
	time    int64             // of the sample before
	zstd    *zstd.Encoder
}

var encoders = sync.Pool{New: func() any {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedDefault), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(1<<20), zstd.WithAllLitEntropyCompression(true), zstd.WithLowerEncoderMem(true))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return &encoder{numbers: map[uint64]uint32{}, zstd: z}
}}

// Encode returns the body for a message, in dst's memory if that is large enough. It fails if the message is too large
// for the format.
func Encode(dst, message []byte) ([]byte, error) {
	if len(message) > sizeMax {
		return nil, fmt.Errorf("a message of %d bytes is too large for columns, which hold %d", len(message), sizeMax)
	}
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.reset()
	for pos := 0; pos < len(message); {
		pos = e.addRecord(message, pos)
	}
	return e.compress(dst, len(message))
}

func (e *encoder) reset() {
	for i := range e.columns {
		e.columns[i] = e.columns[i][:0]
	}
	e.labels = e.labels[:0]
	e.before = e.before[:0]
	e.time = 0
	clear(e.numbers)
}

// addRecord adds the protobuf field at pos, and returns the position after it. A series is split into columns, and any
// other field is stored verbatim.
func (e *encoder) addRecord(message []byte, pos int) int {
	if head, size := measureField(message[pos:], tagSeries); size > 0 {
		end := pos + size
		labelsEnd := e.addLabels(message[:end], pos+head)
		e.addTail(message[labelsEnd:end])
		return end
	}
	_, _, size := protowire.ConsumeField(message[pos:])
	if size < 0 { // the rest is not protobuf, at least to this parser
		size = len(message) - pos
	}
	e.addVerbatim(kindVerbatim, message[pos:pos+size])
	return pos + size
}

// addLabels adds a reference for each label that starts at pos, and returns the position after the labels. Most labels
// equal the label that the previous series (e.before) has at the same position, and need no lookup. message must end
// where the series ends.
func (e *encoder) addLabels(message []byte, pos int) int {
	column := e.columns[refs]
	for i := 0; ; i++ {
		if i < len(e.before) {
			if same := message[e.before[i].start:e.before[i].end]; bytes.HasPrefix(message[pos:], same) {
				column = append(column, refSame)
				pos += len(same)
				continue
			}
		}
		_, size := measureField(message[pos:], tagLabel)
		if size < labelSizeMin {
			e.before = e.before[:i]
			e.columns[refs] = append(column, refEnd)
			return pos
		}
		label := span{uint32(pos), uint32(pos + size)}
		column = binary.AppendUvarint(column, e.findOrAddLabel(message, label))
		e.before = setAt(e.before, i, label)
		pos += size
	}
}

// setAt replaces element i of a list, or appends it if the list ends just before.
func setAt[T span | uint32](list []T, i int, label T) []T {
	if i == len(list) {
		return append(list, label)
	}
	list[i] = label
	return list
}

// findOrAddLabel returns the value for the column refs that stands for a label: its number if it was seen before, or
// else refNew, after adding it to the column texts. A hash collision merely stores a label twice.
func (e *encoder) findOrAddLabel(message []byte, label span) uint64 {
	text := message[label.start:label.end]
	hash := xxh3.Hash(text)
	if n, ok := e.numbers[hash]; ok && bytes.Equal(text, message[e.labels[n].start:e.labels[n].end]) {
		return refFirst + uint64(n)
	}
	e.numbers[hash] = uint32(len(e.labels))
	e.labels = append(e.labels, label)
	e.columns[texts] = append(e.columns[texts], text...)
	return refNew
}

// addTail adds the part of a series that follows its labels. A single float sample is split into the columns for times
// and values. Anything else is stored verbatim.
func (e *encoder) addTail(tail []byte) {
	s, ok := parseSample(tail)
	if !ok {
		e.addVerbatim(kindOtherTail, tail)
		return
	}
	e.columns[times] = binary.AppendVarint(e.columns[times], s.time-e.time)
	e.time = s.time
	integer, isInteger := asInteger(s.valueBits)
	switch {
	case !s.hasValue:
		e.columns[kinds] = append(e.columns[kinds], kindZero)
	case isInteger:
		e.columns[kinds] = append(e.columns[kinds], kindInteger)
		e.columns[integers] = binary.AppendVarint(e.columns[integers], integer)
	default:
		e.columns[kinds] = append(e.columns[kinds], kindFloat)
		e.columns[floats] = binary.LittleEndian.AppendUint64(e.columns[floats], s.valueBits)
	}
}

// parseSample reads tail, the part of a series after its labels, as one sample. It parses loosely and then encodes the
// result again: ok is true only if the decoder will write exactly these bytes.
func parseSample(tail []byte) (s sample, ok bool) {
	if len(tail) < 4 {
		return s, false
	}
	content := tail[2:]
	if len(content) > 9 && content[0] == tagValue {
		s.hasValue = true
		s.valueBits = binary.LittleEndian.Uint64(content[1:])
		content = content[9:]
	}
	time, _ := binary.Uvarint(content[1:])
	s.time = int64(time)
	var room [sampleSizeMax]byte
	return s, bytes.Equal(s.appendTo(room[:0]), tail)
}

// asInteger returns a value as an integer, if the integer converts back to the same bits. That excludes NaN and −0.
func asInteger(valueBits uint64) (integer int64, ok bool) {
	value := math.Float64frombits(valueBits)
	integer = int64(value)
	return integer, math.Abs(value) < 1<<53 && math.Float64bits(float64(integer)) == valueBits
}

// addVerbatim adds a record of this kind, and stores b unchanged, with its length, in the column verbatim.
func (e *encoder) addVerbatim(kind byte, b []byte) {
	e.columns[kinds] = append(e.columns[kinds], kind)
	e.columns[verbatim] = protowire.AppendBytes(e.columns[verbatim], b)
}

// compress writes the body into dst's memory: the header, and one zstd frame with all columns. It flushes after each
// column, so that each gets its own entropy tables.
func (e *encoder) compress(dst []byte, messageSize int) (body []byte, err error) {
	dst = binary.AppendUvarint(append(dst[:0], magic...), uint64(messageSize))
	all := 0
	for _, column := range e.columns {
		dst = binary.AppendUvarint(dst, uint64(len(column)))
		all += len(column)
	}
	if all > sizeMax {
		return nil, fmt.Errorf("the columns of a message take %d bytes, the format holds %d", all, sizeMax)
	}
	out := bytes.NewBuffer(dst)
	e.zstd.Reset(out)
	for _, column := range e.columns {
		if len(column) > 0 {
			_, failed := e.zstd.Write(column)
			err = errors.Join(err, failed, e.zstd.Flush())
		}
	}
	err = errors.Join(err, e.zstd.Close())
	return out.Bytes(), err
}
