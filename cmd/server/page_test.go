package server

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// The status page shows every name of a source as text, and never as HTML or script.
func TestPageEscapesNames(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	name := `<script>alert(1)</script>`
	for _, source := range []string{"a", name} {
		n.write("?highlander_group="+url.QueryEscape(name)+"&highlander_source="+url.QueryEscape(source), time.Now().UnixMilli())
	}
	n.eventually("current", func() bool {
		code, _ := n.admin(http.MethodPost, "/v1/source", map[string]any{"op": "promote", "group": name, "source": name})
		return code == http.StatusOK
	})
	code, page := n.get("/")
	if code != http.StatusOK || strings.Contains(page, name) || strings.Count(page, "&lt;script&gt;") < 4 {
		t.Errorf("%d\n%s", code, page)
	}
}

// With many groups the status page has a search, which works without scripts.
func TestPageSearches(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	for i := range searchFrom {
		if _, page := n.get("/"); strings.Contains(page, `type="search"`) {
			t.Fatalf("%d groups have a search", i)
		}
		n.write(fmt.Sprintf("?highlander_group=Group%02d&highlander_source=a", i), time.Now().UnixMilli())
	}
	_, page := n.get("/?search=group07")
	if !strings.Contains(page, `type="search"`) || strings.Count(page, `class="line"`) != 1 || !strings.Contains(page, "Group07") {
		t.Errorf("found something else than Group07:\n%s", page)
	}
}

// The status page hides long parts until the reader opens them: problems after the first ones, and groups without a problem.
func TestPageFolds(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	var document Document
	document.Cluster.Nodes = []MemberStatus{{ID: "n1"}}
	for i := range 50 {
		name := fmt.Sprintf("g%02d", i)
		document.Groups = append(document.Groups, GroupStatus{Name: name, Current: "a", Sources: []SourceStatus{{Name: "a", State: "current"}}})
		if i >= 30 {
			document.Problems = append(document.Problems, Problem{Kind: "source_behind", Severity: Warning, Subject: name + "/a", Text: name + " is behind"})
		}
	}
	for _, test := range []struct {
		all  bool
		rows int
		text string
	}{{false, 30, "Show 20 more groups"}, {true, 50, "10 more problems"}} {
		var out strings.Builder
		expect.NoError(t, page.Execute(&out, n.webHandler.newPageData(document, "", test.all)))
		text := out.String()
		if strings.Count(text, `class="line"`) != test.rows || strings.Count(text, "is behind</b>") != 20 || !strings.Contains(text, test.text) ||
			strings.Index(text, `</span>g30</td>`) > strings.Index(text, `>g00</td>`) {
			t.Errorf("all: %t, want %d groups and %q:\n%s", test.all, test.rows, test.text, text)
		}
	}
}

// A node that has known no leader since its start knows no destinations. The status page does not claim that none is configured.
func TestPageWithoutState(t *testing.T) {
	n := start(t, withDestination(newStorage(t).URL))
	var out strings.Builder
	if err := page.Execute(&out, n.webHandler.newPageData(Document{Stale: true}, "", false)); err != nil || strings.Contains(out.String(), "No destination") {
		t.Errorf("%v\n%s", err, out.String())
	}
}
