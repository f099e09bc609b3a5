package faults

import (
	"fmt"
	"slices"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// The settings of the nemesis' nodes, and how often its sources send a sample.
const (
	// margin is standby.margin. It is several times longer than a request of a source can hang: after a longer silence of a series, its
	// buffered samples may be discarded.
	margin = 20 * time.Second
	guard  = 100 * time.Millisecond
	step   = 50 * time.Millisecond // between two samples of a series: the default of harness.Source
)

// The most that a node may use when it has had nothing to do for a while after a round.
const (
	residentMax   = 400 << 20
	logMax        = 256 << 20
	goroutinesMax = 300
)

// plantedMax is the number of samples that the test removes from a record to see whether the checker misses them.
const plantedMax = 200

// checkRound checks after a round what Rig.Finish does not: the order of all switchovers and commands, samples that cutoffs dropped, gaps,
// and the memory of the nodes.
func (n *nemesis) checkRound(o *operators) {
	n.T.Helper()
	for _, v := range n.Nodes {
		o.readStatus(v)
	}
	record, began := o.calls.Record(), time.Now()
	for _, text := range history.Linear(record) {
		n.T.Errorf("not linearizable: %s", text)
	}
	n.T.Logf("%d switchovers, calls %v, checked in %v", len(record.Changes), record.Counts(), time.Since(began))
	n.checkMissingSamples(record)
	if n.mayReorder() {
		inOrder := history.Rules{Repeats: true, Backfill: true, Missing: anySample}
		n.T.Logf("%d samples were overtaken by newer ones", len(history.Check(n.Log.History(), inOrder)))
	}
	if n.profile.oneLoss {
		n.checkNoGap(guard)
	}
	for _, v := range n.Nodes {
		n.checkUsage(v)
	}
}

// checkMissingSamples explains each acknowledged sample that the storage lacks: a cutoff can have dropped it, and the cluster counts at
// least as many samples as deduplicated.
func (n *nemesis) checkMissingSamples(record history.Record) {
	n.T.Helper()
	h := n.Log.History()
	all, unexplained := missingSamples(h, nil), missingSamples(h, history.Deduplicated(h, record, guard))
	g, _ := n.Status().Group("g")
	if explained := countAsCluster(all) - countAsCluster(unexplained); explained > g.Samples.Deduplicated {
		n.T.Errorf("cutoffs can have dropped %d of the acknowledged samples that are missing, %d are counted", explained, g.Samples.Deduplicated)
	}
	for _, v := range unexplained[:min(len(unexplained), 10)] {
		n.T.Errorf("%v, and no cutoff can have dropped it", v)
	}
	n.T.Logf("%d acknowledged samples are missing, %d of them without a cutoff; counted are %+v", len(all), len(unexplained), g.Samples)
	n.checkRemovedSamplesAreMissed(h, record)
}

func anySample(history.Sample) bool { return true }

// countAsCluster counts samples as a cluster does, for which a whole native histogram is one sample.
func countAsCluster(list []history.Violation) (count uint64) {
	for _, v := range list {
		if part := harness.HistogramPart(v.Sample); part == "" || part == "_sum" {
			count++
		}
	}
	return count
}

// checkRemovedSamplesAreMissed proves that the checker can find a loss. It removes samples from the record of what arrived, and the checker
// must miss each of them. It removes only acknowledged samples that no cutoff can have dropped. At least half of all samples must be of
// this kind; on a busy machine the nodes show their status rarely, and then more samples may have been dropped by a cutoff.
func (n *nemesis) checkRemovedSamplesAreMissed(h history.History, record history.Record) {
	n.T.Helper()
	arrived := map[history.Sample]bool{}
	for _, s := range h.Received {
		arrived[s] = true
	}
	explained := history.Deduplicated(h, record, guard)
	acknowledged := missingSamples(history.History{Requests: h.Requests}, func(s history.Sample) bool { return !arrived[s] }) // all acknowledged samples that arrived
	certain := slices.DeleteFunc(slices.Clone(acknowledged), func(v history.Violation) bool { return explained(v.Sample) })
	if 2*len(certain) < len(acknowledged) {
		n.T.Errorf("cutoffs could have dropped all but %d of %d acknowledged samples that arrived", len(certain), len(acknowledged))
	}
	gone := map[history.Sample]bool{}
	for i := 0; i < len(certain); i += max(1, len(certain)/plantedMax) {
		gone[certain[i].Sample] = true
	}
	h.Received = slices.DeleteFunc(slices.Clone(h.Received), func(s history.Sample) bool { return gone[s] })
	missed := 0
	for _, v := range missingSamples(h, history.Deduplicated(h, record, guard)) {
		if gone[v.Sample] {
			missed++
		}
	}
	if missed < len(gone) {
		n.T.Errorf("of %d more samples that were taken out of the record %d are missed", len(gone), missed)
	}
	n.T.Logf("of %d acknowledged samples that arrived no cutoff could have dropped %d; of those %d were taken out of the record and missed", len(acknowledged), len(certain), missed)
}

// checkUsage waits until a node uses no more memory, goroutines and log than a node may that has nothing to do.
func (n *nemesis) checkUsage(v *harness.Node) {
	n.T.Helper()
	for name, most := range map[string]float64{
		"process_resident_memory_bytes": residentMax, "go_goroutines": goroutinesMax, "highlander_wal_bytes": logMax,
	} {
		if err := expect.Poll(expect.Patience, func() error {
			value, err := v.Metric(name)
			if err == nil && value > most {
				err = fmt.Errorf("%v is more than %v", value, most)
			}
			return err
		}); err != nil {
			n.T.Errorf("node %s: %s: %v", v.ID, name, err)
		}
	}
}
