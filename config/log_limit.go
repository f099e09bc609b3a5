package config

import (
	"cmp"
	"strings"
)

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
