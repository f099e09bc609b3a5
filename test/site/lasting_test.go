package site

import (
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// bucketsDiffer lets one server write le="1.0" for le="1". Then a misses two scrapes of a target.
func bucketsDiffer(p *pair, upgradedName string) {
	upgraded, _ := p.inOrder(upgradedName)
	upgraded.writeBucketsAsFloats()
	began := p.start()
	p.watch(acquaintance + 20*time.Second)
	p.estate.cut(p.a.name, 2*fastInterval, webServers("old")[0])
	p.watch(time.Minute)
	p.waitProblem("standby_withheld", "work_seconds_bucket", "job web")
	whole := period{began, p.settle()}

	buckets := p.selector("work_seconds_bucket")
	p99 := "histogram_quantile(0.99, sum by (le) (rate(" + buckets + "[1m])))"
	p.checkGraph(p99, period{began.Add(time.Minute), whole.until}, trueP99-0.01, trueP99+0.01)
	const series = webTargets * webBuckets
	p.checkGraph("count(count_over_time("+buckets+"[1m]))", whole, series, series)
	p.checkEachInterval(p.selector("work_total", `instance="old-0"`), 1, whole, 1)
	p.checkGraph("count("+p.selector("up")+" == 0)", whole, 0, 0)
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
	p.checkStandbyIsCounted()
	withheld := p.readCounters().Standby.Withheld
	p.report(withheld["only_on_standby"] > 0, "withheld: %v; want the buckets that only the standby has", withheld)
}

func eachScrapesItself(p *pair) {
	for _, m := range p.both() {
		m.otherJobs = []harness.Map{{
			"job_name": "prometheus", "scrape_interval": fastInterval.String(),
			"static_configs": []harness.Map{{"targets": []string{m.web}}},
		}}
	}
	began := p.start()
	healthy := period{began, p.watch(160 * time.Second)}
	p.checkProblemsAtMost(0)
	p.checkNoSwitchover()

	p.estate.cut(p.a.name, time.Hour, webServers("old")[0])
	p.waitTakeover()
	whole := period{began, p.settle()}
	p.checkEachInterval(p.selector("up", `job="prometheus"`), 2, healthy, 0)
	p.checkEachInterval(p.selector("work_total", `instance="old-0"`), 1, whole, 1)
	p.checkGraph("count("+p.selector("up")+" == 0)", whole, 0, 0)
}

func ruleEvaluators(p *pair) {
	for _, m := range p.both() {
		m.forgetTargets()
		m.rules = []harness.Map{
			{"record": "site:time:seconds", "expr": "vector(time())"},
			{"record": "site:budget:ratio", "expr": "vector(0.99)"},
			{"alert": "Watchdog", "expr": "vector(1)"},
		}
	}
	began := p.start()
	p.watch(problemDelay)
	whole := period{began, p.settle()}

	for _, metric := range []string{"site:time:seconds", "site:budget:ratio", "ALERTS"} {
		p.checkEachInterval(p.selector(metric), 1, whole, 0)
	}
	p.checkNoSwitchover()
	p.checkProblemsAtMost(0)
	p.checkStandbyIsCounted()
}

// tellApartBy replaces the replica label that highlander knows by another one.
func (p *pair) tellApartBy(label string) {
	for _, m := range p.both() {
		delete(m.externalLabels, "__replica__")
		m.externalLabels[label] = "prometheus-" + m.name
	}
}

// problemOfLabel is the kind of the problem that names a label in which the servers differ.
func (p *pair) problemOfLabel() string {
	if p.a.writeURL == namedURL(p.Nodes[0], p.a.name) {
		return "sources_differ"
	}
	return "source_unnamed"
}

// externalLabelDiffers gives each server its host name as the label environment, as a common Ansible role does.
func externalLabelDiffers(p *pair) {
	p.tellApartBy("environment")
	began := p.start()
	p.waitProblem(p.problemOfLabel(), "label environment", "stored twice", "sources.labels: [{group: cluster, replica: environment}]")
	p.watch(time.Until(began.Add(2 * time.Minute))) // the problem may come before b's samples are stored
	p.checkProblemsAtMost(1)
	p.checkNoSwitchover()
	doubled := time.Now().Add(-fillDelay)
	p.checkGraph("sum(rate("+p.selector("work_total")+"[30s]))", period{doubled, doubled}, 1.9*trueRate, 2.1*trueRate)

	p.Set("sources", "labels", []harness.Map{{"group": "cluster", "replica": "environment"}})
	p.Nodes[0].Reload()
	advised := p.watch(30 * time.Second)
	p.watch(30 * time.Second)
	after := period{advised, p.settle()}
	p.checkEachInterval(p.selector("work_total"), webTargets, after, 0)
	p.checkSamples(p.selector("work_total", `environment!=""`), after, 0, 0)
}

func replicaLabelIsUnknown(p *pair) {
	p.tellApartBy("replica")
	began := p.start()
	p.watch(problemDelay)
	whole := period{began, p.settle()}

	p.checkTrueSum(whole)
	p.checkEachInterval(p.selector("work_total"), webTargets, whole, 0)
	p.checkSamples(p.selector("up", `replica="prometheus-b"`), whole, 0, 0)
	p.waitProblem(p.problemOfLabel(), "replica: replica")
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
}
