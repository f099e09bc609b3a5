package system

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// The commands that `cluster init` prints start a cluster that delivers samples, and later a fourth node joins it.
func TestClusterFromInit(t *testing.T) {
	log, dir := &history.Log{}, t.TempDir()
	lts := harness.NewStorage(t, "lts", log)
	// The addresses are this test's own, so the default ports are free.
	initAndStart(t, dir, 3, "n1=127.27.0.1", "n2=127.27.0.2", "n3=127.27.0.3", "--remote-write.url", lts.URL())
	source := &harness.Source{T: t, Group: "g", Name: "a", URLs: []string{"http://127.27.0.1:6745/api/v1/write"}, Log: log}
	source.Burst(5)
	lts.WaitTaken(5 * 20)
	initAndStart(t, dir, 4, "n4=127.27.0.4")
}

func TestSingleNodeFromInitRunsAndGrows(t *testing.T) {
	t.Parallel()
	log, dir := &history.Log{}, t.TempDir()
	lts := harness.NewStorage(t, "lts", log)
	lts.Down()
	initAndStart(t, dir, 1, "n1=127.27.1.1", "--remote-write.url", lts.URL())
	source := &harness.Source{T: t, Group: "g", Name: "a", URLs: []string{"http://127.27.1.1:6745/api/v1/write"}, Log: log}
	source.Burst(5)
	said := runInit(t, dir, "n2=127.27.1.2", "n3=127.27.1.3")
	harness.MustRun(t, "config", "reload", "--storage.path", filepath.Join(dir, "n1", "data"))
	lts.Up()
	awaitHealthyVoters(t, said, 3)
	lts.WaitTaken(5 * 20)
}

func initAndStart(t *testing.T, dir string, nodes int, arguments ...string) {
	awaitHealthyVoters(t, runInit(t, dir, arguments...), nodes)
}

// runInit runs `cluster init`, and starts the nodes as it says.
func runInit(t *testing.T, dir string, arguments ...string) string {
	t.Helper()
	said := harness.MustRun(t, append([]string{"cluster", "init", "--dir", dir}, arguments...)...)
	for _, line := range regexp.MustCompile(`(?m)^  highlander (run .*)$`).FindAllStringSubmatch(said, -1) {
		words := strings.Fields(line[1])
		harness.StartEnv(t, filepath.Base(filepath.Dir(words[2])), []string{"HIGHLANDER_STORAGE_MAX_BYTES=64MiB"},
			harness.Binary(t), words...)
	}
	return said
}

func awaitHealthyVoters(t *testing.T, said string, nodes int) {
	t.Helper()
	status := strings.Fields(regexp.MustCompile(`(?m)^  highlander (status .*)$`).FindStringSubmatch(said)[1])
	expect.Eventually(t, strconv.Itoa(nodes)+" voters without a problem", func() error {
		got := harness.Run(t, append(status, "--output", "json")...)
		isWell := strings.Count(got.Stdout, `"voter": true`) == nodes && strings.Contains(got.Stdout, `"problems": []`)
		return expect.ErrorUnless(isWell && strings.Contains(got.Stdout, `"stale": false`), "%+v", got)
	})
}
