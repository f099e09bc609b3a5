package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestStatusOfAThousandSitesFitsOnAScreen(t *testing.T) {
	doc := api.Document{Groups: []api.GroupStatus{{Name: "local", Sources: []api.SourceStatus{{Name: "a"}}}}}
	for i := range 1000 {
		report := &api.SiteReport{At: testNow}
		report.Nodes = 3
		if i >= 900 {
			const down = `[{"kind":"node_down","severity":"warning","subject":"n3"}]`
			expect.NoError(t, json.Unmarshal([]byte(down), &report.Problems))
		}
		doc.Groups = append(doc.Groups, api.GroupStatus{
			Name: fmt.Sprintf("shop%03d", i), Site: true, Sources: []api.SourceStatus{{Name: "site"}}, Report: report,
		})
	}
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = doc
	_, out, _ := a.do("status")
	for _, want := range []string{"100 sites report problems", "shop900: node is down: n3 (node_down)", "992 more sites", "local"} {
		expect.Equal(t, want+" in\n"+out, strings.Contains(out, want), true)
	}
	expect.Equal(t, "fits on a screen:\n"+out, strings.Count(out, "\n") <= 30, true)
	code, _, _ := a.do("status", "--check")
	expect.Equal(t, "exit status of --check", code, 0)
}
