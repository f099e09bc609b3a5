package legacy

import (
	"encoding/binary"
	"errors"
)

// scanner reads the binary formats of 0.1.0. After the first error, every value is zero.
type scanner struct {
	data []byte
	err  error
}

// fail marks the input as malformed, and discards the rest of it, so that all later reads return zero values.
func (s *scanner) fail() {
	s.data, s.err = nil, errors.New("it is truncated or malformed")
}

// take consumes and returns the next n bytes, without copying them.
func (s *scanner) take(n uint64) []byte {
	if n > uint64(len(s.data)) {
		s.fail()
		return nil
	}
	taken := s.data[:n]
	s.data = s.data[n:]
	return taken
}

// uint reads an unsigned varint.
func (s *scanner) uint() uint64 {
	v, n := binary.Uvarint(s.data)
	if n <= 0 {
		s.fail()
		return 0
	}
	s.data = s.data[n:]
	return v
}

// int reads a signed varint, as binary.AppendVarint writes it.
func (s *scanner) int() int64 {
	zigzag := s.uint()
	return int64(zigzag>>1) ^ -int64(zigzag&1)
}

func (s *scanner) uint32() uint32 { return uint32(s.uint()) }

// flag reads a boolean, which is stored as the varint 0 or 1.
func (s *scanner) flag() bool { return s.uint() == 1 }

// text reads a string that is preceded by its length.
func (s *scanner) text() string { return string(s.take(s.uint())) }

// each reads the length of a list, and calls item for each element until there is an error. Every element consumes at
// least one byte, so a damaged length cannot cause an endless loop.
func (s *scanner) each(item func()) {
	for n := s.uint(); n > 0 && s.err == nil; n-- {
		item()
	}
}

// counts reads a list of names, each followed by its count.
func (s *scanner) counts() map[string]uint64 {
	counts := map[string]uint64{}
	s.each(func() {
		name := s.text()
		counts[name] = s.uint()
	})
	return counts
}
