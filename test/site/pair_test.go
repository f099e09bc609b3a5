package site

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	webJob     = "web"
	webTargets = 6
	webBuckets = 7
	trueRate   = 100 * webTargets // of work_total, summed over all targets
	trueP99    = 0.94             // of work_seconds

	// acquaintance is how long a pair is healthy before something changes.
	acquaintance = 45 * time.Second
)

// webServers returns the targets of a generation of the job web.
func webServers(generation string) (list []target) {
	for n := range webTargets {
		list = append(list, target{job: webJob, instance: fmt.Sprint(generation, "-", n)})
	}
	return list
}

// serveWeb answers the scrapes of the job web.
func serveWeb(began time.Time) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		age := time.Since(began).Seconds() + 1000
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		fmt.Fprintf(w, "# TYPE work_total counter\nwork_total %.0f\n", 100*age)
		fmt.Fprint(w, "# TYPE cache_entries gauge\ncache_entries 17\n# TYPE work_seconds histogram\n")
		fmt.Fprintf(w, "work_seconds_bucket{le=\"0.1\"} %.0f\nwork_seconds_bucket{le=\"0.5\"} %.0f\n", 60*age, 110*age)
		for _, le := range []string{"1", "2", "5", "10", "+Inf"} {
			fmt.Fprintf(w, "work_seconds_bucket{le=%q} %.0f\n", le, 120*age)
		}
		fmt.Fprintf(w, "work_seconds_sum %.0f\nwork_seconds_count %.0f\n", 25*age, 120*age)
	}
}

// member is a Prometheus server of a pair, with default queue settings. A change of its fields takes effect at reload.
type member struct {
	*server
	program        string
	writeURL       string
	externalLabels harness.Map
	job            harness.Map // the scrape configuration of the job web
	otherJobs      []harness.Map
	rules          []harness.Map

	otherRuleGroups []harness.Map
	storage         harness.Map
}

// pair is a trial with two Prometheus servers that scrape the job web. a is the first current source.
type pair struct {
	*trial
	estate *estate
	a, b   *member
}

// newPair prepares two servers that are alike. It starts neither.
func newPair(r *trial) *pair {
	exporter := httptest.NewServer(serveWeb(time.Now()))
	r.t.Cleanup(exporter.Close)
	p := &pair{trial: r}
	p.estate = &estate{programs: map[string]string{webJob: exporter.Listener.Addr().String()}, down: map[outage]bool{}}
	p.a = p.newMember("a")
	p.b = p.newMember("b")
	return p
}

func (p *pair) newMember(name string) *member {
	m := &member{
		server:         newServer(p.t, p.estate, name),
		program:        harness.Debian(p.t, "prometheus", "prometheus"),
		writeURL:       namedURL(p.Nodes[0], name),
		externalLabels: harness.Map{"trial": p.label, "__replica__": name},
	}
	m.job = m.scrapeConfig(webJob, fastInterval)
	m.discover(webServers("old"))
	return m
}

func namedURL(n *harness.Node, source string) string {
	return fmt.Sprintf("%s?highlander_group=%s&highlander_source=%s", n.WriteURL(), trialGroup, source)
}

func (p *pair) both() []*member { return []*member{p.a, p.b} }

// inOrder returns the server with this name, and the other one.
func (p *pair) inOrder(name string) (named, other *member) {
	if name == p.a.name {
		return p.a, p.b
	}
	return p.b, p.a
}

// dropNames lets the servers write without names, each from an address of its own.
func (p *pair) dropNames() {
	for n, m := range p.both() {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.Nodes[0].Web})
		proxy.Transport = transportFrom(p.t, n)
		front := httptest.NewServer(proxy)
		p.t.Cleanup(front.Close)
		m.writeURL = front.URL + "/api/v1/write"
	}
}

// start starts a, and b once a is current. It returns the time from which both scrape.
func (p *pair) start() time.Time {
	p.a.launch()
	p.WaitGroup(trialGroup, "to have a current source", func(g harness.Group) bool { return g.Current != "" })
	p.b.launch()
	return p.watch(discovery + fastInterval)
}

func (m *member) launch() {
	m.writeConfig()
	m.command = prometheusCommand(m.program, m.server)
	m.start()
}

func (m *member) writeConfig() {
	ruleGroups := append([]harness.Map{{"name": "site", "rules": m.rules}}, m.otherRuleGroups...)
	rules := writeJSON(m.t, m.home, "rules.yml", harness.Map{"groups": ruleGroups})
	writeJSON(m.t, m.home, configFile, harness.Map{
		"global":         harness.Map{"external_labels": m.externalLabels, "evaluation_interval": fastInterval.String()},
		"storage":        m.storage,
		"rule_files":     []string{rules},
		"scrape_configs": append([]harness.Map{m.job}, m.otherJobs...),
		"remote_write":   []harness.Map{{"url": m.writeURL}},
	})
}

// reload makes the server read its configuration, and returns when it has.
func (m *member) reload() time.Time {
	const loaded = "Completed loading of configuration file"
	before := strings.Count(m.process.Output(), loaded)
	m.writeConfig()
	expect.NoError(m.t, m.process.Signal(syscall.SIGHUP))
	expect.EventuallyTrue(m.t, "the reload of "+m.name, func() bool { return strings.Count(m.process.Output(), loaded) > before })
	return time.Now()
}

// forgetTargets empties the server's discovery.
func (m *member) forgetTargets() { writeJSON(m.t, m.home, webJob+".json", []harness.Map{}) }

// writeBucketsAsFloats makes the server write le="1.0" for le="1". Prometheus 3 does that, and Debian's can imitate it.
func (m *member) writeBucketsAsFloats() {
	other := os.Getenv("HIGHLANDER_SITE_PROMETHEUS")
	m.program = cmp.Or(other, m.program)
	if other == "" {
		m.job["metric_relabel_configs"] = []harness.Map{
			{"source_labels": []string{"le"}, "regex": `(\d+)`, "target_label": "le", "replacement": "${1}.0"},
		}
	}
}

// checkTrueSum demands the true sum of all rates in each minute of a period. Where one version of a series ends and
// another begins, rate() extrapolates each by up to an interval, and a reload leaves as much without a scrape.
func (p *pair) checkTrueSum(during period) {
	p.t.Helper()
	during.from = during.from.Add(time.Minute)
	p.checkGraph("sum(rate("+p.selector("work_total")+"[1m]))", during, 0.75*trueRate, 1.25*trueRate)
}

// checkEachInterval demands a sample of so many series for each interval of a period. Each series may be off by slack.
func (p *pair) checkEachInterval(selector string, series int, during period, slack int) {
	p.t.Helper()
	intervals := int(during.until.Sub(during.from) / fastInterval)
	p.checkSamples(selector, during, series*(intervals-slack), series*(intervals+1+slack))
}

// waitTakeover waits until b is the current source.
func (p *pair) waitTakeover() {
	p.t.Helper()
	from := time.Now()
	hasTakenOver := p.watchFor(150*time.Second, func() bool { return p.group().Current == p.b.name })
	p.report(hasTakenOver, "after %.0f s the current source is %s; want b", time.Since(from).Seconds(), p.group().Current)
}
