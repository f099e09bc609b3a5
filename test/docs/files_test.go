package docs

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// highlanderSections are the top-level keys of highlander's configuration file.
var highlanderSections = []string{"node", "storage", "web", "cluster", "sources", "standby", "verify", "remote_write"}

// isHighlanderFile says whether a file configures highlander, and not Prometheus. Both may have remote_write, but only highlander's
// destinations must have a name.
func isHighlanderFile(file map[string]any) bool {
	known := 0
	for _, section := range highlanderSections {
		if _, has := file[section]; has {
			known++
		}
	}
	if known != len(file) {
		return false
	}
	list, _ := file["remote_write"].([]any)
	if len(list) == 0 {
		return true
	}
	first, _ := list[0].(map[string]any)
	return first["name"] != nil
}

// Every configuration file in the documentation is valid: `config check` accepts those of highlander, and promtool those of Prometheus.
func TestConfigurationFilesOnPagesAreValid(t *testing.T) {
	promtool := harness.Debian(t, "promtool", "prometheus")
	dir := t.TempDir()
	for _, args := range [][]string{{"tls", "ca"}, {"tls", "node", "n1", "--host", "10.0.0.1"}, {"tls", "node", "web", "--host", "10.0.0.1"}} {
		harness.MustRun(t, append(args, "--dir", dir)...)
	}
	write := func(name, text string) string {
		t.Helper()
		file := filepath.Join(dir, name)
		expect.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		return file
	}
	write("mimir.password", "secret")
	write("azure-secret", "secret")
	write("east.1.password", "secret")
	write("lts.password", "secret")
	write("query.yml", blockAfterMark(t, threeNodesPage, "query"))
	expect.NoError(t, os.Link(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "web-ca.crt")))
	expect.NoError(t, os.Link(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "clients-ca.crt")))
	expect.NoError(t, os.Symlink(".", filepath.Join(dir, "web")))
	here := strings.NewReplacer("/etc/highlander/", dir+"/", "/var/lib/highlander", dir+"/data")
	checked := map[string]int{}
	for _, page := range listPages(t) {
		for _, b := range blocksOf(t, page) {
			var file map[string]any
			if b.language != "yaml" {
				continue
			}
			text := here.Replace(b.text)
			if err := yaml.Unmarshal([]byte(text), &file); err != nil {
				t.Errorf("%s: %v\n%s", page, err, text)
				continue
			}
			switch {
			case file["apiVersion"] != nil: // a manifest of Kubernetes
			case file["prometheus"] != nil: // values of kube-prometheus-stack, which test/packages decodes
			case file["receivers"] != nil: // TestAlertsArriveOnce starts Alertmanager with it
			case file["groups"] != nil: // TestSilentSiteAlert evaluates it
			case file["basic_auth"] != nil: // TestSingleSiteGoesThroughAnOutage passes it to verify
			case file["basic_auth_users"] != nil:
				checked["web"]++
				write("web.yml", text) // a later block names it
			case isHighlanderFile(file):
				checked["highlander"]++
				if got := harness.Run(t, "config", "check", write("highlander.yml", text)); got.Code != 0 {
					t.Errorf("%s: %+v\n%s", page, got, text)
				}
			default:
				checked["prometheus"]++
				if out, err := exec.Command(promtool, "check", "config", "--syntax-only", write("prometheus.yml", text)).CombinedOutput(); err != nil {
					t.Errorf("%s: %s\n%s", page, out, text)
				}
			}
		}
	}
	if checked["highlander"] < 8 || checked["prometheus"] < 4 || checked["web"] != 3 {
		t.Errorf("checked %v files, want more: are they found?", checked)
	}
}

var links = regexp.MustCompile(`\]\(([^)\s]+)\)`)

// Every link in the documentation to a file or heading of this repository leads to one that exists.
func TestLinksOnPagesLeadSomewhere(t *testing.T) {
	for _, page := range append(listPages(t), "CHANGELOG.md", "CONTRIBUTING.md", "test/README.md", "test/bench/README.md") {
		for _, found := range links.FindAllStringSubmatch(blocks.ReplaceAllString(readPage(t, page), ""), -1) {
			file, anchor, _ := strings.Cut(found[1], "#")
			if strings.Contains(file, "://") {
				continue
			}
			target := page
			if file != "" {
				target = filepath.ToSlash(filepath.Join(filepath.Dir(page), file))
			}
			checkLink(t, page, target, anchor)
		}
	}
}

// checkLink requires that a file of this repository exists, and has the anchor if it is a page.
func checkLink(t *testing.T, origin, target, anchor string) {
	t.Helper()
	if _, err := os.Stat(repositoryPath(target)); err != nil {
		t.Errorf("%s: %v", origin, err)
	} else if strings.HasSuffix(target, ".md") && !anchorsOf(readPage(t, target))[anchor] {
		t.Errorf("%s: %s has no heading #%s", origin, target, anchor)
	}
}

// Every file below /usr/share/highlander that a page names is in the packages.
func TestPagesNameOnlyPackagedFiles(t *testing.T) {
	contents := readPage(t, "scripts/package/nfpm.yml")
	named := map[string]bool{}
	for _, page := range listPages(t) {
		for _, file := range regexp.MustCompile(`/usr/share/highlander/[a-z-]+\.[a-z]+`).FindAllString(readPage(t, page), -1) {
			named[file] = true
			expect.Equal(t, page+" names a packaged file in "+file, strings.Contains(contents, "dst: "+file+","), true)
		}
	}
	expect.Equal(t, "packaged files that the pages name", len(named), strings.Count(contents, "dst: /usr/share/highlander/"))
}
