package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// The load balancer of a central highlander runs on the storage's machine, so each fault of a site's uplink applies to
// sites with and without a centre.
const (
	balancerPort   = 6747
	balancerConfig = `defaults
	mode tcp
	timeout connect 1s
	timeout client 10m
	timeout server 10m
listen central
	bind %s
	option httpchk GET /-/ready
	option redispatch 1
	default-server check inter 1s on-marked-down shutdown-sessions
`
)

// The names under which the centre knows the site.
const siteGroup, siteSource = "east", "site"

// centralNodes returns the IDs of the centre's nodes, or none.
func (s site) centralNodes() []string {
	if !s.hasCentre() {
		return nil
	}
	return []string{"c1", "c2", "c3"}[:s.lastHop().nodes]
}

// prepareCentre prepares the central nodes, and starts their load balancer.
func (n *nemesis) prepareCentre() {
	at := n.wire.Space("lts")
	config := fmt.Sprintf(balancerConfig, at.AddressOf(balancerPort))
	var nodes []*harness.Node
	for _, id := range n.centralNodes() {
		v := newNode(n.T, n.wire.Space(id), nil)
		nodes = append(nodes, v)
		config += fmt.Sprintf("\tserver %s %s\n", id, v.Web)
	}
	if n.lastHop().hasWitness {
		makeRoomyWitness(nodes[2])
	}
	n.clusters = append(n.clusters, harness.ClusterOf(n.T, nodes...))
	file := filepath.Join(n.T.TempDir(), "haproxy.cfg")
	expect.NoError(n.T, os.WriteFile(file, []byte(config), 0o644))
	command := append(at.Prefix(), harness.Debian(n.T, "haproxy", "haproxy"), "-db", "-f", file)
	harness.Start(n.T, "haproxy", command[0], command[1:]...)
}

func (n *nemesis) centre() *harness.Cluster { return n.clusters[1] }

// centralDestination returns the site's destination for its centre. It has the storage's name, which the rig waits for.
func (n *nemesis) centralDestination() harness.Map {
	return harness.DestinationAt(n.Storage.Name, fmt.Sprintf("http://%s/api/v1/write?highlander_group=%s&highlander_source=%s",
		n.wire.Space("lts").AddressOf(balancerPort), siteGroup, siteSource))
}

// centralFaults accompany the faults of a site that has a centre. mendAll ends them all.
var centralFaults = []struct {
	name string
	do   func(*nemesis, *harness.Node)
}{
	{"centre: kill", func(_ *nemesis, v *harness.Node) { v.Kill() }},
	{"centre: kill all", func(n *nemesis, _ *harness.Node) { n.centre().Kill() }},
	{"centre: stop", func(_ *nemesis, v *harness.Node) { v.Pause() }},
	{"centre: isolate", func(n *nemesis, v *harness.Node) { n.wire.Split(v.ID) }},
	{"centre: cut from other nodes", func(n *nemesis, v *harness.Node) {
		n.wire.SetBetween([]string{v.ID}, n.centralNodes(), Link{Cut: true})
	}},
	{"centre: responses are lost", func(n *nemesis, v *harness.Node) { n.wire.SetOneWay(v.ID, "lts", Link{Cut: true}) }},
	{"centre: transfer leadership", func(_ *nemesis, v *harness.Node) {
		go func() { _, _, _ = sendCommand(v, "/v1/cluster/transfer-leadership", struct{}{}) }()
	}},
}

// breakCentre causes one fault at a central node, in at least half of the cases at the leader.
func (n *nemesis) breakCentre() {
	f, v, wantsLeader := oneOf(n.rand, centralFaults...), oneOf(n.rand, n.centre().Nodes...), n.rand.IntN(2) == 0
	if s, err := statusAtOnce(v); wantsLeader && err == nil && n.centre().Node(s.Cluster.Leader) != nil {
		v = n.centre().Node(s.Cluster.Leader)
	}
	n.noteFault(f.name, v.ID)
	f.do(n, v)
}

// changeCentralMember replaces a central node, or lets it leave and join again.
func (n *nemesis) changeCentralMember() {
	c := n.centre()
	c.WaitReady().WaitVoters(len(c.Nodes))
	v := oneOf(n.rand, c.Leader(), oneOf(n.rand, c.Nodes...))
	if n.membership.isReplace {
		c.Replace(v)
		return
	}
	if n.lastHop().hasWitness {
		v = c.Nodes[2] // a full node may not leave
	}
	n.leaveAndReturn(v)
	c.WaitReady().WaitVoters(len(c.Nodes))
}

// waitReport waits until the centre shows a report that is newer than since, and that is right for a healthy site.
func (n *nemesis) waitReport(since time.Time, isDrained bool) {
	expect.EventuallyWithin(n.T, 2*expect.Patience, "the site's report at the centre", func() error {
		waitMilliseconds(n.T.Context(), 200)
		g, _ := n.centre().Status().Group(siteGroup)
		r := g.Report
		isRight := r != nil && r.At.After(since) && r.Source == siteSource && r.Nodes == len(n.Nodes) && r.NodesUp == r.Nodes
		return expect.ErrorUnless(isRight && (!isDrained || r.BacklogBytes == 0), "%+v", r)
	})
}

// checkLink requires before the first fault that the site reports to its centre, and uses the compact encoding if it
// should. A fault may suspend either for minutes.
func (n *nemesis) checkLink() {
	n.waitReport(time.Time{}, false)
	if h := n.hops[0]; h.compression != "compact" || min(n.protocol, h.protocol) == 2 {
		return
	}
	expect.Eventually(n.T, "samples in the compact encoding", func() error {
		m, err := n.Leader().Metrics()
		sent := m.Sum("highlander_egress_sent_samples_total", "encoding", "highlander-compact")
		return expect.ErrorUnless(sent > 0, "none were sent; %v", err)
	})
}

// checkCentre requires after a round that the centre has left out no sample, and that it shows the report of the site's
// next leader. The present leader may have no reason to report for minutes.
func (n *nemesis) checkCentre() {
	n.T.Helper()
	if g, _ := n.centre().Status().Group(siteGroup); g.Samples.Accepted+g.Samples.Duplicate != g.Samples.Received {
		n.T.Errorf("the centre has left out samples of the site: %+v", g.Samples)
	}
	since, next := time.Now(), n.Others(n.Leader())[0] // a witness is the last node
	n.MakeLeader(next)
	n.waitReport(since, true)
	for _, v := range n.centre().Nodes {
		n.checkUsage(v)
	}
}
