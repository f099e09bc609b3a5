package expect

import (
	"flag"
	"testing"
)

// SeedRapid makes a property test of the library rapid draw the same cases in each run, unless -rapid.seed names others.
// A test must call it before t.Parallel.
func SeedRapid(t testing.TB) {
	if seed := flag.Lookup("rapid.seed").Value; seed.String() == "0" {
		NoError(t, seed.Set("1"))
	}
}
