// Package expect has the checks that the tests of all packages share, and their only way to wait for a condition. A check that fails ends
// the test.
package expect

import (
	"errors"
	"strings"
)

// T is the part of a test that the checks use. Tests, benchmarks and property tests have it.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// NoError requires that all errors are nil.
func NoError(t T, errs ...error) {
	if err := errors.Join(errs...); err != nil {
		t.Helper()
		t.Fatalf("%v", err)
	}
}

// Error requires an error that contains the text. Unless kind is nil, the error must also wrap kind.
func Error(t T, err, kind error, text string) {
	if err == nil || kind != nil && !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Helper()
		t.Fatalf("error %v, want one of kind %v with %q", err, kind, text)
	}
}

// Equal requires that two values are equal.
func Equal[V comparable](t T, what string, got, want V) {
	if got != want {
		t.Helper()
		t.Fatalf("%s: %+v, want %+v", what, got, want)
	}
}

// Value returns the result of a call that only prepares a test. It panics if the call has failed.
func Value[V any](value V, err error) V {
	if err != nil {
		panic(err)
	}
	return value
}
