package docs

import (
	"regexp"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const releasePattern = `(\d+\.\d+\.\d+(?:-(?:alpha|beta|rc)[.\d]*)?)`

// An older release lacks what the manual describes, and what the chart and the manifests configure.
func TestInstallCommandsNameTheNewestRelease(t *testing.T) {
	releasesIn := func(file, prefix string) (releases []string) {
		for _, match := range regexp.MustCompile("(?m)"+prefix+releasePattern).FindAllStringSubmatch(readPage(t, file), -1) {
			releases = append(releases, match[1])
		}
		if len(releases) == 0 {
			t.Fatalf("%s names no release after %s", file, prefix)
		}
		return releases
	}
	want := harness.Version()
	expect.Equal(t, "newest release in CHANGELOG.md", releasesIn("CHANGELOG.md", `^## `)[0], want)
	rows := releasesIn("docs/upgrading.md", `^\| `)
	expect.Equal(t, "last release in the table of docs/upgrading.md", rows[len(rows)-1], want)
	for file, prefix := range map[string]string{
		"Dockerfile":                            `highlander[-:]`,
		"docs/getting-started.md":               `highlander[-_: ]`,
		"scripts/helm/highlander/Chart.yaml":    `^(?:version|appVersion): `,
		"scripts/kubernetes/kustomization.yaml": `newTag: `,
	} {
		for _, release := range releasesIn(file, prefix) {
			expect.Equal(t, "release in "+file, release, want)
		}
	}
}
