package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// An older release lacks what the manual describes, and what the chart and the manifests configure.
func TestInstallCommandsNameTheNewestRelease(t *testing.T) {
	textOf := func(file string) string {
		return string(expect.Value(os.ReadFile(filepath.Join(harness.Root(), file))))
	}
	newest := regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+) / `).FindStringSubmatch(textOf("CHANGELOG.md"))[1]
	version := regexp.MustCompile(`(?m)(?:highlander[-_:]|newTag: |^version: |^appVersion: )(\d+\.\d+\.\d+)`)
	for _, file := range []string{
		"Dockerfile", "docs/getting-started.md", "scripts/helm/highlander/Chart.yaml", "scripts/kubernetes/kustomization.yaml",
	} {
		found := version.FindAllStringSubmatch(textOf(file), -1)
		if len(found) == 0 {
			t.Errorf("%s names no release", file)
		}
		for _, match := range found {
			expect.Equal(t, "release in "+file, match[1], newest)
		}
	}
}
