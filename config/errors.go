package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/xrash/smetrics"
)

// Error is one error in the configuration. Every error about a key has this type.
type Error struct {
	Origin string // where the value came from: file:line, flag or environment variable; empty where unknown
	Key    string // for example remote_write[0].url; empty if the error is about the whole file
	Text   string // the expected and the given value

	line int // line of the value, by which errors are sorted
}

func (e *Error) Error() string {
	parts := slices.DeleteFunc([]string{e.Origin, e.Key, e.Text}, func(part string) bool { return part == "" })
	return strings.Join(parts, ": ")
}

// Warning is about a value that has no effect, or is probably a mistake.
type Warning struct {
	Origin string
	Text   string
}

func (w Warning) String() string { return strings.TrimPrefix(w.Origin+": "+w.Text, ": ") }

// origin is where the value of a key came from.
type origin struct {
	text string
	line int // line in the file; 0 if the value came from elsewhere
}

// origins maps keys, and sections, to where they came from.
type origins map[string]origin

// find returns where the value of a key came from. If that is not known, it returns where the section of the key came from.
func (o origins) find(key string) origin {
	for key != "" {
		if at, ok := o[key]; ok {
			return at
		}
		key = key[:max(strings.LastIndexAny(key, ".["), 0)]
	}
	return origin{}
}

// setOriginOfKey remembers the flag or environment variable that has replaced the value of a key.
func (c *Config) setOriginOfKey(key, from string) {
	next := make(origins, len(c.origins)+1)
	maps.Copy(next, c.origins)
	next[key] = origin{text: from}
	c.origins = next
}

// newError makes an error about a key, with the origin of its value.
func (o origins) newError(key, format string, args ...any) *Error {
	at := o.find(key)
	return &Error{Origin: at.text, Key: key, Text: fmt.Sprintf(format, args...), line: at.line}
}

// joinErrors makes one error of several, in the order of the file.
func joinErrors(errs []*Error) error {
	slices.SortStableFunc(errs, func(a, b *Error) int { return cmp.Compare(a.line, b.line) })
	var list []error
	isListed := map[Error]bool{} // merge keys can repeat an error thousands of times
	for _, err := range errs {
		if !isListed[*err] {
			isListed[*err] = true
			list = append(list, err)
		}
	}
	return errors.Join(list...)
}

// These match the keys whose value is a path, and those whose value is a secret.
var (
	pathKey   = regexp.MustCompile(`(?i)(file|path)$`)
	secretKey = regexp.MustCompile(`(secret|password|key)$`)
)

// suggestName returns the valid name that is most similar to a wrong one, as a part of an error text. If none is similar, it lists all
// valid names.
func suggestName(wrong string, valid []string) string {
	name, ok := Nearest(wrong, valid)
	if ok && pathKey.MatchString(wrong) && secretKey.MatchString(name) { // the path would become the secret
		return fmt.Sprintf("; %q cannot be read from a file", name)
	}
	if ok {
		return fmt.Sprintf("; did you mean %q?", name)
	}
	valid = slices.Sorted(slices.Values(valid))
	return "; expected one of: " + strings.Join(valid, ", ")
}

// Nearest finds the valid name that is most similar to a wrong one, if there is one.
func Nearest(wrong string, valid []string) (string, bool) {
	fold := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "-", "_")) }
	best, bestDistance := "", 1<<30
	for _, name := range slices.Sorted(slices.Values(valid)) {
		// The distance is the number of letters to insert, to delete and to replace.
		d := smetrics.WagnerFischer(fold(wrong), fold(name), 1, 1, 1)
		if d < bestDistance {
			best, bestDistance = name, d
		}
	}
	return best, best != "" && bestDistance <= (len(wrong)+2)/3
}
