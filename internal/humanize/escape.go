package humanize

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
)

// EscapeUnprintable writes the characters that could control a terminal, or turn its text round, as \uXXXX (CLI-4).
// Line breaks stay. In JSON the result means the same.
func EscapeUnprintable(s string) string {
	var escaped strings.Builder
	for _, r := range s {
		if r == '\n' || unicode.IsPrint(r) {
			escaped.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	return escaped.String()
}
