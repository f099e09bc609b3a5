package server_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/server"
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
	for i := range server.SearchFrom {
		if _, page := n.get("/"); strings.Contains(page, `type="search"`) {
			t.Fatalf("%d groups have a search", i)
		}
		n.write(fmt.Sprintf("?highlander_group=Group%02d&highlander_source=a", i), time.Now().UnixMilli())
	}
	_, page := n.get("/?search=group07")
	if !strings.Contains(page, `type="search"`) || strings.Count(page, `class="line"`) != 1 || !strings.Contains(page, `"name">Group07`) {
		t.Errorf("found something else than Group07:\n%s", page)
	}
}
