package faults

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// startOnDisks gives each named node a small disk of its own, or every node if none is named, and starts all nodes.
func (r *rig) startOnDisks(nodes ...*harness.Node) *rig {
	r.Set("storage", "max_bytes", "64MiB").Set("storage", "min_free_bytes", "16MiB")
	if len(nodes) == 0 {
		nodes = r.Nodes
	}
	for _, n := range nodes {
		r.disks[n] = NewDisk(r.T, n.Dir, 96)
	}
	r.Start()
	return r
}

const timeToFull = "highlander_storage_time_to_full_seconds"

// fillDisk fills a node's disk completely: even the spare file, which the node keeps for such a case, has been used up.
func (r *rig) fillDisk(n *harness.Node) {
	expect.Eventually(r.T, "a full disk of "+n.ID, func() error {
		spare, err := os.Stat(filepath.Join(n.Dir, "spare"))
		if err := errors.Join(err, r.disks[n].Fill(0)); err != nil {
			return err
		}
		free := r.disks[n].FreeBytes()
		return expect.ErrorUnless(spare.Size() == 0 && r.disks[n].IsFull(),
			"%d bytes are free, the spare has %d", free, spare.Size())
	})
}

// shortenDisk leaves a node far less than storage.min_free_bytes, but enough to store entries.
func (r *rig) shortenDisk(n *harness.Node) {
	expect.NoError(r.T, r.disks[n].Fill(6<<20))
	r.waitFull(n, true)
}

// waitFull waits until a node's status and metrics say that its storage is full (true), or that it is not (false).
func (r *rig) waitFull(n *harness.Node, full bool) {
	expect.Eventually(r.T, fmt.Sprintf("full %v of %s", full, n.ID), func() error {
		s, err := n.Status()
		seconds, err2 := n.Metric(timeToFull)
		return errors.Join(err, err2, expect.ErrorUnless(s.Storage.Full == full && (seconds == 0) == full, "full %v, %s %v", s.Storage.Full, timeToFull, seconds))
	})
}

// checkNothingAccepted requires that the leader accepts no request while the disk of a node is full. The only exceptions are requests that
// were under way by then, one of each shard. The leader does not know this if it cannot reach the full node, or was only just elected. So
// the check begins again when the leader changes, loses the node, or when this program was held up.
func (r *rig) checkNothingAccepted(full *harness.Node, sources ...*harness.Source) {
	answers := func() (good, refused, shards int64) {
		for _, s := range sources {
			good += s.Answered()
			refused += s.Failed.Load()
			shards += int64(s.Shards)
		}
		return good, refused, shards
	}
	expect.Eventually(r.T, "one leader that reaches "+full.ID+" all the time", func() error {
		term, err := r.termIfReachable(full)
		if err != nil {
			return err
		}
		// The leader may need a moment to learn that the disk is full. It knows once it has refused five requests.
		_, from, _ := answers()
		var goodBefore, refusedBefore int64 // from the first look after these five
		var changed error
		looked := time.Now()
		err = expect.Poll(expect.Patience, func() error {
			good, refused, shards := answers() // read first, so that the status covers all these responses
			now, err := r.termIfReachable(full)
			if late := time.Since(looked); err != nil || now != term || late > time.Second {
				changed = fmt.Errorf("term %d, then %d, after %v: %v", term, now, late, err)
				return nil
			}
			looked = time.Now()
			switch {
			case refused < from+5:
			case refusedBefore == 0:
				goodBefore, refusedBefore = good, refused
			case good > goodBefore+shards:
				r.T.Fatalf("%d requests were answered 2xx while the disk of a node was full", good-goodBefore)
			}
			return expect.ErrorUnless(refusedBefore > 0 && refused >= refusedBefore+20, "%s", r.Sources[0].Summary())
		})
		return errors.Join(err, changed)
	})
}

// termIfReachable returns the present term, or an error if the leader cannot reach a node.
func (r *rig) termIfReachable(n *harness.Node) (term uint64, err error) {
	s, err := r.waitLeaderAmong(r.Nodes...).Status()
	m, _ := s.FindNode(n.ID)
	return s.Cluster.Term, errors.Join(err, expect.ErrorUnless(m.Reachable && !s.Stale, "%s is out of reach of %s", n.ID, s.Node.ID))
}

// One node's disk has no free byte, and another one is short of space, so there is no healthy majority. The cluster rejects writes and
// delivers its backlog; the full node still votes, leads and starts again. After its disk has space, writes are accepted.
func TestTwoFullDisksRejectWrites(t *testing.T) {
	r := newRig(t)
	full, short := r.Nodes[1], r.Nodes[2]
	a, b := r.startOnDisks(full, short).Pair()
	r.Storage.Hang()
	r.WaitBacklog(400)
	r.shortenDisk(short)
	r.WaitAnswered(10, a, b) // one such disk stops nothing
	r.fillDisk(full)
	for _, s := range []*harness.Source{a, b} {
		s.WaitFailed(1)
		s.WaitAnswer("storage is full")
	}
	r.waitFull(full, true)
	r.checkNothingAccepted(full, a, b)

	// One of the other nodes is down: the full node must vote, or be elected itself.
	for range 3 {
		old := r.Leader()
		old.Kill()
		r.waitLeaderAmong(r.Others(old)...)
		old.Start().WaitReady()
		r.fillDisk(full)
	}
	full.Must("cluster", "status")
	r.MakeLeader(full)
	r.Storage.Release()
	r.WaitDrained(r.Storage.Name) // the leader has no free byte on its disk
	full.Kill()
	full.Start().WaitReady()
	r.checkAllRun()

	r.disks[full].MakeRoom()
	r.waitFull(full, false)
	r.WaitAnswered(10, a, b)
	r.Finish()
}

// No node's disk has a free byte. The cluster rejects writes and delivers its backlog, also after all nodes were killed and started again.
// After the disks have space, writes are accepted.
func TestDeliveryWithAllDisksFull(t *testing.T) {
	r := newRig(t).startOnDisks()
	a, b := r.Pair()
	r.Storage.Hang()
	r.WaitBacklog(400)
	for _, n := range r.Nodes {
		r.fillDisk(n)
	}
	a.WaitFailed(1)
	a.WaitAnswer("storage is full")
	r.Cluster.Kill()
	r.Start()
	for _, n := range r.Nodes {
		r.fillDisk(n)
		r.waitFull(n, true)
	}
	r.Storage.Release()
	r.WaitDrained(r.Storage.Name)
	r.checkAllRun()
	for _, n := range r.Nodes {
		r.disks[n].MakeRoom()
	}
	r.WaitAnswered(10, a, b)
	r.Finish()
}

// checkDroppedAreCounted requires that samples are missing at the storage, and that the cluster counts at least as many as dropped.
func (r *rig) checkDroppedAreCounted() {
	r.T.Helper()
	if lost, dropped := len(missingSamples(r.Log.History(), nil)), r.dropped(); lost == 0 || lost > int(dropped) {
		r.T.Errorf("%d samples are missing, %d were counted as dropped", lost, dropped)
	}
}

// dropped returns how many samples the cluster counts as dropped or as dead letters.
func (r *rig) dropped() uint64 { return r.Destination(r.Storage.Name).NotDelivered() }

// The log reaches storage.max_bytes, and when_full is drop_oldest. The cluster drops the oldest samples, counts them, and accepts new ones.
// Before that, a metric says in how many seconds the log will be full.
func TestFullLogDropsOldestSamples(t *testing.T) {
	r := newRig(t)
	r.Set("storage", "max_bytes", "6MiB").Set("storage", "when_full", "drop_oldest").Start()
	a := r.addBulkSource()
	a.Burst(2)
	if seconds := r.Leader().WaitMetric(timeToFull, func(float64) bool { return true }); seconds < 1 {
		t.Errorf("%s is %v before anything happened", timeToFull, seconds)
	}
	r.Storage.Down()
	// The backlog must keep growing: a node that hears late of the last delivery sees it shrink at first.
	for _, n := range r.Nodes {
		expect.Eventually(t, timeToFull+" of "+n.ID, func() error {
			seconds := n.WaitMetric(timeToFull, func(float64) bool { return true })
			if seconds > 0 && !math.IsInf(seconds, 1) {
				return nil
			}
			a.Burst(1)
			time.Sleep(2 * time.Second)
			return fmt.Errorf("it is %v", seconds)
		})
	}
	expect.Eventually(t, "dropped samples", func() error {
		a.Burst(3)
		return expect.ErrorUnless(r.dropped() > 0, "%s", a.Summary())
	})
	a.Burst(3)
	r.Storage.Up()
	r.WaitDrained(r.Storage.Name)
	a.Burst(3)
	r.checkAllRun()
	r.Finish()
	r.checkDroppedAreCounted()
}

// Another program's file takes the space of one node's disk, and when_full is drop_oldest. The cluster drops its oldest batches until
// storage.min_free_bytes are free again, and not many more. It counts them, and accepts new samples.
func TestShortDiskDropsOldestSamples(t *testing.T) {
	r := newRig(t)
	n := r.Nodes[1]
	r.startOnDisks(n)
	r.Set("storage", "when_full", "drop_oldest").Set("storage", "min_free_bytes", "8MiB").Set("standby", "buffer_bytes", "1MiB")
	r.restartAll()
	a, disk := r.addBulkSource(), r.disks[n]
	r.Storage.Down()
	expect.Eventually(t, "7 MiB in the log of "+n.ID, func() error {
		a.Burst(8)
		s, err := n.Status()
		return errors.Join(err, expect.ErrorUnless(s.Storage.WALBytes >= 7<<20, "%+v", s.Storage))
	})
	if err := disk.Fill(7<<20 + 512<<10); err != nil { // a little less than storage.min_free_bytes
		t.Fatal(err)
	}
	expect.Eventually(t, "batches to be dropped", func() error { return expect.ErrorUnless(r.dropped() > 0, "%s", a.Summary()) })
	r.waitFull(n, false)
	a.Burst(3)
	expect.Eventually(t, "the reserve of "+n.ID, func() error { // the last requests may have taken some of it
		free := disk.FreeBytes()
		return expect.ErrorUnless(free >= 8<<20, "%d bytes are free", free)
	})
	dropped := r.dropped()
	if total := a.Accepted.Load() * int64(a.Series/a.Shards); dropped > uint64(total)*3/4 {
		t.Errorf("%d of %d samples were dropped for a little space", dropped, total)
	}
	disk.MakeRoom()
	r.Storage.Up()
	r.Finish()
	r.checkDroppedAreCounted()
}

// A node whose disk is full was down for a while. It has no room for the entries that it missed: it says so, follows and votes. As soon as
// the disk has space, the node gets these entries without a command.
func TestFullNodeCatchesUpWithSpace(t *testing.T) {
	r := newRig(t)
	full := r.Nodes[1]
	a := r.startOnDisks(full).addBulkSource()
	a.Burst(2)
	r.Storage.Hang()
	r.fillDisk(full)
	full.Kill()
	others := r.Others(full)
	r.waitLeaderAmong(others...)
	for range 8 {
		a.Burst(5)
	}
	full.Start().WaitUp()
	r.fillDisk(full)
	full.Process.WaitOutput(t, "refuses the leader's entries until its disk has room")
	if err := full.Ready(); err == nil {
		t.Error("it is ready, and has not caught up")
	}
	r.waitFull(full, true)

	// The leader dies: the other follower needs the full node's vote. It can commit nothing until the old leader is back.
	old := r.waitLeaderAmong(others...)
	before := r.Status().Cluster.Term
	old.Kill()
	expect.Eventually(t, "a full node to elect another", func() error {
		s, err := full.Status()
		return errors.Join(err, expect.ErrorUnless(s.Cluster.Term > before && s.Node.Role == "follower", "%+v", s))
	})
	old.Start().WaitUp()
	r.Leader()
	r.checkAllRun()

	r.disks[full].MakeRoom()
	full.WaitReady()
	r.Storage.Release()
	a.Burst(2)
	r.Finish()
}

// commandUntilRejected sends an admin command, which needs space in the log, again and again. It returns when the node answers 503 with
// this reason. Meanwhile it fills the disk again. It returns an error if the node loses the leadership.
func (r *rig) commandUntilRejected(n *harness.Node, path string, command any, reason string) (deposed error) {
	ctx, cancel := context.WithTimeout(r.T.Context(), 3*expect.Patience)
	defer cancel()
	var mu sync.Mutex
	var workers sync.WaitGroup
	said, count := "", 0
	for range 8 {
		workers.Go(func() {
			for ctx.Err() == nil {
				status, text, err := n.Admin(ctx, path, command)
				mu.Lock()
				count++
				if err == nil && status == http.StatusServiceUnavailable && said == "" && strings.Contains(text, reason) {
					said = text
					cancel()
				}
				if err != nil && !n.Running() {
					cancel()
				}
				if count%100 == 0 {
					_ = r.disks[n].Fill(0)
					if s, err := n.Status(); err == nil && s.Node.Role != "leader" {
						deposed = fmt.Errorf("%s is %s after %d commands", n.ID, s.Node.Role, count)
						cancel()
					}
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	switch {
	case said != "":
		r.T.Logf("%s: %s is answered after %d commands: %s", n.ID, path, count, said)
		return nil
	case deposed == nil:
		r.T.Fatalf("after %d commands none was refused with %q; running: %v", count, reason, n.Running())
	}
	return deposed
}

// longName takes six times its length in the log, since each character is escaped. So fewer commands fill the log.
var longName = strings.Repeat("<", 256)

// useUpReservedSpace makes a node with a full disk lead, and uses up the space that its log has set aside. The leader first rejects
// commands that can wait, and goes on leading. When there is no space for cursors either, it gives the leadership up. If another node is
// elected too early, all begins again.
func (r *rig) useUpReservedSpace(n *harness.Node) {
	expect.Eventually(r.T, n.ID+" to refuse what can wait, and to lead on", func() error {
		if err := n.TryLead(); err != nil {
			return err
		}
		r.fillDisk(n)
		order := map[string]any{"op": "weight", "tenant": longName, "group": longName, "source": longName, "weight": 1} // a source that does not exist
		err := r.commandUntilRejected(n, "/v1/source", order, "reserved for delivery")
		if err == nil {
			s, failed := n.Status()
			err = errors.Join(failed, expect.ErrorUnless(s.Node.Role == "leader" && !s.Stale, "%+v", s.Node))
		}
		if err != nil {
			r.disks[n].MakeRoom()
		}
		return err
	})
	r.useUpLastBytes(n)
}

// useUpLastBytes sends commands on which delivery may depend. The log takes them until it has no space at all.
func (r *rig) useUpLastBytes(n *harness.Node) {
	_ = r.commandUntilRejected(n, "/v1/destination", map[string]string{"op": "resume", "name": r.Storage.Name}, "")
}

// waitEndOfLeadership waits until a node without space leads no more: another node leads, or several elections had no winner. It uses up
// the last bytes whenever the node leads again.
func (r *rig) waitEndOfLeadership(n *harness.Node) {
	var since uint64 // the last term in which the node led
	expect.Eventually(r.T, n.ID+" to lead no more", func() error {
		s, err := n.Status()
		if err != nil {
			return err
		}
		if s.Node.Role == "leader" || since == 0 {
			r.useUpLastBytes(n)
			since = s.Cluster.Term
		}
		another := s.Cluster.Leader != "" && s.Cluster.Leader != n.ID
		return expect.ErrorUnless(s.Node.Role != "leader" && (another || s.Cluster.Term >= since+3), "%+v", s.Cluster)
	})
}

// checkAnswersWithoutLeader requires that a node answers status, metrics and reading commands, and answers writes with 503.
func (r *rig) checkAnswersWithoutLeader(n *harness.Node) {
	r.T.Helper()
	for _, path := range []string{"/metrics", "/", "/-/healthy", "/api/v1/status"} {
		if code, _, err := n.Get(path); err != nil || code != http.StatusOK {
			r.T.Errorf("%s: GET %s answers %d, %v", n.ID, path, code, err)
		}
	}
	for _, args := range [][]string{{"status"}, {"source", "list"}, {"destination", "list"}, {"dead-letter", "list"}} {
		// A node that has restarted knows the replicated state only when there is a leader.
		if answer := n.Command(args...); answer.Code != 0 && !strings.Contains(answer.Stderr, "does not know any groups and destinations yet") {
			r.T.Errorf("%s: highlander %v: exit status %d: %s", n.ID, args, answer.Code, answer.Stderr)
		}
	}
	expect.Eventually(r.T, "503 of "+n.ID, func() error {
		code, answer, err := n.Post("/api/v1/write?highlander_group=g&highlander_source=c", harness.ContentV1, []byte{0})
		return errors.Join(err, expect.ErrorUnless(code == http.StatusServiceUnavailable, "%d %s", code, answer))
	})
	r.checkAllRun()
}

// startPairWithoutRoom starts a pair of sources and a backlog. Then it fills the disk of a node that leads, and uses up all space that its
// log has set aside. The nodes in short get little space too, because n would hand over early to a healthy majority.
func (r *rig) startPairWithoutRoom(n *harness.Node, short ...*harness.Node) (a, b *harness.Source) {
	r.Storage.Name = longName[:128]
	r.SetDestinations(r.Storage.Destination())
	a, b = r.startOnDisks(append(short, n)...).Pair()
	r.MakeLeader(n)
	for _, other := range short {
		r.shortenDisk(other)
	}
	r.Storage.Hang()
	r.WaitBacklog(400)
	r.useUpReservedSpace(n)
	r.waitEndOfLeadership(n)
	return a, b
}

// The disk of a single node is full, and its log has used up the space that it had set aside. The node answers reading commands, survives a
// restart, and accepts writes again when the disk has space. Then its disk hangs, and it acknowledges nothing.
func TestStandaloneNodeWithoutRoomWaits(t *testing.T) {
	r := newRig(t, "n1")
	n := r.Nodes[0]
	a, b := r.startPairWithoutRoom(n)
	r.waitFull(n, true)
	r.checkAnswersWithoutLeader(n)
	r.Storage.Release()
	n.Kill()
	n.Start().WaitUp()
	r.fillDisk(n)
	r.checkAnswersWithoutLeader(n)

	r.disks[n].MakeRoom()
	n.WaitReady()
	r.waitFull(n, false)
	r.WaitAnswered(10, a, b)

	thaw := r.freezeDisk(n)
	r.checkNothingAcknowledged(a, a.Accepted.Load(), a.Failed.Load())
	r.waitProblemText(n, "The disk of n1 hangs")
	thaw()
	r.WaitAnswered(10, a)
	r.Finish()
}

// The disk of the leader is full, and its log has used up the space that it had set aside. Another node leads and delivers. The full node
// keeps running, and catches up when its disk has space.
func TestLeaderWithoutRoomIsReplaced(t *testing.T) {
	r := newRig(t)
	full := r.Nodes[1]
	a, b := r.startPairWithoutRoom(full, r.Nodes[2])
	r.waitLeaderAmong(r.Others(full)...)
	r.checkAnswersWithoutLeader(full)
	r.Storage.Release()
	expect.Eventually(t, "delivery by another leader", func() error {
		d, err := r.waitLeaderAmong(r.Others(full)...).Destination(r.Storage.Name)
		return errors.Join(err, expect.ErrorUnless(d.Backlog.Samples == 0, "%+v", d))
	})
	r.checkAnswersWithoutLeader(full)
	r.disks[full].MakeRoom()
	full.WaitReady()
	r.WaitAnswered(10, a, b)
	r.Finish()
}
