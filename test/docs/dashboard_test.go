package docs

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-jsonnet"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const dashboard = "docs/mixin/dashboards_out/highlander.json"

// renderMixinFile evaluates a jsonnet file of the monitoring mixin, and returns the JSON.
func renderMixinFile(t *testing.T, file string) []byte {
	t.Helper()
	text, err := jsonnet.MakeVM().EvaluateFile(repositoryPath(file))
	expect.NoError(t, err)
	return []byte(text)
}

// The dashboard file in the repository equals the one that jsonnet renders from the mixin.
func TestDashboardIsRendered(t *testing.T) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(renderMixinFile(t, "docs/mixin/dashboards.jsonnet"), &all); err != nil || len(all) != 1 {
		t.Fatalf("%d dashboards, want 1; %v", len(all), err)
	}
	want := string(all["highlander.json"]) + "\n"
	got, err := os.ReadFile(repositoryPath(dashboard))
	switch {
	case *update:
		err = errors.Join(os.MkdirAll(repositoryPath("docs/mixin/dashboards_out"), 0o755), os.WriteFile(repositoryPath(dashboard), []byte(want), 0o644))
	case err == nil && string(got) != want:
		err = fmt.Errorf("it is out of date: go test ./test/docs -run %s -update\n%s", t.Name(), difference(string(got), want))
	}
	if err != nil {
		t.Error(err)
	}
}

// The mixin has the same alerts as docs/alerts.yml.
func TestMixinHasTheSameAlerts(t *testing.T) {
	type rules struct {
		Groups []struct {
			Name  string
			Rules []struct{ Alert, Expr string }
		}
	}
	var rendered string
	var got, want rules
	err := errors.Join(
		json.Unmarshal(renderMixinFile(t, "docs/mixin/alerts.jsonnet"), &rendered),
		yaml.Unmarshal([]byte(rendered), &got), yaml.Unmarshal([]byte(readPage(t, "docs/alerts.yml")), &want),
	)
	if err != nil || len(got.Groups) == 0 || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%v\ngot  %+v\nwant %+v", err, got, want)
	}
}

// panel holds the fields of a dashboard panel that concern its queries.
type panel struct {
	Title, Type string
	Targets     []struct {
		Expr    string
		Instant bool
	}
	FieldConfig struct {
		Defaults struct {
			NoValue string // text for an empty answer; if it is empty, every query must have an answer
		}
	}
}

func readPanels(t *testing.T) []panel {
	t.Helper()
	var board struct{ Panels []panel }
	expect.NoError(t, json.Unmarshal([]byte(readPage(t, dashboard)), &board))
	return board.Panels
}

// checkDashboardQueries requires that Prometheus has an answer to every query of the dashboard. A query may have none if its panel explains
// what that means.
func checkDashboardQueries(t *testing.T, prometheus string) {
	variables := strings.NewReplacer("$job", "highlander", "$cluster", "", "$namespace", "", "$__rate_interval", "10s")
	queries, empty := 0, 0
	for _, panel := range readPanels(t) {
		for _, target := range panel.Targets {
			query := variables.Replace(target.Expr)
			queries++
			mayBeEmpty := panel.FieldConfig.Defaults.NoValue != ""
			expect.Eventually(t, panel.Title+": "+query, func() error {
				series, err := harness.Query(prometheus, query)
				if len(series) == 0 && mayBeEmpty {
					empty++
				}
				return errors.Join(err, expect.ErrorUnless(len(series) > 0 || mayBeEmpty, "no answer"))
			})
		}
	}
	t.Logf("%d queries, %d of them without an answer, as their panels explain", queries, empty)
	if queries < 25 {
		t.Errorf("the dashboard has %d queries: are they found?", queries)
	}
}
