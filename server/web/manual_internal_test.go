package web

import (
	"html"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/problems"
	"github.com/highlander-io/highlander/server/status"
	"github.com/highlander-io/highlander/test/expect"
)

const manualPrefix = "/metrics/highlander"

// manualReader returns a function that gets a path from a node with a route prefix, and follows redirects.
func manualReader(t *testing.T) func(path string) (int, string) {
	handler := &webHandler{Deps{
		Writes: http.NotFoundHandler(), Reporter: status.NewReporter(status.Deps{Now: time.Now}), Registry: prometheus.NewRegistry(),
	}}
	node := httptest.NewServer(plainByDefault(belowPrefix(config.Web{RoutePrefix: manualPrefix}, handler.routes())))
	t.Cleanup(node.Close)
	return func(path string) (int, string) {
		response := expect.Value(node.Client().Do(expect.Value(http.NewRequestWithContext(t.Context(), http.MethodGet, node.URL+path, nil))))
		defer response.Body.Close()
		return response.StatusCode, string(expect.Value(io.ReadAll(response.Body)))
	}
}

var (
	hrefs      = regexp.MustCompile(`<a href="([^"]*)"`)
	fences     = regexp.MustCompile("(?m)^ *```")
	tableRules = regexp.MustCompile(`(?m)^ *\|[-:| ]+\|$`)
)

func TestEveryPageOfTheManualIsServedWithWorkingLinks(t *testing.T) {
	get, source := manualReader(t), os.DirFS("../..")
	pages := map[string]string{} // by path on the node
	add := func(address, file string) {
		code, page := get(address)
		markdown := expect.Value(fs.ReadFile(source, file))
		expect.Equal(t, address, code, http.StatusOK)
		blocks, tables := len(fences.FindAll(markdown, -1))/2, len(tableRules.FindAll(markdown, -1))
		if strings.Count(page, "<pre>") != blocks || strings.Count(page, "<table>") != tables || strings.Contains(page, "](") {
			t.Errorf("%s must have %d code blocks and %d tables, and no Markdown link", address, blocks, tables)
		}
		pages[address] = page
	}
	add(manualPrefix+"/runbook", "docs/runbook.md")
	add(manualPrefix+"/docs/", "docs/README.md")
	expect.NoError(t, fs.WalkDir(source, "docs", func(file string, _ fs.DirEntry, err error) error {
		if path.Ext(file) == ".md" {
			add(manualPrefix+"/"+file, file)
		}
		return err
	}))
	_, pages[manualPrefix+"/docs/alerts.yml"] = get(manualPrefix + "/docs/alerts.yml")
	for address, page := range pages {
		for _, href := range hrefs.FindAllStringSubmatch(page, -1) {
			target := expect.Value((&url.URL{Path: address}).Parse(html.UnescapeString(href[1])))
			if strings.HasPrefix(target.String(), sourceURL+"docs/") {
				t.Errorf("%s needs the internet for %s", address, target)
			}
			if target.IsAbs() || target.Path == manualPrefix+"/" {
				continue
			}
			if text, exists := pages[target.Path]; !exists || target.Fragment != "" && !strings.Contains(text, ` id="`+target.Fragment+`"`) {
				t.Errorf("%s links to %s, which is not there", address, target)
			}
		}
	}
	for _, kind := range problems.Kinds() {
		expect.Equal(t, kind, strings.Contains(pages[manualPrefix+"/runbook"], `<h3 id="`+runbookAnchor(kind)+`">`), true)
	}
}

func TestOnlyTheManualIsServed(t *testing.T) {
	get := manualReader(t)
	for path, want := range map[string]int{
		"/docs": http.StatusOK, "/docs/alerts.yml": http.StatusOK,
		"/docs/guide": http.StatusNotFound, "/docs/embed.go": http.StatusNotFound, "/docs/..%2FREADME.md": http.StatusNotFound,
	} {
		code, _ := get(manualPrefix + path)
		expect.Equal(t, path, code, want)
	}
}
