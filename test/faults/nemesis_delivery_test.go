package faults

import (
	"strconv"
	"time"

	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// configureDestinations sets remote_write in the configuration of all clusters.
func (n *nemesis) configureDestinations() {
	for i, c := range n.clusters {
		d := n.Storage.Destination()
		if i < len(n.clusters)-1 {
			d = n.centralDestination()
		}
		list := n.destinations(i, d)
		if i == 0 && n.late != nil {
			list = append(list, n.late.Destination())
		}
		c.SetDestinations(list...)
	}
}

// reloadInOutage gives a cluster another queue_config while it has a backlog, one node after the other.
func (n *nemesis) reloadInOutage() {
	i := n.rand.IntN(len(n.clusters))
	n.clusters[i].WaitReady()
	n.Storage.Down()
	n.hops[i].queue = drawQueue(n.rand)
	n.note("hop %d gets %+v", i, n.hops[i].queue)
	n.configureDestinations()
	for _, v := range n.clusters[i].Nodes {
		n.waitRandomly(0, 700)
		v.Reload()
	}
}

// setUplink sets the links between the site's nodes and the machine of the storage and the centre's load balancer.
func (n *nemesis) setUplink(link Link) {
	n.wire.SetBetween([]string{"n1", "n2", "n3"}, []string{"lts"}, link)
}

var thinUplink = Link{BytesPerSecond: 6000, Delay: 40 * time.Millisecond}

// continueOutage restores the lasting outage after mendAll, or the thin uplink that follows it.
func (n *nemesis) continueOutage() {
	switch {
	case n.outage == noOutage:
	case time.Since(n.began) > outageTime:
		n.setUplink(thinUplink)
	case n.outage == uplinkOutage:
		n.setUplink(Link{Cut: true})
	default:
		n.Storage.Down()
	}
}

// drain waits until the storage has everything, and requires that no cluster has given up a sample: the fake storage
// refuses none permanently. The sources must have stopped.
func (n *nemesis) drain() {
	n.T.Helper()
	for _, c := range n.clusters {
		for _, d := range c.WaitReady().Status().Destinations {
			c.WaitDrained(d.Name)
			if d = c.Destination(d.Name); d.NotDelivered() > d.Samples.Dropped["relabel"] {
				n.T.Errorf("the cluster of %s has given up samples for %s: %+v", c.Nodes[0].ID, d.Name, d.Samples)
			}
		}
		c.WaitCounters()
	}
}

// checkRequests requires that the storage's requests have the tenant, the encoding and the form of histograms that the
// configuration calls for.
func (n *nemesis) checkRequests() {
	n.T.Helper()
	var native, sums, zstd int
	for _, got := range n.Storage.Requests() {
		native += got.Histograms
		if got.Encoding == "zstd" {
			zstd++
		}
		for _, s := range got.Samples {
			if harness.HistogramPart(s) == "_sum" {
				sums++
			}
			if want := n.tenantOf(s); got.Tenant != want {
				n.T.Fatalf("%v was sent to tenant %q, want %q", s, got.Tenant, want)
			}
		}
	}
	n.T.Logf("the storage was sent %d histograms, %d of them native, and %d requests with zstd", sums, native, zstd)
	isNative := n.followHistograms(func(*hop) {}) && n.histograms > 0
	if (native > 0) != isNative || isNative && !n.bothForms && native < sums {
		n.T.Errorf("%d of %d histograms were native; native ones are expected: %t", native, sums, isNative)
	}
	if wantsZstd := n.lastHop().compression == "zstd" && n.dialect.IsVictoria(); (zstd > 0) != wantsZstd {
		n.T.Errorf("%d requests had zstd; it is expected: %t", zstd, wantsZstd)
	}
}

func (s site) tenantOf(sample history.Sample) string {
	number, _ := strconv.Atoi(seriesNumber(sample))
	switch {
	case !s.hasTeam:
		return ""
	case number%2 == 1:
		return team
	}
	return otherTeams
}

// allNodes returns the nodes of the site and of its centre.
func (n *nemesis) allNodes() (nodes []*harness.Node) {
	for _, c := range n.clusters {
		nodes = append(nodes, c.Nodes...)
	}
	return nodes
}
