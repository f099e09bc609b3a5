package faults

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// degradations leave a node running and reachable.
var degradations = []struct {
	name string
	do   func(*nemesis, *harness.Node)
}{
	{"slow link", func(n *nemesis, v *harness.Node) {
		speed := 10_000 << n.rand.IntN(6)
		n.trace = append(n.trace, fmt.Sprint(speed, " bytes per second"))
		n.setLink(v, Link{BytesPerSecond: speed})
	}},
	{"lost large packets", func(n *nemesis, v *harness.Node) { n.setLink(v, smallPackets) }},
	{"filled disk", func(n *nemesis, v *harness.Node) {
		expect.NoError(n.T, n.disks[v].Fill(int64(n.rand.IntN(2))<<21))
	}},
	{"gradually filled disk", (*nemesis).fillGradually},
	{"partly freed disk", func(n *nemesis, v *harness.Node) {
		expect.NoError(n.T, n.disks[v].Fill(0))
		for range 2 + n.rand.IntN(5) {
			n.waitRandomly(500, 2000)
			expect.NoError(n.T, n.disks[v].Free(4<<20))
		}
	}},
	{"cut link", func(n *nemesis, v *harness.Node) {
		other := n.Others(v)[n.rand.IntN(len(n.Nodes)-1)]
		n.trace = append(n.trace, "to "+other.ID)
		n.wire.SetBetween([]string{v.ID}, []string{other.ID}, Link{Cut: true})
	}},
	{"blocked uplink", func(n *nemesis, v *harness.Node) {
		n.wire.SetBetween([]string{v.ID}, []string{"lts"}, Link{Cut: true})
	}},
}

// fillGradually takes a node's disk from above storage.min_free_bytes to well below it. The backlog is smaller than
// any shortage, so no drop is justified.
func (n *nemesis) fillGradually(v *harness.Node) {
	for free, last := int64(38<<20), int64(n.rand.IntN(24))<<20; free >= last; free -= 1 << 20 {
		expect.NoError(n.T, n.disks[v].Fill(free))
		n.waitRandomly(100, 500)
	}
}

// freeGradually gives the space of all filled disks back in steps.
func (n *nemesis) freeGradually() {
	for _, v := range n.Nodes {
		disk := n.disks[v]
		expect.NoError(n.T, disk.Fill(disk.FreeBytes())) // Free and MakeRoom expect the file
		for step := 0; step < 30 && disk.FreeBytes() < 40<<20; step++ {
			expect.NoError(n.T, disk.Free(2<<20))
			time.Sleep(300 * time.Millisecond)
		}
		disk.MakeRoom()
	}
}

// prepareDegradation gives each node a disk that can be filled. A wrong decision about such a disk would drop samples.
func (n *nemesis) prepareDegradation() {
	n.Set("storage", "max_bytes", "64MiB").Set("storage", "min_free_bytes", "32MiB").Set("storage", "when_full", "drop_oldest")
	for _, v := range n.Nodes {
		n.disks[v] = NewDisk(n.T, v.Dir, 160)
		v.Dir += "/data" // a mount point cannot be wiped
		v.Set("storage", "path", v.Dir)
	}
}

// degradeAndOperate degrades one or two nodes, lets an operator work on the cluster, and repairs everything.
func (n *nemesis) degradeAndOperate() {
	if n.rand.IntN(2) == 0 {
		n.noteFault("storage down", "")
		n.Storage.Down()
	}
	var victim *harness.Node
	for range 1 + n.rand.IntN(3)/2 {
		d := degradations[n.rand.IntN(len(degradations))]
		victim = n.randomVictim()
		n.noteFault(d.name, victim.ID)
		d.do(n, victim)
	}
	n.waitRandomly(2000, 15000)
	v := n.randomVictim()
	answer := v.Command("cluster", "ok-to-stop")
	if answer.Code != 0 { // the operator turns to the degraded node, and asks another one about it
		n.noteFault("not ok to stop", v.ID+": "+answer.Stderr)
		v = victim
		answer = n.Others(v)[0].Command("cluster", "ok-to-stop", v.ID)
	}
	if strings.Contains(answer.Stdout, "rejected anyway") {
		n.noteFault("restart with a full log", v.ID)
		v.Stop()
		v.Start()
	} else if answer.Code == 0 {
		n.operateOn(v)
	}
	n.wire.Heal()
	n.freeGradually()
	n.Storage.Down()
	n.Storage.Up()
	n.awaitRecovery(v)
}

// operateOn restarts or replaces a node, or lets it leave and join again.
func (n *nemesis) operateOn(v *harness.Node) {
	operation := []string{"restart", "replace", "leave"}[n.rand.IntN(3)]
	n.noteFault(operation, v.ID)
	if operation == "leave" {
		v.Args = []string{"--cluster.rejoin"}
		if status, answer, _ := v.Admin(n.T.Context(), "/v1/cluster/leave", struct{}{}); status != http.StatusOK {
			n.noteFault("leave failed", answer)
			return
		}
		_, err := v.Process.WaitExit(expect.Patience)
		expect.NoError(n.T, err)
	} else {
		v.Stop()
	}
	n.waitGroupAccepted(n.Sources[0]) // ok-to-stop has promised that
	if operation == "replace" {
		v.Wipe()
	}
	if n.disks[v].FreeBytes() > 32<<20 { // a new node cannot create its files on a full disk
		v.Start()
		n.waitRandomly(1000, 8000)
	}
}

// awaitRecovery waits until all nodes are healthy, and samples are delivered. Only the operator's node may have ended.
func (n *nemesis) awaitRecovery(operated *harness.Node) {
	expect.EventuallyWithin(n.T, 3*time.Minute, "the cluster to recover", func() error {
		if !operated.Running() {
			operated.Start()
		}
		time.Sleep(time.Second)
		for _, v := range n.Nodes {
			if result := v.Command("cluster", "ok-to-stop"); result.Code != 0 {
				return fmt.Errorf("%s: %s", v.ID, result.Stderr)
			}
		}
		return nil
	})
	operated.Args = nil
	n.waitAllVote()
	n.waitGroupAccepted(n.Sources[0])
	n.WaitArrived(n.Storage.Name)
}
