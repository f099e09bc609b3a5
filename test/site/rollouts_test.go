package site

import (
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

// rolloutLag is how long a change takes to reach the second server.
const rolloutLag = 90 * time.Second

// relabelling is a change that gives all series of a server other labels.
type relabelling struct {
	apply         func(*member)
	matcher       string // selects the new versions of the series
	restartsQueue bool   // the server's own count of what it has sent begins again
}

var (
	newTargetLabel = relabelling{matcher: `team="shop"`, apply: func(m *member) {
		m.job["relabel_configs"] = []harness.Map{{"target_label": "team", "replacement": "shop"}}
	}}
	newJobName = relabelling{matcher: `job="shop"`, apply: func(m *member) {
		m.job["job_name"] = "shop"
	}}
	newExternalLabel = relabelling{matcher: `region="east"`, restartsQueue: true, apply: func(m *member) {
		m.externalLabels["region"] = "east"
	}}
)

func rollOutLabel(p *pair, firstName string, change relabelling) {
	first, second := p.inOrder(firstName)
	began := p.start()
	p.watch(acquaintance)
	reloaded := map[*member]time.Time{}
	for _, m := range []*member{first, second} {
		change.apply(m)
		reloaded[m] = m.reload()
		p.watch(rolloutLag)
	}
	end := p.settle()

	p.checkTrueSum(period{began, end})
	// A reload moves the moments of the scrapes, and the new targets wait for the discovery.
	p.checkEachInterval(p.selector("work_total"), webTargets, period{began, end}, 2)
	// The current source decides what a series is called.
	renamed := p.selector("work_total", change.matcher)
	p.checkSamples(renamed, period{began, reloaded[p.a].Add(-fastInterval)}, 0, 0)
	p.checkEachInterval(renamed, webTargets, period{reloaded[p.a].Add(discovery + 2*fastInterval), end}, 0)
	p.checkNoTargetIsFalselyDown(period{began, end})
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
	p.checkNoProblemIsLeft()
	if !change.restartsQueue {
		p.checkStandbyIsCounted()
	}
}

// checkNoTargetIsFalselyDown demands that the storage never shows more targets as down than the database of a does.
// That is usually none. But when a reload renames a job, Prometheus cancels its running scrapes and records up = 0 for them.
func (p *pair) checkNoTargetIsFalselyDown(during period) {
	p.t.Helper()
	own := p.graph(p.a.database, "count(up == 0)", during)
	var mostOwn, mostExtra float64
	for i, stored := range p.graph(p.prometheus, "count("+p.selector("up")+" == 0)", during) {
		mostOwn, mostExtra = max(mostOwn, own[i]), max(mostExtra, stored-own[i])
	}
	p.report(mostExtra == 0, "a has up to %.0f targets down, and the storage up to %.0f more; want no more", mostOwn, mostExtra)
}

func (p *pair) checkNoProblemIsLeft() {
	p.t.Helper()
	if !p.watchFor(time.Minute, func() bool { return len(p.Status().Problems) == 0 }) {
		p.t.Errorf("the servers are alike again, and these problems stay: %+v", p.Status().Problems)
	}
}

func rollOutLongerInterval(p *pair, firstName string) {
	first, second := p.inOrder(firstName)
	began := p.start()
	p.watch(acquaintance)
	reloaded := map[*member]time.Time{}
	for _, m := range []*member{first, second} {
		m.job["scrape_interval"] = interval.String()
		reloaded[m] = m.reload()
		p.watch(rolloutLag)
	}
	end := p.settle()

	// The current source's first two longer distances look like holes. The first scrape comes within one interval.
	unclear := period{reloaded[p.a].Add(-fastInterval), reloaded[p.a].Add(3 * interval)}
	work := p.selector("work_total")
	p.t.Logf("around the reload of a, the storage has %d samples of %d series, and a has %d",
		p.countSamples(p.victoria, work, unclear), webTargets, p.countSamples(p.a.database, "work_total", unclear))
	for _, during := range []period{{began, unclear.from}, {unclear.until, end}} {
		own := p.countSamples(p.a.database, "work_total", during)
		p.checkSamples(work, during, own, own)
	}
	p.checkTrueSum(period{began, end})
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
	p.checkStandbyIsCounted()
}

const addedRule = "job:work:rate1m"

// tidyUp removes the first target, drops a metric and adds a rule. It returns a time at which all that is in effect.
func (m *member) tidyUp() time.Time {
	m.discover(webServers("old")[1:])
	m.job["metric_relabel_configs"] = []harness.Map{{"action": "drop", "source_labels": []string{"__name__"}, "regex": "cache_entries"}}
	m.rules = []harness.Map{{"record": addedRule, "expr": "sum by (job) (rate(work_total[1m]))"}}
	return m.reload().Add(discovery + 2*fastInterval)
}

func standbyMissesReload(p *pair) {
	p.start()
	p.watch(acquaintance)
	changed := p.a.tidyUp()
	p.waitProblem("sources_differ", "The configuration of b differs", addedRule, "cache_entries", "1 target of job web")
	after := period{changed, p.settle()}

	const kept = `instance!="old-0"`
	p.checkEachInterval(p.selector(addedRule), 1, after, 0)
	p.checkEachInterval(p.selector("work_total", kept), webTargets-1, after, 0)
	p.checkSamples(p.selector("cache_entries", kept), after, 0, 0)
	p.checkGraph("count("+p.selector("cache_entries", kept)+")", after, 0, 0)
	// A target that a has removed cannot be told from one that its discovery has lost.
	p.checkEachInterval(p.selector("work_total", `instance="old-0"`), 1, after, 0)
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
	p.checkStandbyIsCounted()
}

func currentMissesReload(p *pair) {
	began := p.start()
	p.watch(acquaintance)
	p.b.tidyUp()
	p.watch(3 * time.Minute)
	whole := period{began, p.settle()}

	p.checkEachInterval(p.selector("work_total"), webTargets, whole, 0)
	p.checkEachInterval(p.selector("cache_entries"), webTargets, whole, 0)
	p.checkSamples(p.selector(addedRule), whole, 0, 0)
	p.checkNoSwitchover()
	p.report(len(p.problems) > 0, "%d problems; want one", len(p.problems))
	p.checkProblemsAtMost(1)
	p.checkStandbyIsCounted()
}

// replacePods replaces all targets, and tells only one server. The old ones respond for 20 s more, until the time that
// it returns.
func (p *pair) replacePods(informed *member) time.Time {
	p.start()
	p.watch(acquaintance)
	informed.discover(webServers("new"))
	gone := p.watch(20 * time.Second)
	p.estate.cut("", time.Hour, webServers("old")...)
	return gone
}

const (
	oldPods = `instance=~"old-.*"`
	newPods = `instance=~"new-.*"`
)

func discoveryOfStandbyIsStuck(p *pair) {
	gone := p.replacePods(p.a)
	p.watch(150 * time.Second)
	end := p.settle()

	p.checkGraph("count("+p.selector("up")+" == 0)", period{gone.Add(-time.Minute), end}, 0, 0)
	for _, metric := range []string{"up", "work_total"} {
		p.checkGraph("count("+p.selector(metric, oldPods)+")", period{gone.Add(2 * fastInterval), end}, 0, 0)
	}
	p.checkEachInterval(p.selector("work_total", newPods), webTargets, period{gone, end}, 0)
	p.checkNoSwitchover()
	p.checkProblemsAtMost(1)
	p.checkStandbyIsCounted()
}

func discoveryOfCurrentIsStuck(p *pair) {
	gone := p.replacePods(p.b)
	p.waitTakeover()
	tookOver := time.Now()
	p.watch(time.Minute)
	end := p.settle()

	p.checkEachInterval(p.selector("work_total", newPods), webTargets, period{gone.Add(-discovery), end}, 1)
	// While a is current, its up = 0 is what the storage would have got without highlander.
	p.checkGraph("count("+p.selector("up", oldPods)+")", period{tookOver.Add(30 * time.Second), end}, 0, 0)
	p.report(len(p.Status().Problems) <= 1, "%d problems at the end; want at most one", len(p.Status().Problems))
}
