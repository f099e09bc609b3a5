package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
)

// MergeV1 joins stored 1.0 bodies without decoding them, in dst's memory. Protobuf messages in a row are one message. Snappy blocks in a
// row are one block if one sum replaces their decoded lengths, because their copies only point backwards.
func MergeV1(dst []byte, bodies ...[]byte) ([]byte, error) {
	var total uint64
	size := binary.MaxVarintLen32
	for i, b := range bodies {
		size += len(b)
		n, next := binary.Uvarint(b)
		if next <= 0 {
			return nil, fmt.Errorf("wire: body %d of a merge has no decoded length", i)
		}
		total += n
	}
	if total > math.MaxUint32 {
		return nil, fmt.Errorf("%w: %d merged bodies decode to %d bytes", ErrTooLarge, len(bodies), total)
	}
	dst = binary.AppendUvarint(slices.Grow(dst[:0], size), total)
	for _, b := range bodies {
		_, next := binary.Uvarint(b)
		dst = append(dst, b[next:]...)
	}
	return dst, nil
}

// MergeV2 joins stored 2.0 bodies, in dst's memory. It decodes them, because each body has symbols of its own. All series were accepted
// before, so a series that Scan rejects now is an error.
func MergeV2(dst []byte, bodies ...[]byte) ([]byte, error) {
	if len(bodies) == 1 {
		return append(dst[:0], bodies[0]...), nil
	}
	m := mergers.Get().(*merger)
	defer m.release()
	w := &m.request.writer
	w.reset()
	for i, b := range bodies {
		if err := m.addBody(i, b); err != nil {
			return nil, fmt.Errorf("wire: body %d of a merge: %w", i, err)
		}
	}
	w.whole = w.finishBody(w.whole, V2)
	w.clearIndex()
	if err := checkBlockSize(len(w.whole)); err != nil {
		return nil, err
	}
	return Compress(dst, w.whole), nil
}

// merger holds the memory for merging or converting 2.0 bodies. The memory for the result is not in it.
type merger struct {
	request Request
	raws    [][]byte // the decoded bodies, whose symbols are used until the result is complete
}

var mergers = sync.Pool{New: func() any { return &merger{request: Request{MaxStored: Unbounded}} }}

// mergerMemoryMax is the largest size of a merger that is kept for the next call.
const mergerMemoryMax = 16 << 20

func (m *merger) release() {
	size := m.request.Memory()
	for _, raw := range m.raws {
		size += memoryOf(raw)
	}
	if size <= mergerMemoryMax {
		m.request.Reset()
		mergers.Put(m)
	}
}

// addBody adds all series and other fields of the i-th body to the result.
func (m *merger) addBody(i int, body []byte) error {
	if i == len(m.raws) {
		m.raws = append(m.raws, nil)
	}
	raw, err := Decompress(m.raws[i], body, math.MaxInt32)
	if err != nil {
		return err
	}
	m.raws[i] = raw
	r := &m.request
	if err := r.Scan(raw, V2, Labels{}); err != nil {
		return err
	}
	for i := range r.Series {
		if s := &r.Series[i]; s.Reason != "" {
			return errors.New(s.Detail)
		}
	}
	w := &r.writer
	w.beginRequest(r)
	w.series = r.AppendOthers(w.series)
	for i := range r.Series {
		if r.isWritten(i) {
			w.writeSeries(r, r.wholeSeries(i), &Counts{})
		}
	}
	return nil
}
