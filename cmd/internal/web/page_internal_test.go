package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/cmd/internal/problems"
	"github.com/highlander-io/highlander/test/expect"
)

// renderPage returns the status page for a document.
func renderPage(t *testing.T, document api.Document, all bool) string {
	var out strings.Builder
	expect.NoError(t, page.Execute(&out, newPageData(document, problems.Past{}, time.Now(), "", all)))
	return out.String()
}

// The status page hides long parts until the reader opens them: problems after the first ones, and groups without a problem.
func TestPageFolds(t *testing.T) {
	var document api.Document
	document.Cluster.Nodes = []api.MemberStatus{{ID: "n1"}}
	for i := range 50 {
		name := fmt.Sprintf("g%02d", i)
		document.Groups = append(document.Groups, api.GroupStatus{
			Name: name, Current: "a", Sources: []api.SourceStatus{{Name: "a", State: "current"}},
		})
		if i >= 30 {
			document.Problems = append(document.Problems, api.Problem{
				Kind: "source_behind", Severity: api.Warning, Subject: name + "/a", Text: name + " is behind",
			})
		}
	}
	for _, test := range []struct {
		all  bool
		rows int
		text string
	}{{false, 30, "Show 20 more groups"}, {true, 50, "10 more problems"}} {
		text := renderPage(t, document, test.all)
		if strings.Count(text, `class="line"`) != test.rows || strings.Count(text, "is behind</b>") != 20 ||
			!strings.Contains(text, test.text) || strings.Index(text, `</span>g30</td>`) > strings.Index(text, `>g00</td>`) {
			t.Errorf("all: %t, want %d groups and %q:\n%s", test.all, test.rows, test.text, text)
		}
	}
}

// A node that has known no leader since its start knows no destinations. The status page does not claim that none is configured.
func TestPageWithoutState(t *testing.T) {
	if text := renderPage(t, api.Document{Stale: true}, false); strings.Contains(text, "No destination") {
		t.Error(text)
	}
}
