package faults

import (
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// prepareWitness makes n3 a witness, and adds a destination that is down throughout the round. The function that it
// returns requires that each full node still has the whole log, and then delivers it.
func (n *nemesis) prepareWitness() (check func()) {
	witness, at := n.Node("n3"), n.wire.Space("lts")
	makeWitness(witness)
	witness.Set("storage", "max_bytes", "64MiB")
	late := harness.NewStorageAt(n.T, "late", &history.Log{}, at.AddressOf(storagePort+1), at.Listen)
	late.Down()
	n.SetDestinations(n.Storage.Destination(), late.Destination())
	return func() {
		n.StopSources()
		n.WaitSameLog()
		cursor := n.Destination(late.Name).Cursor
		for _, v := range n.Nodes {
			first := expect.Value(v.Status()).Storage.FirstIndex
			n.T.Logf("the log of %s begins at %d, the backlog after %d", v.ID, first, cursor)
			if isWhole := first <= cursor+1; isWhole == (v == witness) {
				n.T.Errorf("%s has the whole backlog: %t", v.ID, isWhole)
			}
		}
		late.Up()
		n.WaitDrained(late.Name)
		n.WaitDrained(n.Storage.Name)
		arrived := map[history.Sample]bool{}
		for _, s := range late.Log.History().Received {
			arrived[s] = true
		}
		for _, s := range n.Log.History().Received {
			if !arrived[s] {
				n.T.Fatalf("%v has not arrived from the backlog", s)
			}
		}
	}
}

// addBallast writes more than a witness keeps of the recent log.
func (n *nemesis) addBallast() {
	ballast := n.Source("ballast")
	ballast.Group, ballast.Series, ballast.Padding = "ballast", 20, 10_000
	ballast.Burst(80)
}
