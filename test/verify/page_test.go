package verify

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// newListedGap returns a rig whose cluster lists a gap, and whose node's configuration names the servers and the storage.
func newListedGap(t *testing.T) *rig {
	r := newRig(t, startVictoriaMetrics(t))
	r.deliverWithListedGap()
	node := r.Nodes[0]
	expectOutput(t, node.Command("verify"), 2, "--prometheus is missing", "verify.prometheus")
	node.Set("verify", "prometheus", []string{r.a.url, r.b.url})
	node.Set("verify", "query_url", r.storage.query)
	node.Reload()
	r.waitGapListed()
	return r
}

var (
	transcript = regexp.MustCompile("(?s)```console\n\\$ highlander (.*?)\n(.*?)```")
	// ofOneRun matches what differs from run to run: addresses, directories, times, and the numbers that depend on the time.
	ofOneRun = regexp.MustCompile(`http://[\w.:]+|--storage.path \S+|(\d{4}-\d\d-|\w{3} )\d\d[ T][\d:]{8}|\d{3} samples( of|\))`)
)

func withoutDetails(output string) string {
	return strings.Join(strings.Fields(ofOneRun.ReplaceAllString(strings.Join(strings.Fields(output), " "), "")), " ")
}

func TestPageShowsWhatTheCommandsPrint(t *testing.T) {
	t.Parallel()
	r := newListedGap(t)
	node := r.Nodes[0]
	_, statusPage, err := node.Get("/")
	expect.NoError(t, err)
	expect.Equal(t, "whether the status page has the command", strings.Contains(statusPage, "highlander refill --gap 1"), true)
	expectOutput(t, node.Command("refill", "--gap", "7"), 1, "there is no gap 7")

	page := expect.Value(os.ReadFile(filepath.Join(harness.Root(), "docs", "verify.md")))
	for _, shown := range transcript.FindAllStringSubmatch(string(page), -1) {
		if got := node.Command(strings.Fields(shown[1])...); withoutDetails(got.Stdout) != withoutDetails(shown[2]) {
			t.Errorf("highlander %s prints:\n%s%s", shown[1], got.Stdout, got.Stderr)
		}
	}
	expect.Equal(t, "the gaps", r.listedGaps(), "closed")
	r.expectWhole()

	unit := expect.Value(os.ReadFile(filepath.Join(harness.Root(), "scripts", "package", "highlander-verify.service")))
	nightly := regexp.MustCompile(`ExecStart=highlander (.*)`).FindStringSubmatch(string(unit))[1]
	nightly = strings.Replace(nightly, "/var/lib/highlander", node.Dir, 1)
	expectOutput(t, harness.Run(t, strings.Fields(nightly)...), 0, "The storage is complete.")
}

func TestTimesOfTheListCloseTheGap(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	r := newListedGap(t)
	times := regexp.MustCompile(`[\d-]{10} [\d:]{8}`).FindAllString(r.Nodes[0].Must("gap", "list"), 2)
	expectOutput(t, r.Nodes[0].Command("refill", "--since", times[0], "--until", times[1]), 0, "The storage is complete.")
	expect.Equal(t, "the gaps", r.listedGaps(), "closed")
	r.expectWhole()
}
