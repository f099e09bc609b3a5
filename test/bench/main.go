// Command bench compares the whole highlander binary with Debian's vmagent on the same traffic, and measures what happens with a large
// backlog: restart, a joiner, draining, memory. Runs alternate, so that a slow moment of the machine hits both; ratios of one run count,
// absolute figures do not. `make bench` runs it.
package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

type options struct {
	rounds      int
	requests    int
	connections int
	pace        int
	backlog     int64
	joiner      int64
	far         int
	outage      time.Duration
	rate        int
	lasting     time.Duration
	link        linkOptions
	congestion  string
	series      int
	programs    string
	stretch     string
	congested   congestedOptions
}

// seriesRows has the numbers of series with which a scenario runs, one after the other.
var seriesRows = map[string][]int{
	"cpu": {2000, 16_000, manySeries}, "most": {16_000, manySeries}, "far": {2000, manySeries}, "outage": {2000, manySeries},
	"refused": {2000, 200_000, manySeries},
}

// chosen returns the competitors that the flag -programs names.
func (o options) chosen(list []competitor) []competitor {
	return slices.DeleteFunc(list, func(c competitor) bool {
		return o.programs != "" && !slices.Contains(strings.Split(o.programs, ";"), c.name)
	})
}

func main() {
	var o options
	var binary, scenarios string
	flag.StringVar(&binary, "highlander", "", "the binary; built if empty")
	flag.StringVar(&scenarios, "scenarios", "comparison,servers,steady,groups,burst,relabel,labelmap,metadata,dead-letters,destinations,convert,histograms,idle,idle-destinations,quick-start,silent,disk,wear,drain,large,cpu,standby,backlog,joiner,far,refused,outage,lasting,link,fills,single,pair,pairs,most,sizes,site,lossy,flaky,congested,zstd,compact,compact-backlog,compact-cost,apart,failover,regroup,million,witness,witness-link,overload,slow,verify,refill", "which to run")
	flag.IntVar(&o.rounds, "rounds", 3, "rounds of the comparison")
	flag.IntVar(&o.requests, "requests", 1000, "requests of a run of the comparison, 2000 samples each")
	flag.IntVar(&o.pace, "pace", 200, "requests per second of each source of a pair, beside a standby")
	flag.IntVar(&o.connections, "connections", 8, "connections that send at once")
	flag.Int64Var(&o.backlog, "backlog", 2<<30, "bytes of the backlog before a restart and a drain")
	flag.Int64Var(&o.joiner, "joiner", 1<<30, "bytes of the backlog that a joiner takes over")
	flag.IntVar(&o.far, "far", 60, "seconds of traffic to a sink that is far away")
	flag.DurationVar(&o.outage, "outage", 30*time.Second, "how long that sink takes nothing at first, in the scenario outage")
	flag.IntVar(&o.rate, "rate", 150_000, "samples per second of each source of the lasting pair")
	flag.DurationVar(&o.lasting, "lasting", 10*time.Minute, "how long the scenarios lasting and apart send")
	flag.IntVar(&o.series, "series", 0, "series in cpu, most, far, outage and refused, from 2000 to 2000000; 0: a row for several numbers")
	flag.StringVar(&o.programs, "programs", "", `who runs in servers, large, cpu, far, outage, refused, most, regroup, million, congested and failover, such as "vmagent;standalone"; empty: all`)
	flag.StringVar(&o.congestion, "congestion", "cubic", "TCP's congestion control in the scenarios lossy and apart")
	flag.StringVar(&o.stretch, "stretch", "1,10", "how many days verify compares, and how many hours refill sends; a row for each")
	o.link.defineFlags()
	o.congested.defineFlags()
	flag.Parse()
	os.Exit(harness.OnStage(func(s *harness.Stage) {
		if binary != "" {
			expect.NoError(s, os.Setenv("HIGHLANDER_BINARY", binary))
		}
		for _, scenario := range strings.Split(scenarios, ",") {
			run, ok := map[string]func(*harness.Stage, options){"cpu": measureCPU, "standby": measureStandby, "backlog": measureBacklog, "joiner": measureJoiner, "far": measureFarStorage, "refused": measureRefusedSeries, "outage": measureOutage, "lasting": measureLastingPair, "link": measureBadLink,
				"fills": measureFills, "single": measureSingleSource, "pair": measurePairAgainstRelease, "pairs": measureManyPairs, "most": measureMost, "sizes": measureSizes, "site": measureSmallSite,
				"servers": measureRealPair, "idle": measureIdle, "disk": measureDisk, "drain": measureDrain, "large": measureLargePair,
				"steady": measureSteadyPair, "groups": measureGroups, "burst": measureBurst,
				"relabel": measureRelabelling, "destinations": measureDestinations, "convert": measureConversion,
				"labelmap": measureLabelMap, "metadata": measureMetadata, "dead-letters": measureDeadLetters,
				"overload": measureOverload, "slow": measureSlowJob, "regroup": measureRegrouping, "million": measureMillion,
				"compact": measureCompactLive, "compact-backlog": measureCompactBacklog, "compact-cost": measureCompactCost,
				"congested": measureCongestedLink, "zstd": measureZstdLive, "wear": measureWear, "witness": measureWitness,
				"idle-destinations": measureIdleDestinations, "quick-start": measureQuickStart,
				"flaky": measureFlakyLink, "witness-link": measureWitnessLink,
				"comparison": measureComparison, "silent": measureSilentGroups, "histograms": measureHistograms,
				"lossy": measureLossyLink, "apart": measureNodesApart, "failover": measureFailover, "verify": measureVerify, "refill": measureRefill}[scenario]
			if !ok {
				s.Fatalf("unknown scenario %q: want comparison, servers, steady, groups, burst, relabel, labelmap, metadata, dead-letters, destinations, convert, histograms, idle, idle-destinations, quick-start, silent, disk, wear, drain, large, cpu, standby, backlog, joiner, far, refused, outage, lasting, link, fills, single, pair, pairs, most, sizes, site, lossy, flaky, congested, zstd, compact, compact-backlog, compact-cost, apart, failover, regroup, million, witness, witness-link, overload, slow, verify or refill", scenario)
			}
			rows := seriesRows[scenario]
			if o.series > 0 || rows == nil {
				rows = []int{min(max(o.series, seriesPerRequest), manySeries)}
			}
			for _, series := range rows {
				row := o
				row.series = series
				run(s, row)
			}
		}
	}))
}

// sourceAQuery is the part of a write URL that names source a of group "bench".
const sourceAQuery = "?highlander_group=bench&highlander_source=a"

// replicaName is a replica label of usual length.
const replicaName = "prometheus-k8s-0"

// competitor is a program, or a cluster, whose CPU time is compared with others on the same traffic.
type competitor struct {
	name    string
	replica string
	start   func(s *harness.Stage, sink *sink) system
	base    string // name of the competitor with which the CPU time is compared
	aim     float64
	share   float64 // of a pair's samples that it must pass on
}

// system is a running competitor: the URL that takes its writes, and the processes whose CPU time counts.
type system struct {
	write     string
	processes []*harness.Process
	cluster   *harness.Cluster // nil unless systemOf has made it
}

func competitors() []competitor {
	return []competitor{
		{name: "vmagent", start: startVMAgent(false)},
		{name: "standalone", start: startNodes(1), base: "vmagent", aim: 0.5},
		{name: "three nodes", start: startNodes(3), base: "vmagent", aim: 1.5},
		{name: "vmagent, replica label", replica: replicaName, start: startVMAgent(false)},
		{name: "vmagent, replica label dropped", replica: replicaName, start: startVMAgent(true)},
		{name: "standalone, replica label", replica: replicaName, start: startNodes(1), base: "vmagent, replica label", aim: 0.8},
	}
}

// startVMAgent starts vmagent with its defaults. If drop is true, a relabelling rule removes the replica label.
func startVMAgent(drop bool) func(*harness.Stage, *sink) system {
	return func(s *harness.Stage, to *sink) system {
		var extra []string
		if drop {
			extra = append(extra, "-remoteWrite.relabelConfig="+writeRelabelFile(s))
		}
		p, write := harness.StartVMAgent(s, to.url(), extra...)
		return system{write: write, processes: []*harness.Process{p}}
	}
}

func writeRelabelFile(s *harness.Stage) string {
	file := s.TempDir() + "/relabel.yml"
	expect.NoError(s, os.WriteFile(file, []byte("- action: labeldrop\n  regex: __replica__\n"), 0o644))
	return file
}

// startNodes starts n highlander nodes. Sources write to the leader.
func startNodes(n int, change ...func(*harness.Cluster)) func(*harness.Stage, *sink) system {
	return func(s *harness.Stage, to *sink) system {
		return systemOf(startCluster(s, n, to, change...))
	}
}

func systemOf(c *harness.Cluster) system {
	sys := system{write: c.Leader().WriteURL(), cluster: c}
	for _, node := range c.Nodes {
		sys.processes = append(sys.processes, node.Process)
	}
	return sys
}

func startCluster(s *harness.Stage, n int, to *sink, change ...func(*harness.Cluster)) *harness.Cluster {
	c := harness.NewCluster(s, n, harness.Map{"name": "sink", "url": to.url()})
	c.Set("standby", "buffer_bytes", "1GiB") // no request of a standby is refused, however many there are
	if n == 1 {
		c.Set("cluster", "join", []string{})
	}
	for _, apply := range change {
		apply(c)
	}
	c.Start().WaitReady()
	return c
}

// figure holds the costs of one run.
type figure struct {
	cpu     float64 // microseconds per sample, user and system, of all processes
	seconds float64
	rss     int64 // peak of the largest process
}

// measureCPU compares the CPU time of all competitors. Each of them runs in turn, several times.
func measureCPU(s *harness.Stage, o options) {
	figures := map[string][]figure{}
	list := o.chosen(competitors())
	fmt.Printf("a burst of %d series:\n", o.series)
	for round := range o.rounds {
		for _, c := range list {
			var f figure
			if code := harness.OnStage(func(inner *harness.Stage) { f = measureCompetitor(inner, c, o, round) }); code != 0 {
				s.Fatalf("%s failed", c.name)
			}
			figures[c.name] = append(figures[c.name], f)
			fmt.Printf("round %d  %-32s %6.3f µs/sample  %5.1f s  peak RSS %4d MiB\n", round+1, c.name, f.cpu, f.seconds, f.rss>>20)
		}
	}
	fmt.Printf("\n%-32s %14s %10s %8s %10s\n", "", "CPU µs/sample", "ratio", "aim", "peak RSS")
	for _, c := range list {
		cpu := median(figures[c.name], func(f figure) float64 { return f.cpu })
		rss := median(figures[c.name], func(f figure) float64 { return float64(f.rss) })
		ratio, aim := "", ""
		if figures[c.base] != nil {
			ratio = fmt.Sprintf("%.2f", medianRatio(figures[c.name], figures[c.base]))
			aim = fmt.Sprintf("%.1f", c.aim)
		}
		fmt.Printf("%-32s %14.3f %10s %8s %6.0f MiB\n", c.name, cpu, ratio, aim, rss/(1<<20))
	}
	if own, other := figures["standalone, replica label"], figures["vmagent, replica label dropped"]; own != nil && other != nil {
		fmt.Printf("with a replica label, against a vmagent that removes it too: %.2f\n", medianRatio(own, other))
	}
	fmt.Println()
}

// medianRatio compares the CPU time of two competitors. It takes the ratio of each pair of neighbouring runs, and returns the median.
func medianRatio(a, b []figure) float64 {
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i].cpu / b[i].cpu
	}
	slices.Sort(ratios)
	return ratios[len(ratios)/2]
}

func median(list []figure, of func(figure) float64) float64 {
	values := make([]float64, len(list))
	for i, f := range list {
		values[i] = of(f)
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// measureCompetitor sends the traffic through one competitor, until the sink has all of it.
func measureCompetitor(s *harness.Stage, c competitor, o options, round int) figure {
	to := newSink(s)
	sys := c.start(s, to)
	t := newTraffic(c.replica, int64(round)).withSeries(o.series)
	bodies := make([][]byte, o.requests)
	for i := range bodies {
		bodies[i] = t.body(i)
	}
	before := cpuSeconds(s, sys.processes)
	started := time.Now()
	sendRequests(s, sys.write+sourceAQuery, o.connections, len(bodies), 0, func(i int) []byte { return bodies[i] })
	want := int64(o.requests * seriesPerRequest)
	expect.Eventually(s, "every sample at the sink", func() error {
		if got := to.samples(); got < want {
			return fmt.Errorf("%d of %d samples", got, want)
		}
		return nil
	})
	seconds := time.Since(started).Seconds()
	// Work after the last answer, such as commits of cursors, counts as well.
	time.Sleep(time.Second)
	used := cpuSeconds(s, sys.processes) - before
	return figure{cpu: used * 1e6 / float64(want), seconds: seconds, rss: peakRSS(s, sys.processes)}
}
