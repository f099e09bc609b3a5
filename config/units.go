package config

import (
	"cmp"
	"errors"
	"strconv"
	"strings"

	"github.com/alecthomas/units"
)

// Bytes is a size. It is written with a binary (KiB, MiB, …) or decimal (KB, MB, …) unit, or as a plain number of bytes.
// The case of a unit does not matter, and its B may be left out.
type Bytes int64

// Units of Bytes.
const (
	KiB Bytes = 1 << (10 * (iota + 1))
	MiB
	GiB
)

// UnmarshalText reads a size from the file, a flag or a variable.
func (b *Bytes) UnmarshalText(value []byte) error {
	text := respellSize(strings.Join(strings.Fields(string(value)), ""))
	if strings.Trim(text, "0123456789") == "" {
		text += "B"
	}
	if strings.ContainsAny(text, "+-") {
		return errors.New("a size must not have a sign")
	}
	n, err := units.ParseStrictBytes(text)
	*b = Bytes(n)
	return err
}

// String writes the size without a fraction, as Prometheus does: 20GiB, 500MB, 1MiB512KiB. The hash of a configuration
// is made of this text, so it must stay as every release writes it.
func (b Bytes) String() string {
	if b == 0 {
		return "0"
	}
	binary, decimal := units.Base2Bytes(b).String(), units.MetricBytes(b).String()
	if b%1000 == 0 && len(decimal) < len(binary) {
		return decimal
	}
	return binary
}

// MarshalYAML writes a size as UnmarshalText reads it.
func (b Bytes) MarshalYAML() (any, error) {
	if b == 0 {
		return 0, nil
	}
	return b.String(), nil
}

// Share is a part of a whole in percent, written as 50%.
type Share float64

// UnmarshalText reads a percentage from the file, a flag or a variable.
func (s *Share) UnmarshalText(value []byte) error {
	number, isPercent := strings.CutSuffix(string(value), "%")
	share, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err == nil && !(isPercent && share >= 1 && share <= 100) { // this also excludes NaN
		err = errors.New("out of bounds")
	}
	*s = Share(share)
	return err
}

func (s Share) String() string { return strconv.FormatFloat(float64(s), 'f', -1, 64) + "%" }

// MarshalYAML writes a percentage as UnmarshalText reads it.
func (s Share) MarshalYAML() (any, error) { return s.String(), nil }

// maxBytesKey is the one size that may also be written as a percentage of the disk.
const maxBytesKey = "storage.max_bytes"

// defaultShareOfDisk is the percentage of the disk that the log may use if storage.max_bytes is 0.
const defaultShareOfDisk Share = 80

// ShareOfDisk returns the percentage of the disk that the log may take while MaxBytes is 0: the value of
// storage.max_bytes if that is written like 50%, or else the default.
func (s Storage) ShareOfDisk() Share { return cmp.Or(s.maxOfDisk, defaultShareOfDisk) }

// isShareOfDisk reports whether a key and its value give the limit of the log as a percentage.
func isShareOfDisk(key, value string) bool {
	return key == maxBytesKey && strings.HasSuffix(strings.TrimSpace(value), "%")
}
