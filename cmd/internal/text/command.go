package text

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Sentences for operators have commands between backquotes. Names in them come from clients, and may have any
// characters. The functions here write both so that a command can be pasted into a shell, and a name is never taken for
// a command.

// plainInShell are the characters that need no quotes.
const plainInShell = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:"

func isPrintable(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })
}

// ShellWord quotes a name that a shell would take for more than one word. Characters that cannot be shown, and so
// cannot be copied, are left to printf.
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

// Arguments writes names as the last words of a command. If one looks like a flag, `--` comes before them.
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

// Name writes a name for a sentence that may also have commands. It is quoted if it could be mistaken for one.
func Name(name string) string {
	if strings.ContainsAny(name, "`\"") || !isPrintable(name) {
		return strconv.Quote(name)
	}
	return name
}

// Names is List for a sentence that may also have commands.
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
