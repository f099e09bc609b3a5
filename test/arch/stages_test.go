package arch

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestWorkflowsRunEveryReleaseStage(t *testing.T) {
	if _, err := exec.LookPath("make"); err != nil {
		expect.Missing(t, "make is not installed")
	}
	stagesIn := func(text []byte) string {
		return strings.Join(regexp.MustCompile(`test-release-\w+`).FindAllString(string(text), -1), " ")
	}
	want := stagesIn(expect.Value(exec.Command("make", "--dry-run", "-C", "../..", "test-release").Output()))
	expect.Equal(t, "the Makefile has stages", want != "", true)
	for _, name := range []string{"ci.yml", "release.yml"} {
		if got := stagesIn(expect.Value(os.ReadFile("../../.github/workflows/" + name))); !strings.HasPrefix(got, want) {
			t.Errorf("%s: expected the stages %s, got %s", name, want, got)
		}
	}
}
