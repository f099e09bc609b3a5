package system

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// While a pair of sources writes, each node of the last release is replaced by the present build. If both have the same feature level, the
// nodes can also go back to the last release.
func TestUpgradeFromLastRelease(t *testing.T) {
	harness.OnlyForRelease(t)
	old := lastRelease(t)
	r := harness.NewRig(t, 3)
	for _, n := range r.Nodes {
		n.Program = old
	}
	r.Start()
	a, _ := r.Pair()
	level := r.WaitStatus("a feature level", func(s harness.Status) error {
		return expect.ErrorUnless(s.Cluster.FeatureLevel > 0, "there is none")
	}).Cluster.FeatureLevel
	replaceAll := func(program string) {
		for _, n := range r.Nodes {
			n.Stop()
			n.Program = program
			n.Start().WaitReady()
			a.WaitAccepted(10)
		}
	}
	replaceAll("")
	if fsm.FeatureLevel > level {
		t.Logf("no way back: the feature level rises from %d to %d", level, fsm.FeatureLevel)
	} else {
		replaceAll(old)
	}
	r.Finish()
}

// lastRelease builds the last release from its git tag, such as v1.0.0. It skips the test if there is no release.
func lastRelease(t *testing.T) (binary string) {
	run := func(dir, program string, args ...string) (string, error) {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	tag, err := run(harness.Root(), "git", "describe", "--tags", "--abbrev=0", "--match", "v[0-9]*")
	if err != nil {
		t.Skipf("NOT TESTED: there is no earlier release in this repository: %s", tag)
	}
	source := filepath.Join(t.TempDir(), tag)
	t.Cleanup(func() { _, _ = run(harness.Root(), "git", "worktree", "remove", "--force", source) })
	out, err := run(harness.Root(), "git", "worktree", "add", "--detach", source, tag)
	binary = source + "-highlander"
	if err == nil {
		out, err = run(source, "go", "build", "-o", binary, "./cmd/highlander")
	}
	if err != nil {
		t.Fatalf("build %s: %v: %s", tag, err, out)
	}
	return binary
}
