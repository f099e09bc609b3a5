package expect

import "os"

// Skipper is the part of a test that Missing uses.
type Skipper interface {
	T
	Skipf(format string, args ...any)
}

// Missing ends a test that lacks a program, a privilege or the repository's history. It skips the test, but with
// CI=true it fails it: a test that skips in CI protects nothing.
func Missing(t Skipper, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf("NOT TESTED, which CI=true forbids: "+format, args...)
		return
	}
	t.Skipf("NOT TESTED: "+format, args...)
}
