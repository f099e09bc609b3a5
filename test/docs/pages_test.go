package docs

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var update = flag.Bool("update", false, "write the generated parts of the pages anew")

func repositoryPath(name string) string {
	return filepath.Join(harness.Root(), filepath.FromSlash(name))
}

func readPage(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(repositoryPath(name))
	expect.NoError(t, err)
	return string(data)
}

// checkGeneratedPart compares a part of a page, between the texts after and before, with the text that it must have. The function facts
// removes what may differ. With the flag -update the test writes the part instead.
func checkGeneratedPart(t *testing.T, name, after, before, want string, facts func(string) string) {
	t.Helper()
	page := readPage(t, name)
	head, rest, found := strings.Cut(page, after)
	got, tail, closed := strings.Cut(rest, before)
	if !found || !closed {
		t.Fatalf("%s has no part between %q and %q", name, after, before)
	}
	if !*update {
		if facts(got) != facts(want) {
			t.Errorf("%s is out of date: go test ./test/docs -run %s -update\n%s", name, t.Name(), difference(facts(got), facts(want)))
		}
		return
	}
	expect.NoError(t, os.WriteFile(repositoryPath(name), []byte(head+after+want+before+tail), 0o644))
}

// difference returns the lines that only one of two texts has.
func difference(got, want string) string {
	only := func(mark, text, other string) (lines string) {
		for line := range strings.Lines(text) {
			if !strings.Contains(other, line) {
				lines += mark + line
			}
		}
		return lines
	}
	return only("- ", got, want) + only("+ ", want, got)
}

// The page about the configuration shows every key with its default.
func TestConfigurationPageShowsDefaults(t *testing.T) {
	checkGeneratedPart(t, "docs/configuration.md", "```yaml\n", "```\n", harness.MustRun(t, "config", "default"), func(text string) string { return text })
}

var lastColumn = regexp.MustCompile(`(?m)[^|]*\|$`)

// awaitedMetrics returns the metrics that must exist before the page is compared: those that appear only after an event
// of the test, and those on the page. With -update, it omits the page's rows, which may name a removed metric.
func awaitedMetrics(t *testing.T) []string {
	names := []string{
		"highlander_destination_refused_series",
		"highlander_destination_samples_dropped_total",
		"highlander_group_samples_rejected_total",
		"highlander_group_standby_samples_unexamined_total",
		"highlander_problem_info",
		"highlander_site_problem",
	}
	if !*update {
		for _, row := range metricRow.FindAllStringSubmatch(readPage(t, "docs/metrics.md"), -1) {
			names = append(names, row[1])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkMetricsPage requires that the page about metrics lists all metrics of a node, with their types and labels.
func checkMetricsPage(t *testing.T, c *harness.Cluster) {
	awaited := awaitedMetrics(t)
	var table strings.Builder
	expect.Eventually(t, "all metrics (if one was removed or renamed, check awaitedMetrics and run the test with -update)", func() error {
		_, page, err := c.Leader().Get("/metrics")
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err2 := parser.TextToMetricFamilies(strings.NewReader(page))
		for _, name := range awaited {
			err = errors.Join(err, expect.ErrorUnless(families[name] != nil, "no %s", name))
		}
		table.Reset()
		for _, name := range slices.Sorted(maps.Keys(families)) {
			family := families[name]
			var labels []string
			for _, label := range family.Metric[0].Label {
				labels = append(labels, "`"+label.GetName()+"`")
			}
			if strings.HasPrefix(name, "highlander_") && !strings.HasPrefix(family.GetHelp(), "Deprecated") {
				fmt.Fprintf(&table, "| `%s` | %s | %s | %s |\n", name, strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), family.GetHelp())
			}
		}
		return errors.Join(err, err2)
	})
	checkGeneratedPart(t, "docs/metrics.md", "| metric | type | labels | |\n|---|---|---|---|\n", "\n## ", table.String(), func(table string) string {
		return lastColumn.ReplaceAllString(table, "") // the last column is the help text, which may be newer than the page
	})
}
