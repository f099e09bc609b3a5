package verify

import (
	"os/exec"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// Without HIGHLANDER_VERIFY_PROMETHEUS, the other tests use Debian's Prometheus for every server. This test is then skipped,
// so the list of skips shows that no second version was tested.
func TestSecondPrometheusIsAnotherVersion(t *testing.T) {
	versionOf := func(program string) string {
		return string(expect.Value(exec.CommandContext(t.Context(), program, "--version").CombinedOutput()))
	}
	second := versionOf(expect.OptionalProgram(t, "HIGHLANDER_VERIFY_PROMETHEUS"))
	if second == versionOf(harness.Debian(t, "prometheus", "prometheus")) {
		t.Errorf("HIGHLANDER_VERIFY_PROMETHEUS names the same version as the prometheus in PATH:\n%s", second)
	}
}
