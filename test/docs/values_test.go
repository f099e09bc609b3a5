package docs

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// result has the value of each series that a query returns, by its labels.
type result map[string]float64

func byNode(values ...float64) result {
	r := result{}
	for node, value := range values {
		r[fmt.Sprintf(`instance="n%d"`, node)] = value
	}
	return r
}

// Our nodes run until minute 30, and do not respond until minute 50. Then their targets are gone. The neighbour runs on.
const (
	whileRunning = "30m"
	whileDown    = "45m"
	whileAbsent  = "60m"
)

// scraped has the labels that Prometheus gives to all nodes of a cluster.
type scraped struct{ job, namespace, cluster string }

func (s scraped) labels() string {
	labels := fmt.Sprintf("job=%q,", s.job)
	if s.namespace != "" {
		labels += fmt.Sprintf("namespace=%q,", s.namespace)
	}
	if s.cluster != "" {
		labels += fmt.Sprintf("cluster=%q,", s.cluster)
	}
	return labels
}

// variables fills in the dashboard's variables for this cluster.
func (s scraped) variables() *strings.Replacer {
	return strings.NewReplacer("$job", s.job, "$namespace", s.namespace, "$cluster", s.cluster, "$__rate_interval", "4m")
}

// series adds the labels of a node to a series. In a namespace these are the labels of a PodMonitor's targets.
func (s scraped) series(series string, node int) string {
	labels := s.labels() + fmt.Sprintf(`instance="n%d",`, node)
	if s.namespace != "" {
		labels += fmt.Sprintf(`pod="highlander-%d",container="highlander",endpoint="web",`, node)
	}
	return strings.Replace(series, "{", "{"+labels, 1)
}

// setups are the ways in which one Prometheus has two clusters.
var setups = map[string]struct{ ours, neighbour scraped }{
	"static targets":          {scraped{job: "highlander"}, scraped{job: "highlander-2"}},
	"the Operator":            {scraped{"a/highlander", "a", ""}, scraped{"b/highlander", "b", ""}},
	"one namespace":           {scraped{"a/highlander", "a", ""}, scraped{"a/second-highlander", "a", ""}},
	"one job":                 {scraped{"highlander", "a", ""}, scraped{"highlander", "b", ""}},
	"two Kubernetes clusters": {scraped{"a/highlander", "a", "east"}, scraped{"a/highlander", "a", "west"}},
}

// The format of `promtool test rules`.
type (
	promtoolTest struct {
		Interval string
		Input    []promtoolSeries `yaml:"input_series"`
		Queries  []promtoolQuery  `yaml:"promql_expr_test"`
	}
	promtoolSeries struct{ Series, Values string }
	promtoolQuery  struct {
		Expr string
		At   string           `yaml:"eval_time"`
		Want []promtoolSample `yaml:"exp_samples"`
	}
	promtoolSample struct {
		Labels string
		Value  float64
	}
)

func newTestOfKnownLoad(ours, neighbour scraped) *promtoolTest {
	p := &promtoolTest{Interval: "1m"}
	for node := range 3 {
		p.Input = append(p.Input,
			promtoolSeries{ours.series("up{}", node), "1x30 0x19 stale"},
			promtoolSeries{neighbour.series("up{}", node), "1x60"})
		for _, row := range knownLoad {
			p.addSeries(ours.series(row.series, node), valueOfNode(row.ours, node), 30)
			p.addSeries(neighbour.series(row.series, node), valueOfNode(row.neighbour, node), 60)
		}
	}
	return p
}

// addWitness makes one node of a cluster a witness.
func (p *promtoolTest) addWitness(cluster scraped, witness, lastMinute int) {
	for node := range 3 {
		value := "0"
		if node == witness {
			value = "1"
		}
		p.addSeries(cluster.series("highlander_node_witness{}", node), value, lastMinute)
	}
}

// splitIntoShards replaces each series with the two that a storage has if two Prometheus shards scrape every node.
func (p *promtoolTest) splitIntoShards() {
	var sharded []promtoolSeries
	for _, s := range p.Input {
		for shard := range 2 {
			series := strings.Replace(s.Series, "{", fmt.Sprintf(`{prometheus_shard="%d",`, shard), 1)
			sharded = append(sharded, promtoolSeries{series, s.Values})
		}
	}
	p.Input = sharded
}

func valueOfNode(values string, node int) string {
	each := strings.Split(values, " | ")
	return each[node%len(each)]
}

func (p *promtoolTest) addSeries(series, value string, lastMinute int) {
	const lateMinute = 28
	if value == "" {
		return
	}
	values := fmt.Sprintf("%sx%d stale", value, lastMinute)
	if late, isLate := strings.CutPrefix(value, "late "); isLate {
		values = fmt.Sprintf("_x%d %sx%d stale", lateMinute, late, lastMinute-lateMinute)
	}
	p.Input = append(p.Input, promtoolSeries{series, values})
}

// addQuery expects a result whose series all have the labels in common as well.
func (p *promtoolTest) addQuery(expr, at, common string, want result) {
	// promtool compares floats exactly.
	query := promtoolQuery{Expr: fmt.Sprintf("round(%s, 0.001)", expr), At: at}
	for labels, value := range want {
		query.Want = append(query.Want, promtoolSample{"{" + common + labels + "}", value})
	}
	p.Queries = append(p.Queries, query)
}

func (p *promtoolTest) run(t *testing.T) {
	t.Helper()
	text := expect.Value(yaml.Marshal(map[string][]*promtoolTest{"tests": {p}}))
	file := writeTempFile(t, "test.yml", string(text))
	out, err := exec.Command(harness.Debian(t, "promtool", "prometheus"), "test", "rules", file).CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// Each panel shows the true figure of the chosen cluster. A panel with a single figure shows none once all nodes are dead.
func TestPanelsUnderAKnownLoad(t *testing.T) {
	for name, setup := range setups {
		t.Run(name, func(t *testing.T) {
			p := newTestOfKnownLoad(setup.ours, setup.neighbour)
			variables := setup.ours.variables()
			for _, panel := range readPanels(t) {
				want := panelValues[panel.Title]
				expect.Equal(t, "results in panelValues for "+panel.Title, len(want), len(panel.Targets))
				for i, target := range panel.Targets {
					query := variables.Replace(target.Expr)
					p.addQuery(query, whileRunning, "", want[i])
					expect.Equal(t, panel.Title+" has an instant query", target.Instant, panel.Type == "stat" || panel.Type == "table")
					if target.Instant {
						p.addQuery(query, whileDown, "", nil)
					}
				}
			}
			p.run(t)
			p.splitIntoShards()
			t.Run("two shards", p.run)
		})
	}
}

// A witness is marked, and its limit is shown apart from that of the full nodes. Other panels stay the same.
func TestPanelsWithAWitnessUnderAKnownLoad(t *testing.T) {
	setup := setups["the Operator"]
	p := newTestOfKnownLoad(setup.ours, setup.neighbour)
	p.addWitness(setup.ours, 2, 30)
	p.addWitness(setup.neighbour, 1, 60)
	for _, panel := range readPanels(t) {
		want, differs := panelValuesWithWitness[panel.Title]
		if !differs {
			want = panelValues[panel.Title]
		}
		for i, target := range panel.Targets {
			p.addQuery(setup.ours.variables().Replace(target.Expr), whileRunning, "", want[i])
		}
	}
	p.splitIntoShards()
	p.run(t)
}

// Each alert has the true value, and the labels of the cluster that it is about.
func TestAlertsUnderAKnownLoad(t *testing.T) {
	for name, setup := range setups {
		t.Run(name, func(t *testing.T) {
			p := newTestOfKnownLoad(setup.ours, setup.neighbour)
			for node := range 3 { // knownLoad has only steady rates
				const exploding = `highlander_group_samples_accepted_total{tenant="a",group="exploding"}`
				p.Input = append(p.Input,
					promtoolSeries{setup.ours.series(exploding, node), "0+600x19 12000+60000x10 stale"},
					promtoolSeries{setup.neighbour.series(exploding, node), "0+90000x60"})
			}
			p.addWitness(setup.ours, 1, 30)
			p.addWitness(setup.neighbour, 1, 60)
			for _, a := range readAlerts(t) {
				want, known := alertValues[strings.TrimSpace(a.Alert+" "+a.Labels.Kind)]
				expect.Equal(t, a.Alert+" is in alertValues", known, true)
				// An alert about one node has all labels of its target. The sum leaves those that every setup has.
				query := fmt.Sprintf("sum without (pod, container, endpoint) (%s)", a.Expr)
				p.addQuery(query, want.phase, setup.ours.labels(), want.result)
			}
			p.run(t)
		})
	}
}
