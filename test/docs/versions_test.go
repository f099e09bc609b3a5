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
	rows := releasesIn("docs/old-releases.md", `^\| `) // the table of feature levels is the last one with releases
	expect.Equal(t, "last release in the table of docs/old-releases.md", rows[len(rows)-1], want)
	for file, prefix := range map[string]string{
		"Dockerfile":                            `highlander[-:]`,
		"docs/guide/getting-started.md":         `highlander[-_: ]`,
		"docs/guide/remote-site.md":             `highlander[-_: ]`,
		"docs/remote-site.md":                   `highlander[-_: ]`,
		"docs/guide/upgrading.md":               `highlander[-_: ]`,
		"scripts/helm/highlander/Chart.yaml":    `^(?:version|appVersion): `,
		"scripts/kubernetes/kustomization.yaml": `newTag: `,
	} {
		for _, release := range releasesIn(file, prefix) {
			expect.Equal(t, "release in "+file, release, want)
		}
	}
}
