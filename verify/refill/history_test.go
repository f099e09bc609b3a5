package refill_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"github.com/prometheus/prometheus/model/value"
	"github.com/zeebo/xxh3"
	"go.yaml.in/yaml/v3"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// A history lasts an hour. Its times are milliseconds since 1970.
const (
	second   = 1000
	minute   = 60 * second
	interval = 15 * second
	length   = 60 * minute
)

var staleMarker = math.Float64frombits(value.StaleNaN)

// scrape has what a server wrote for one target, or for its rules, at one time.
type scrape struct {
	server  int
	at      int64
	samples []record
}

// record is a sample with the labels that it has in a server's database.
type record struct {
	compare.Sample
	own    labels.Labels
	server int
}

func (r record) metric() string { return r.own.Get("__name__") }
func (r record) job() string    { return r.own.Get("job") }
func (r record) isRule() bool   { return r.metric() == "ALERTS" || r.metric() == "site:load" }

// target is something that both servers scrape. The rules are modelled as one more target.
type target struct {
	life    compare.Period
	offsets [2]int64
	// expose returns the samples that a server reads at a time.
	expose func(server int, at int64) []record
}

// site is a pair of servers with its past, and with what highlander has delivered of it.
type site struct {
	*rand.Rand
	name  string
	whole compare.Period
	story []string

	targets   []target
	down      [2]compare.Period
	first     int     // the server that is current at the start
	switches  []int64 // the times at which the other one takes over
	emptiedAt [2]int64

	today, earlier settings
	earlierIn      compare.Period // when the earlier settings were in force
	isWidened      bool
	movesInstance  bool // the settings change, and a change of labels comes together with one of instance
	lossIn         compare.Period
	isLost         func(record) bool
	shardLag       func(record) int64 // how much earlier than lossIn a series is lost; it may be nil
	isLossOfJob    bool               // it takes an `up`, or a whole metric of a job
	isLostToo      func(record) bool  // at any time; it may be nil
	// play leaves out the scrapes from scrapedTo on, and delivers none from sentTo on. Each may be 0.
	scrapedTo, sentTo int64

	servers   [2]*database
	delivered *database // by the servers' own labels
	lost      []record
}

// settings is the part of a server's configuration that decides what is sent.
type settings struct {
	convertsNHCB bool
	sendsNative  bool
	message      string // protobuf_message
	mode         string
	features     string                      // --enable-feature; without any, the server shows neither flags nor types
	types        map[string]model.MetricType // by family
	external     map[string]string
	rules        []*relabel.Config
}

// apply returns the labels under which a series is stored; they are empty if it is dropped.
func (s settings) apply(own labels.Labels) labels.Labels {
	b := labels.NewBuilder(own)
	for name, text := range s.external {
		b.Set(name, text)
	}
	if !relabel.ProcessBuilder(b, s.rules...) {
		return labels.EmptyLabels()
	}
	return b.Labels()
}

func (s *settings) addRule(text string) {
	rule := new(relabel.Config)
	if err := yaml.Unmarshal([]byte(text), rule); err != nil {
		panic(err)
	}
	rule.NameValidationScheme = model.UTF8Validation
	s.rules = append(s.rules, rule)
}

func newSite(random *rand.Rand, label, name string, whole compare.Period) *site {
	s := &site{Rand: random, name: name, whole: whole, first: random.IntN(2), isLost: func(record) bool { return false }}
	s.today.external = map[string]string{label: name}
	s.earlier.external = map[string]string{label: name}
	s.tell("server %d is current", s.first)
	s.addTargets()
	return s
}

func (s *site) tell(format string, args ...any) {
	s.story = append(s.story, fmt.Sprintf(format, args...))
}

// clock gives a time as it is shown in a story.
func (s *site) clock(t int64) time.Duration { return time.Duration(t-s.whole.From) * time.Millisecond }

func (s *site) span(p compare.Period) string {
	return fmt.Sprint("from ", s.clock(p.From), " to ", s.clock(p.To))
}

func (s *site) oneIn(n int) bool { return s.IntN(n) == 0 }

// between returns a time between two minutes of the history.
func (s *site) between(from, to int64) int64 {
	return s.whole.From + from*minute + s.Int64N((to-from)*minute)
}

// metric gives the sample that a server reads of a series at a time, or the zero value.
type metric struct {
	pairs []string
	read  func(server int, at int64) compare.Sample
}

func (s *site) counter(pairs ...string) metric {
	start, rate := s.Int64N(1e6), 1+s.Int64N(9)
	return metric{pairs, func(_ int, at int64) compare.Sample {
		return compare.Sample{T: at, V: float64(start + rate*(at-s.whole.From+minute)/100)}
	}}
}

func (s *site) gauge(pairs ...string) metric {
	seed := s.Int64N(1e6)
	return metric{pairs, func(_ int, at int64) compare.Sample {
		return compare.Sample{T: at, V: float64((at + seed) * 7919 % 1009)}
	}}
}

func constant(pairs ...string) metric {
	return metric{pairs, func(_ int, at int64) compare.Sample { return compare.Sample{T: at, V: 1} }}
}

func (s *site) addTarget(job, instance string, life compare.Period, metrics ...metric) {
	metrics = append(metrics, constant("up"))
	var sets []labels.Labels
	for _, m := range metrics {
		sets = append(sets, labels.FromStrings(append([]string{"job", job, "instance", instance, "__name__"}, m.pairs...)...))
	}
	expose := func(server int, at int64) (list []record) {
		for i, m := range metrics {
			if sample := m.read(server, at); sample.T != 0 {
				list = append(list, record{sample, sets[i], server})
			}
		}
		return list
	}
	s.targets = append(s.targets, target{life, [2]int64{s.Int64N(interval), s.Int64N(interval)}, expose})
}

func (s *site) addTargets() {
	for _, host := range []string{"db:9100", "web:9100"} {
		s.addTarget("node", host, s.whole, s.counter("cpu_total", "mode", "user"), s.counter("cpu_total", "mode", "idle"),
			s.gauge("load"), constant("info", "id", host))
	}
	if s.oneIn(2) {
		s.addExporterWithTimestamps()
	}
	if s.oneIn(2) {
		s.tell("pods are replaced")
		for from, n := s.whole.From, 0; from < s.whole.To; n++ {
			life := compare.Period{From: from, To: from + 4*minute + s.Int64N(25*minute)}
			s.addTarget("pods", fmt.Sprintf("pod-%d:80", n), life, s.counter("requests_total"), s.gauge("load"))
			from = life.To
		}
	}
	if s.oneIn(2) {
		s.addSelfScrape()
	}
	if s.oneIn(2) {
		s.addRules()
	}
}

// addExporterWithTimestamps adds a target that collects at its own, uneven pace, as cAdvisor does.
func (s *site) addExporterWithTimestamps() {
	s.tell("an exporter sets timestamps")
	var collected []int64
	for t := s.whole.From - 20*second; t < s.whole.To; t += 8*second + s.Int64N(12*second) {
		collected = append(collected, t)
	}
	usage := s.counter()
	s.addTarget("cadvisor", "db:8080", s.whole, metric{[]string{"usage_total", "id", "/"}, func(server int, at int64) compare.Sample {
		i, _ := slices.BinarySearch(collected, at)
		return usage.read(server, collected[i-1])
	}})
}

func (s *site) addSelfScrape() {
	s.tell("each server scrapes itself")
	started := [2]int64{s.between(-600, -1), s.between(-600, -1)}
	s.addTarget("prometheus", "localhost:9090", s.whole, metric{[]string{"appended_total"}, func(server int, at int64) compare.Sample {
		since := started[server]
		if restart := s.down[server].To; restart > 0 && at >= restart {
			since = restart
		}
		return compare.Sample{T: at, V: float64(at - since)}
	}})
}

// addRules adds a recording rule, an alert that flaps differently on each server, and one that fires only on one.
func (s *site) addRules() {
	s.tell("there are rules and alerts")
	load, rule := s.gauge(), labels.FromStrings("__name__", "site:load")
	flapping := labels.FromStrings("__name__", "ALERTS", "alertname", "Flapping", "job", "node", "instance", "db:9100")
	lonely := labels.FromStrings("__name__", "ALERTS", "alertname", "Lonely")
	lonelyOn, lonelyIn := s.IntN(2), compare.Period{From: s.between(5, 25), To: s.between(26, 55)}
	offsets := [2]int64{s.Int64N(interval), s.Int64N(interval)}
	if s.oneIn(2) { // as with the same rule file on both
		offsets[1] = offsets[0]
	}
	s.targets = append(s.targets, target{s.whole, offsets, func(server int, at int64) []record {
		list := []record{{load.read(server, at), rule, server}}
		if xxh3.HashString(fmt.Sprint(server, at))%3 > 0 {
			list = append(list, record{compare.Sample{T: at, V: 1}, flapping, server})
		}
		if server == lonelyOn && lonelyIn.Has(at) {
			list = append(list, record{compare.Sample{T: at, V: 1}, lonely, server})
		}
		return list
	}})
}

const dropPort = `{source_labels: [instance], regex: "(.*):.*", target_label: instance}`

// changeSettings gives the servers other labels or rules for a part of their past.
func (s *site) changeSettings() {
	s.earlierIn = compare.Period{To: s.between(20, 52)}
	if s.oneIn(4) {
		rule := []string{
			`{action: drop, source_labels: [__name__], regex: load}`,
			`{action: keep, source_labels: [__name__], regex: ".*_total"}`,
			`{action: drop, source_labels: [mode], regex: idle}`,
		}[s.IntN(3)]
		s.earlier.addRule(rule)
		s.isWidened = true
		s.tell("the filter %s holds until %s", rule, s.clock(s.earlierIn.To))
		return
	}
	if s.oneIn(4) { // the change was taken back
		s.earlierIn.From = s.between(5, 17)
	}
	changed, when := &s.today, "today"
	if s.oneIn(3) {
		changed, when = &s.earlier, "earlier"
	}
	change := []string{
		"region", "region zone", "a new value",
		`{action: labeldrop, regex: id}`,
		`{source_labels: [job], regex: node, target_label: team, replacement: ops}`,
		dropPort,
	}[s.IntN(6)]
	switch {
	case change == "a new value":
		s.earlier.external["env"], s.today.external["env"] = "test", "prod"
	case strings.HasPrefix(change, "{"):
		changed.addRule(change)
	default:
		for name := range strings.FieldsSeq(change) {
			changed.external[name] = "north"
		}
	}
	if s.movesInstance && change != dropPort {
		changed.addRule(dropPort)
		change += " and " + dropPort
	}
	s.tell("only %s: %s; earlier is %s", when, change, s.span(compare.Period{From: max(s.earlierIn.From, s.whole.From), To: s.earlierIn.To}))
}

// lose takes samples away on their way to the storage, and says whether that is a gap of the whole group.
func (s *site) lose() (isGap bool) {
	s.lossIn.From = s.between(6, 30)
	s.lossIn.To = s.lossIn.From + minute + s.Int64N(22*minute)
	selector := []string{
		"all", "all", "all", "the beginning", `up{instance="db:9100"}`, `{instance="web:9100"}`, `cpu_total`,
		`{__name__=~"requests_total|usage_total|site:load"}`, `cpu_total{instance="web:9100",mode="user"}`,
	}[s.IntN(9)]
	s.isLossOfJob = !strings.Contains(selector, "mode")
	var matchers []*labels.Matcher
	switch selector {
	case "the beginning":
		s.lossIn.From = s.whole.From - minute
	case "all":
	default:
		matchers = expect.Value(config.ParseSelector(selector))
	}
	s.isLost = func(r record) bool { return fetch.Matches(r.own, matchers) }
	s.tell("%s is lost %s", selector, s.span(s.lossIn))
	return matchers == nil
}

// addEvents chooses all that happens to the site.
func (s *site) addEvents() {
	if s.oneIn(2) || s.movesInstance {
		s.changeSettings()
	}
	isGap := !s.oneIn(3) && s.lose()
	if s.oneIn(6) {
		const allowList = `{action: keep, source_labels: [__name__], regex: ".*_total|load|ALERTS"}`
		s.today.addRule(allowList)
		s.earlier.addRule(allowList)
		s.isLossOfJob = s.isLossOfJob && isGap
		s.tell("an allow-list drops up")
	}
	for server, at := s.IntN(2), s.between(5, 35); s.down[server].To == 0 && s.oneIn(2); server = 1 - server {
		down := compare.Period{From: at, To: at + 20*second + s.Int64N(4*minute)}
		s.down[server] = down
		s.tell("server %d is down %s", server, s.span(down))
		isUnnoticed := isGap && s.lossIn.Has(down.From) && s.lossIn.Has(down.To+interval)
		if s.currentAt(at) == server && !isUnnoticed {
			s.switches = append(s.switches, at)
		}
		at = down.To + 20*second + s.Int64N(5*minute)
	}
	if s.oneIn(4) {
		server := s.IntN(2)
		s.emptiedAt[server] = s.between(20, 56)
		s.tell("the disk of server %d is emptied at %s", server, s.clock(s.emptiedAt[server]))
	}
}

func (s *site) currentAt(t int64) int {
	passed, _ := slices.BinarySearch(s.switches, t)
	return (s.first + passed) % 2
}

// scrapesOf returns a server's scrapes of a target, with the stale markers that Prometheus writes.
func (s *site) scrapesOf(g target, server int) (list []scrape) {
	var previous []record
	for at := s.whole.From + g.offsets[server]; at < cmp.Or(s.scrapedTo, s.whole.To); at += interval {
		if s.down[server].Has(at) {
			previous = nil // a server that starts does not know which series it had
			continue
		}
		var exposed []record
		if g.life.Has(at) {
			exposed = g.expose(server, at)
		}
		samples := exposed
		for _, old := range previous {
			if !slices.ContainsFunc(exposed, func(r record) bool { return labels.Equal(r.own, old.own) }) {
				samples = append(samples, record{compare.Sample{T: at, V: staleMarker}, old.own, server})
			}
		}
		previous = exposed
		if len(samples) > 0 {
			list = append(list, scrape{server, at, samples})
		}
	}
	return list
}

// play fills the servers' databases and the storage.
func (s *site) play(storage *database) {
	s.servers, s.delivered = [2]*database{{}, {}}, &database{}
	for _, g := range s.targets {
		scrapes := append(s.scrapesOf(g, 0), s.scrapesOf(g, 1)...)
		slices.SortStableFunc(scrapes, func(a, b scrape) int { return cmp.Compare(a.at, b.at) })
		var last int64
		for _, one := range scrapes {
			for _, r := range one.samples {
				if one.at >= s.emptiedAt[one.server] {
					s.servers[one.server].add(r.own, r.Sample)
				}
			}
			// A backfill brings the new server's scrapes since the old one's last.
			if one.server == s.currentAt(max(one.at, last+interval)) && one.at-last >= interval/2 {
				last = one.at
				s.deliver(one, storage)
			}
		}
	}
}

// isSkipped says whether a server leaves an old timestamp of a scrape out, because it has started since.
func (s *site) isSkipped(r record, scraped int64) bool {
	started := s.down[r.server].To
	return r.metric() == "aws_requests" && r.T < started && scraped >= started
}

func (s *site) deliver(one scrape, storage *database) {
	inForce := s.today
	if s.earlierIn.Has(one.at) {
		inForce = s.earlier
	}
	for _, r := range one.samples {
		lossIn := s.lossIn
		if s.shardLag != nil {
			lossIn.From -= s.shardLag(r)
		}
		switch name := inForce.apply(r.own); {
		case name.IsEmpty(), s.sentTo != 0 && one.at >= s.sentTo:
		case lossIn.Has(one.at) && s.isLost(r), s.isLostToo != nil && s.isLostToo(r), s.isSkipped(r, one.at):
			s.lost = append(s.lost, r)
		default:
			storage.add(name, r.Sample)
			s.delivered.add(r.own, r.Sample)
		}
	}
}
