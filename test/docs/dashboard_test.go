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
	Title, Type, Description string
	Targets                  []struct {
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

// docs/metrics.md is compared with a running cluster, so this also covers the panels that stay empty without remote sites.
func TestPanelsHaveDescriptionsAndQueryExistingMetrics(t *testing.T) {
	page := readPage(t, "docs/metrics.md")
	for _, p := range readPanels(t) {
		expect.Equal(t, p.Title+" has a description", p.Description != "", p.Type != "row")
		for _, target := range p.Targets {
			for _, found := range selector.FindAllStringSubmatch(target.Expr, -1) {
				name := strings.TrimSuffix(strings.TrimSuffix(found[1], "_bucket"), "_count")
				expect.Equal(t, p.Title+": "+name+" exists", strings.Contains(page, "| `"+name+"` |"), true)
			}
		}
	}
}

func TestMixinChangesTheToleratedAgeOfABacklog(t *testing.T) {
	mixin := fmt.Sprintf("((import %q) + { _config+:: { destinationBehindSeconds: 4321 } })", repositoryPath("docs/mixin/mixin.libsonnet"))
	changed := expect.Value(jsonnet.MakeVM().EvaluateAnonymousSnippet("test.jsonnet",
		"std.join(' ', [r.alert for r in "+mixin+".prometheusAlerts.groups[0].rules if std.findSubstr('> 4321', r.expr) != []])"))
	expect.Equal(t, "changed alerts", changed, "\"HighlanderDestinationBehind\"\n")
}
