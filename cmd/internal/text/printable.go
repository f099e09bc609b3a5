package text

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable quotes a text with characters that cannot be printed, because they could control the terminal.
func Printable(s string) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return s
	}
	return strconv.Quote(s)
}
