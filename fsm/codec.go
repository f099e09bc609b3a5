package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
	"unsafe"
)

// codec writes values into data, or reads values from data. To code a value means either of the two. Each type lists its fields once, in
// its method encodeOrDecode. Numbers are varints. Texts, lists and maps begin with their length, and maps are sorted by key. After
// the first error, every value that is read is zero.
//
// While a codec writes, it does not change the values: other goroutines read the state at the same time.
type codec struct {
	data    []byte
	at      int // position in data of the next value
	reading bool
	borrows bool   // texts that are read are parts of data, not copies, and valid only as long as data
	level   uint64 // feature level of a snapshot; 0 for an entry
	err     error
}

// newWriter returns a codec that appends to dst.
func newWriter(dst []byte) codec { return codec{data: dst[:cap(dst)], at: len(dst)} }

func (c *codec) stopWithError(err error) {
	if c.err != nil {
		return
	}
	if c.reading {
		err = fmt.Errorf("at byte %d: %w", c.at, err)
		c.at = len(c.data)
	}
	c.err = err
}

// require stops the codec with an error if a condition does not hold.
func (c *codec) require(holds bool, otherwise string) {
	if !holds {
		c.stopWithError(errors.New(otherwise))
	}
}

func (c *codec) takeBytes(n int) []byte {
	if n > len(c.data)-c.at {
		c.stopWithError(errors.New("truncated"))
		return nil
	}
	c.at += n
	return c.data[c.at-n : c.at : c.at]
}

// makeSpace makes sure that data has room for the given number of bytes.
func (c *codec) makeSpace(bytes int) {
	if len(c.data)-c.at < bytes {
		c.data = slices.Grow(c.data[:c.at], bytes)
		c.data = c.data[:cap(c.data)]
	}
}

func (c *codec) uint(v *uint64) {
	switch {
	case !c.reading:
		c.makeSpace(binary.MaxVarintLen64)
		c.at += binary.PutUvarint(c.data[c.at:], *v)
	case c.at < len(c.data) && c.data[c.at] < 0x80: // most numbers take one byte
		*v = uint64(c.data[c.at])
		c.at++
	default:
		n, size := binary.Uvarint(c.data[c.at:])
		c.require(size > 0, "malformed number")
		*v = n
		c.at += max(size, 0)
	}
}

func (c *codec) uints(values ...*uint64) {
	for _, v := range values {
		c.uint(v)
	}
}

// ints reads or writes signed numbers. Numbers near zero take one byte.
func (c *codec) ints(values ...*int64) {
	for _, v := range values {
		zigzag := uint64(*v<<1) ^ uint64(*v>>63)
		c.uint(&zigzag)
		if c.reading {
			*v = int64(zigzag>>1) ^ -int64(zigzag&1)
		}
	}
}

// codeSmallNumbers reads or writes unsigned numbers of at most 32 bits.
func codeSmallNumbers[T ~uint8 | ~uint32](c *codec, values ...*T) {
	for _, v := range values {
		wide := uint64(*v)
		c.uint(&wide)
		if c.reading {
			*v = T(wide)
			c.require(uint64(*v) == wide, "number out of range")
		}
	}
}

func (c *codec) bool(v *bool) {
	var n uint64
	if *v {
		n = 1
	}
	c.uint(&n)
	if c.reading {
		*v = n == 1
		c.require(n <= 1, "number out of range")
	}
}

// fixedBytes reads or writes exactly len(b) bytes.
func (c *codec) fixedBytes(b []byte) {
	if c.reading {
		copy(b, c.takeBytes(len(b)))
		return
	}
	c.makeSpace(len(b))
	c.at += copy(c.data[c.at:], b)
}

// remainingBytes reads or writes the last field: all bytes up to the end of data. Bytes that are read are a part of data, not a copy.
func (c *codec) remainingBytes(b *[]byte) {
	if c.reading {
		*b = c.takeBytes(len(c.data) - c.at)
		return
	}
	c.fixedBytes(*b)
}

func (c *codec) names(values ...*string) {
	for _, v := range values {
		c.text("name", v, NameBytesMax)
	}
}

func (c *codec) text(what string, v *string, bytesMax int) {
	n := c.length(len(*v))
	if c.reading {
		b := c.takeBytes(n)
		*v = unsafe.String(unsafe.SliceData(b), n)
	}
	if err := checkText(what, *v, bytesMax); err != nil {
		c.stopWithError(err)
	}
	if !c.reading {
		c.makeSpace(n)
		c.at += copy(c.data[c.at:], *v)
	} else if !c.borrows {
		*v = strings.Clone(*v)
	}
}

func checkText(what, s string, bytesMax int) error {
	if len(s) > bytesMax {
		return fmt.Errorf("%s has %d bytes, at most %d are allowed", what, len(s), bytesMax)
	}
	if !utf8.ValidString(s) {
		return fmt.Errorf("%s %q is not valid UTF-8", what, s)
	}
	return nil
}

// operation reads or writes the operation of a command. An operation that the command does not have is an error.
func (c *codec) operation(op *string, known ...string) {
	c.names(op)
	c.require(slices.Contains(known, *op), "unknown operation")
}

// length reads or writes the number of items in a list. Each item takes at least one byte, so a number larger than the rest of data is an
// error.
func (c *codec) length(items int) int {
	n := uint64(items)
	c.uint(&n)
	if c.reading && n > uint64(len(c.data)-c.at) {
		c.stopWithError(errors.New("truncated"))
		return 0
	}
	return int(n)
}

func codeList[T any](c *codec, list *[]T, codeItem func(*T, *codec)) {
	n := c.length(len(*list))
	for i := 0; i < n && c.err == nil; i++ {
		if c.reading {
			var item T
			*list = append(*list, item)
		}
		codeItem(&(*list)[i], c)
	}
}

// codePointers reads or writes a list of pointers to values. It passes each value that it has read to add.
func codePointers[T any](c *codec, list []*T, codeItem func(*T, *codec), add func(*T)) {
	codeList(c, &list, func(item **T, c *codec) {
		if !c.reading {
			codeItem(*item, c)
			return
		}
		*item = new(T)
		if codeItem(*item, c); c.err == nil {
			add(*item)
		}
	})
}

// codeOptional reads or writes a value that may be absent (nil).
func codeOptional[T any](c *codec, v **T, codeValue func(*T, *codec)) {
	present := *v != nil
	c.bool(&present)
	if c.reading && present {
		*v = new(T)
	}
	if present {
		codeValue(*v, c)
	}
}

func codeMap[K comparable, V any](c *codec, m *map[K]V, compare func(a, b K) int, codeKey func(*K, *codec), codeValue func(*V, *codec)) {
	var keys []K
	if len(*m) > 0 {
		keys = slices.SortedFunc(maps.Keys(*m), compare)
	}
	codeList(c, &keys, func(key *K, c *codec) {
		codeKey(key, c)
		value, known := (*m)[*key]
		codeValue(&value, c)
		if !c.reading {
			return
		}
		c.require(!known, "a key comes twice")
		if *m == nil {
			*m = make(map[K]V)
		}
		(*m)[*key] = value
	})
}

// codeMapByName reads or writes a map whose keys are names.
func codeMapByName[V any](c *codec, m *map[string]V, codeValue func(*V, *codec)) {
	codeMap(c, m, strings.Compare, func(name *string, c *codec) { c.names(name) }, codeValue)
}

func (c *codec) countsByName(m *map[string]uint64) { codeMapByName(c, m, codeCount) }

func codeCount(n *uint64, c *codec) { c.uint(n) }

// countsByReason reads or writes a map from reasons to counts. An empty reason is an error.
func (c *codec) countsByReason(m *map[string]uint64) {
	c.countsByName(m)
	_, unnamed := (*m)[""]
	c.require(!unnamed, "no reason")
}
