package faults

import (
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

// makeRoomyWitness makes a node a witness with room for all that a round writes.
func makeRoomyWitness(v *harness.Node) {
	makeWitness(v)
	v.Set("storage", "max_bytes", "64MiB")
}

// prepareLateStorage adds a storage that is down throughout the round.
func (n *nemesis) prepareLateStorage() {
	at := n.wire.Space("lts")
	n.late = harness.NewStorageAt(n.T, "late", &history.Log{}, at.AddressOf(storagePort+1), at.Listen)
	n.late.Down()
}

// checkWitness requires that each full node still has the late storage's whole backlog, and that the witness has
// deleted some of it. It then starts that storage.
func (n *nemesis) checkWitness() {
	n.WaitSameLog()
	cursor := n.Destination(n.late.Name).Cursor
	for _, v := range n.Nodes {
		first := expect.Value(v.Status()).Storage.FirstIndex
		n.T.Logf("the log of %s begins at %d, the backlog after %d", v.ID, first, cursor)
		if isWhole := first <= cursor+1; isWhole == (v.ID == "n3") {
			n.T.Errorf("%s has the whole backlog: %t", v.ID, isWhole)
		}
	}
	n.late.Up()
}

// checkLateStorage requires that the late storage has got each sample that the other storage has.
func (n *nemesis) checkLateStorage() {
	arrived := map[history.Sample]bool{}
	for _, s := range n.late.Log.History().Received {
		arrived[s] = true
	}
	for _, s := range n.Log.History().Received {
		if !arrived[s] {
			n.T.Errorf("%v has not arrived from the backlog", s)
			return
		}
	}
}

// addBallast writes more than a witness keeps of the recent log.
func (n *nemesis) addBallast() {
	ballast := n.Source("ballast")
	ballast.Group, ballast.Series, ballast.Padding = "ballast", 20, 10_000
	ballast.Burst(80)
}
