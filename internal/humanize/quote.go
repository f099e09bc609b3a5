package humanize

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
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

// Printable returns s, quoted if it contains unprintable characters, which could control the terminal.
func Printable(s string) string {
	if utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return s
	}
	return strconv.Quote(s)
}

// Messages for operators contain commands between backquotes. Names in them come from clients, and may contain any
// characters. The functions in this file format both so that a command can be pasted into a shell, and a name is never
// mistaken for a command.

// plainInShell are the characters that need no quotes.
const plainInShell = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:"

func isPrintable(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
}

// ShellWord formats a name as a single shell word, and quotes it if necessary. A name with unprintable characters,
// which could not be copied, becomes a printf substitution.
func ShellWord(name string) string {
	switch {
	case name != "" && strings.Trim(name, plainInShell) == "":
		return name
	case isPrintable(name):
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	var format strings.Builder
	for _, b := range []byte(name) {
		if b != '-' && strings.IndexByte(plainInShell, b) >= 0 {
			format.WriteByte(b)
		} else {
			fmt.Fprintf(&format, `\%03o`, b)
		}
	}
	return `"$(printf '` + format.String() + `')"`
}

// Arguments formats names as the last arguments of a command. If any of them looks like a flag, it puts `--` first.
func Arguments(names ...string) string {
	var words []string
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "-") }) {
		words = append(words, "--")
	}
	for _, name := range names {
		words = append(words, ShellWord(name))
	}
	return strings.Join(words, " ")
}

// Name formats a name for a message that may also contain commands. It quotes the name if it is unprintable, or could
// be mistaken for a command.
func Name(name string) string {
	if strings.ContainsAny(name, "`\"") || !isPrintable(name) {
		return strconv.Quote(name)
	}
	return name
}

// Names joins names for a message: n1, n2 and n3. It quotes each name that is unprintable or could be mistaken for a
// command.
func Names(names []string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = Name(name)
	}
	return List(quoted)
}

// Spans matches the parts of a sentence that belong together: a quoted name, or a command with its backquotes. Within a
// command, a backquote between single quotes belongs to a name.
var Spans = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|` + "`(?:highlander|timedatectl)(?:'[^']*'|\\\\'|[^`'])*`")
