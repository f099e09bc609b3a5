package main

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var regroupRows = flag.String("regroup.rows",
	"80000/50/1/1280,200000/50/1/1280,200000/50/1/5120,1000000/50/1/5120,1000000/25/4/5120,"+
		"1000000/50/1/2048,1000000/25/4/2048,1000000/6/1/1280,2000000/25/1/5120",
	"the rows of the scenario regroup, each as series/scrapes/shards/MiB of the node")

// regroupRow is a backlog of one server, and the memory limit of the node that delivers it.
type regroupRow struct{ series, scrapes, shards, limitMiB int }

// smallSiteMax is the most series with which the last release runs too, and with which the node is not told the storage's
// window. Learning that costs a scrape at full size.
const smallSiteMax = 200_000

// measureRegrouping measures the bytes and the memory with which one node delivers backlogs of many series.
func measureRegrouping(s *harness.Stage, o options) {
	for text := range strings.SplitSeq(*regroupRows, ",") {
		var row regroupRow
		_, err := fmt.Sscanf(text, "%d/%d/%d/%d", &row.series, &row.scrapes, &row.shards, &row.limitMiB)
		if err != nil || min(row.series, row.scrapes, row.shards, row.limitMiB) < 1 || row.scrapes > checkedScrapesMax {
			s.Fatalf("row %q: want series/scrapes/shards/MiB, with up to %d scrapes", text, checkedScrapesMax)
		}
		fmt.Printf("%d series, %d scrapes, %d shards, a node with %d MiB, 20 Mbit/s:\n", row.series, row.scrapes, row.shards, row.limitMiB)
		site, programs := newCheckedSite(row.series), []competitor{{name: "this"}}
		if row.series <= smallSiteMax {
			programs = append(programs, competitor{name: lastRelease})
		}
		for _, c := range o.chosen(programs) {
			onOwnStage(s, func(s *harness.Stage) { row.deliver(s, site, c.name) })
		}
	}
}

// limitMemory gives a node the GOMEMLIMIT that it would choose in a container.
func limitMemory(n *harness.Node, mib int) {
	n.Prefix = []string{"env", fmt.Sprintf("GOMEMLIMIT=%dMiB", mib*9/10)}
}

func (row regroupRow) deliver(s *harness.Stage, site *checkedSite, program string) {
	site.start = time.Now().Add(-time.Duration(row.scrapes) * checkedInterval)
	sink := startCheckedSink(s, site)
	destination := harness.Map{"name": "sink", "url": sink.url()}
	if row.series > smallSiteMax {
		destination["out_of_order_time_window"] = outOfOrderWindow.String()
	}
	n := harness.NewNode(s, "n1", destination)
	limitMemory(n, row.limitMiB)
	if program == lastRelease {
		n.Program = harness.ReleaseBinary(s, lastReleaseCommit)
	}
	n.Start().WaitReady()
	for _, body := range site.requests(row.shards, 0, func(scrape int) bool { return scrape < row.scrapes }) {
		sendUntilTaken(s, n.WriteURL()+sourceAQuery, body)
	}
	node := []*harness.Process{n.Process}
	before := cpuSeconds(s, node)
	sink.link.Up()
	sink.await(s, 1)
	describe := sink.measure()
	sink.await(s, row.series*row.scrapes*3/4)
	status, err := n.Status()
	expect.NoError(s, err)
	sink.checkAll(s, row.scrapes)
	fmt.Printf("  %-5s %s, %.2f µs of CPU a sample, at most %d MiB resident\n",
		program, describe(), (cpuSeconds(s, node)-before)*1e6/float64(row.series*row.scrapes), peakRSS(s, node)>>20)
	printProblems(status)
}

func printProblems(status harness.Status) {
	for _, p := range status.Problems {
		fmt.Printf("    problem %s: %s\n", p.Kind, p.Text)
	}
}
