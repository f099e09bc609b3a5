package docs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// alert is one alerting rule of docs/alerts.yml.
type alert struct {
	Alert, Expr string
	Labels      struct{ Kind string }
	Annotations struct {
		Summary, Description string
		Runbook              string `yaml:"runbook_url"`
	}
}

func readAlerts(t *testing.T) (list []alert) {
	t.Helper()
	var file struct {
		Groups []struct{ Rules []alert }
	}
	expect.NoError(t, yaml.Unmarshal([]byte(readPage(t, "docs/alerts.yml")), &file))
	for _, g := range file.Groups {
		list = append(list, g.Rules...)
	}
	return list
}

var (
	metricRow = regexp.MustCompile("(?m)^\\| `(highlander_[a-z_]+)` \\| ([a-z]+) \\|([^|]*)\\|")
	selector  = regexp.MustCompile(`(highlander_[a-z_]+)(\{[^}]*\})?`)
	matchers  = regexp.MustCompile(`([a-z]+) *[=!]`)
	groupings = regexp.MustCompile(`(?:by|without|on|ignoring) \(([^)]*)\)`)
)

// The alerting rules pass their tests in docs/alerts_test.yml, and each alert has one. Every metric and label in the rules is also in
// docs/metrics.md, which TestPagesMatchARunningCluster compares with a cluster.
func TestEveryAlertHasATest(t *testing.T) {
	promtool := harness.Debian(t, "promtool", "prometheus")
	for _, args := range [][]string{{"check", "rules", repositoryPath("docs/alerts.yml")}, {"test", "rules", repositoryPath("docs/alerts_test.yml")}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
	const everywhere = "`cluster`, `namespace`, `job`, `instance`"
	labels := map[string]string{} // by metric, its labels as on the page
	for _, row := range metricRow.FindAllStringSubmatch(readPage(t, "docs/metrics.md"), -1) {
		labels[row[1]] = row[3] + everywhere
		if row[2] == "histogram" {
			labels[row[1]+"_count"] = labels[row[1]]
		}
	}
	tests := readPage(t, "docs/alerts_test.yml")
	for _, a := range readAlerts(t) {
		if !strings.Contains(tests, fmt.Sprintf(`{alertname="%s"}`, a.Alert)) && !strings.Contains(tests, "alertname: "+a.Alert+"\n") {
			t.Errorf("no test shows %s firing", a.Alert)
		}
		if a.Annotations.Summary == "" || a.Annotations.Description == "" || !strings.Contains(a.Annotations.Runbook, "docs/runbook.md#") {
			t.Errorf("%s does not say what to do", a.Alert)
		}
		known := everywhere // every metric has these labels
		for _, found := range selector.FindAllStringSubmatch(a.Expr+a.Annotations.Description, -1) {
			if labels[found[1]] == "" {
				t.Errorf("%s: there is no metric %s", a.Alert, found[1])
			}
			for _, matcher := range matchers.FindAllStringSubmatch(found[2], -1) {
				if !strings.Contains(labels[found[1]], "`"+matcher[1]+"`") {
					t.Errorf("%s: %s has no label %s", a.Alert, found[1], matcher[1])
				}
			}
			known += labels[found[1]]
		}
		for _, grouping := range groupings.FindAllStringSubmatch(a.Expr, -1) {
			for _, label := range strings.Split(grouping[1], ",") {
				if !strings.Contains(known, "`"+strings.TrimSpace(label)+"`") {
					t.Errorf("%s: none of its metrics has a label %q", a.Alert, label)
				}
			}
		}
	}
}

// checkAlerts requires that no alert fires while nothing is wrong, nor when the storage is down for a moment.
func checkAlerts(t *testing.T, r *harness.Rig, prometheus string) {
	evaluated := func() {
		waitSeries(t, prometheus, fmt.Sprintf("timestamp(up == 1) > %.3f", float64(time.Now().UnixMilli())/1000), len(r.Nodes))
		since := time.Now()
		expect.Eventually(t, "every rule to be evaluated", func() error {
			answer, err := harness.Get(prometheus + "/api/v1/rules")
			var loaded struct {
				Data struct {
					Groups []struct {
						Rules []struct {
							Name, Health, LastError string
							LastEvaluation          time.Time
						}
					}
				}
			}
			if err := errors.Join(err, json.Unmarshal([]byte(answer), &loaded)); err != nil {
				return err
			}
			n := 0
			for _, g := range loaded.Data.Groups {
				for _, rule := range g.Rules {
					if n++; rule.Health != "ok" || rule.LastEvaluation.Before(since) {
						return fmt.Errorf("%+v", rule)
					}
				}
			}
			return expect.ErrorUnless(n == len(readAlerts(t)), "%d rules are loaded", n)
		})
	}
	evaluated()
	r.Storage.Down()
	r.WaitBacklog(2000)
	waitSeries(t, prometheus, "highlander_destination_backlog_samples >= 2000", len(r.Nodes))
	evaluated()
	r.Storage.Up()
	r.WaitArrived(r.Storage.Name)
	evaluated()
	if firing, err := harness.CountSamples(prometheus, `ALERTS{alertstate="firing"}`); firing > 0 || err != nil {
		t.Errorf("alerts fire although nothing is wrong for long: %d samples of ALERTS, %v", firing, err)
	}
}

// waitSeries waits until the answer to a query has this number of series.
func waitSeries(t *testing.T, server, query string, want int) {
	expect.Eventually(t, query, func() error {
		series, err := harness.Query(server, query)
		return errors.Join(err, expect.ErrorUnless(len(series) == want, "%v, want %d series", series, want))
	})
}

// No alert fires while nothing is wrong. The page about metrics matches what a cluster shows. So that the cluster has every
// metric, the test causes a switchover, a rejected series, refused series, an unexamined sample and samples that relabelling drops.
// For the same reason, one node is a witness, and a site reports a problem.
func TestPagesMatchARunningCluster(t *testing.T) {
	r := harness.NewRig(t, 3)
	to := r.Storage.Destination()
	to["write_relabel_configs"] = []any{harness.Map{"source_labels": []string{"series"}, "regex": "8", "action": "drop"}}
	to["out_of_order_time_window"] = "12h"
	r.SetDestinations(to)
	r.CreateCertificates()
	r.Nodes[2].Set("node", "witness", true)
	r.Start().Pair()
	p := harness.StartPrometheus(t, harness.PrometheusOptions{
		Name: "monitoring", Job: "highlander", Targets: r.WebAddresses(), Interval: "500ms", Rules: []string{repositoryPath("docs/alerts.yml")},
	})
	t.Run("alerts", func(t *testing.T) { checkAlerts(t, r, "http://"+p.Web) })
	r.Storage.Refuse(harness.IfSeries(`series="7"`, harness.Reply{Status: http.StatusBadRequest, Body: "label value too long"}))
	r.CommandUntilDone("source", "promote", "g", "b")
	if status, answer := r.Write(r.Nodes[0], "g", "b", harness.NewPoint("job", "x")); status != http.StatusBadRequest {
		t.Fatalf("a series without a name: %d %s", status, answer)
	}
	causeUnexaminedSample(t, r)
	reportAsSite(t, r.Nodes[0])
	t.Run("metrics", func(t *testing.T) { checkMetricsPage(t, r.Cluster) })
}

// causeUnexaminedSample makes the cluster count a standby's sample as unexamined. The switchover of a pinned group always
// does that when it removes the sample from the standby buffer. In any other group, it depends on timing.
func causeUnexaminedSample(t *testing.T, r *harness.Rig) {
	const group = "pinned"
	point := harness.NewPoint("__name__", "on_both_servers")
	status, response := r.Write(r.Nodes[0], group, "a", point)
	expect.Equal(t, "status for the current source ("+response+")", status, http.StatusNoContent)
	r.CommandUntilDone("source", "pin", group, "a")
	status, response = r.Write(r.Nodes[0], group, "b", point)
	expect.Equal(t, "status for the standby ("+response+")", status, http.StatusAccepted)
	r.CommandUntilDone("source", "pin", group, "b")
}

// reportAsSite sends a sample and then a report with every field, as another highlander does.
func reportAsSite(t *testing.T, centre *harness.Node) {
	const report = `{"nodes":3,"problems":[{"kind":"node_down"}],"outage_covered_seconds":9,"too_old_in_seconds":{"sample_age_limit":5}}`
	for _, points := range [][]harness.Point{{harness.NewPoint("__name__", "at_the_site")}, nil} {
		url := centre.WriteURL() + "?highlander_group=east&highlander_source=site"
		request := expect.Value(http.NewRequestWithContext(t.Context(), http.MethodPost, url, bytes.NewReader(harness.EncodeV1(points))))
		request.Header.Set("User-Agent", "highlander/1.13.0")
		request.Header.Set("Highlander-Site", report)
		response := expect.Value(http.DefaultClient.Do(request))
		expect.NoError(t, response.Body.Close())
		expect.Equal(t, "status", response.StatusCode, http.StatusNoContent)
	}
}
