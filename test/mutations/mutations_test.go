package mutations

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var mutate = flag.Bool("mutate", false, "run the tests of each mutation, which takes minutes")

// mutation is one small fault. Its old text occurs exactly once in its file.
type mutation struct {
	name     string
	file     string // from the root of the repository
	old, new string
	caughtBy tests
}

// tests are those of a directory that match a pattern of `go test -run`.
type tests struct {
	dir, pattern string
	search       search
}

// search makes the simulator look for one kind of failure in a few worlds.
type search struct {
	kind string
	seed uint64
}

func in(dir, names string) tests { return tests{dir: dir, pattern: "^Test(" + names + ")$"} }

const simulator = "test/prompeer/sim"

// scenario names one of the simulator.
func scenario(name string) tests {
	return tests{dir: simulator, pattern: "^TestScenarios$/^" + regexp.QuoteMeta(strings.ReplaceAll(name, " ", "_")) + "$"}
}

// worldsFrom names the simulator's worlds from a seed on, one of which must have a failure whose kind contains a text.
// After a change of the generator, the simulator's flag -find finds a new seed.
func worldsFrom(seed uint64, kind string) tests {
	return tests{dir: simulator, pattern: "^TestSeeds$", search: search{kind, seed}}
}

func TestMutations(t *testing.T) {
	// Compiling and linking one mutation mostly uses one core, so they run in parallel.
	unchanged := map[tests]func() (string, bool){}
	for _, m := range mutations {
		unchanged[m.caughtBy] = sync.OnceValues(func() (string, bool) { return m.caughtBy.run(t) })
	}
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			overlay := m.writeOverlay(t)
			if !*mutate {
				return // `make test-integration` only keeps the list in step with the code
			}
			// A test that fails anyway would seem to catch everything.
			if output, isPassed := unchanged[m.caughtBy](); !isPassed {
				t.Fatalf("%v fail without the mutation:\n%s", m.caughtBy, output)
			}
			output, isPassed := m.caughtBy.run(t, "-overlay", overlay)
			switch {
			case isPassed:
				t.Errorf("missed by %v:\n%s", m.caughtBy, output)
			case !strings.Contains(output, "--- FAIL"):
				t.Errorf("it does not compile, or %v do not end:\n%s", m.caughtBy, output)
			default:
				t.Log(firstComplaint.FindString(output))
			}
		})
	}
}

var firstComplaint = regexp.MustCompile(`FAILED .*|\w+_test\.go:\d+: .{15,120}`)

// writeOverlay writes the mutated file, and returns the path of the overlay that names it.
func (m mutation) writeOverlay(t *testing.T) string {
	file := filepath.Join(harness.Root(), m.file)
	text, err := os.ReadFile(file)
	expect.NoError(t, err)
	if count := strings.Count(string(text), m.old); count != 1 {
		t.Fatalf("%s has %q %d times, expected once: break the same rule in today's code", m.file, m.old, count)
	}
	dir := t.TempDir()
	mutated, overlay := filepath.Join(dir, "mutated.go"), filepath.Join(dir, "overlay.json")
	expect.NoError(t, os.WriteFile(mutated, []byte(strings.Replace(string(text), m.old, m.new, 1)), 0o600))
	replacements := struct{ Replace map[string]string }{map[string]string{file: mutated}}
	expect.NoError(t, os.WriteFile(overlay, expect.Value(json.Marshal(replacements)), 0o600))
	return overlay
}

func (s tests) run(t *testing.T, flags ...string) (output string, isPassed bool) {
	args := append([]string{"test", "-count=1", "-vet=off", "-failfast", "-timeout=3m", "-ldflags=-s -w", "-run", s.pattern}, flags...)
	if s.search.kind != "" {
		args = append(args, "-seeds=3", fmt.Sprint("-first-seed=", s.search.seed), "-find="+s.search.kind)
	}
	command := exec.CommandContext(t.Context(), "go", args...)
	command.Dir = filepath.Join(harness.Root(), s.dir)
	text, err := command.CombinedOutput()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return err.Error(), false
	}
	return string(text), err == nil
}
