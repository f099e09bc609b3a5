package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highlander-io/highlander/cluster"
	"github.com/highlander-io/highlander/test/expect"
)

// witnessRig has two full nodes and a witness, and checks CLU-11 whenever the witness deletes entries.
type witnessRig struct {
	*rig
	all, full []*node
	witness   *node
	acked     []string
	delivered atomic.Uint64 // the highest cursor that was proposed

	mu    sync.Mutex
	disks map[*node][]*memoryLog // all logs that a full node has had
}

func startWitnessRig(t *testing.T, edit ...func(*cluster.Options)) *witnessRig {
	r := &witnessRig{rig: newRig(t), disks: map[*node][]*memoryLog{}}
	r.all = r.nodes(3)
	r.full, r.witness = r.all[:2], r.all[2]
	r.witness.witness = true
	for _, n := range r.all {
		checkFloor(n)
		n.edit = append(n.edit, edit...)
		n.edit = append(n.edit, func(*cluster.Options) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.disks[n] = append(r.disks[n], n.log)
			if n.witness {
				n.log.onTrim = r.checkDeletion
			}
		})
	}
	startAll(r.all)
	r.waitForCluster(r.all...)
	return r
}

func (r *witnessRig) checkDeletion(_, highest, last uint64) {
	if highest >= last || highest <= r.delivered.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.full {
		if !slices.ContainsFunc(r.disks[n], func(l *memoryLog) bool { return l.end()[0] >= highest }) {
			r.t.Errorf("the witness deleted the entries up to %d, which %s has never had", highest, n.name)
		}
	}
}

// write adds more to the backlog than the entries between two snapshots.
func (r *witnessRig) write() {
	r.acked = append(r.acked, r.proposeBatches(fmt.Sprint(len(r.acked)), 40, 100, r.all...)...)
}

// deliver moves the cursor past all acknowledged batches.
func (r *witnessRig) deliver() {
	r.eventuallyLed("a cursor", r.all, func(leader *node) error {
		r.delivered.Store(leader.fsm.now().Applied)
		_, err := leader.propose(fmt.Sprintf("cursor:%d", r.delivered.Load()))
		return err
	})
	r.acked = r.acked[:0]
}

// waitPolls gives the witness time to learn what the others have, and to delete it.
func (r *witnessRig) waitPolls() { time.Sleep(r.slow * 400 * time.Millisecond) }

func (r *witnessRig) waitUntilWitnessDeletes() {
	goal := r.leader(r.all...).Stats().LastIndex
	r.write()
	expect.EventuallyTrue(r.t, "the witness to delete the backlog", func() bool {
		return expect.Value(r.witness.log.FirstIndex()) > goal
	})
}

// checkNoHole requires that each full node's log begins with the backlog, however far it reaches.
func (r *witnessRig) checkNoHole() {
	for _, n := range r.full {
		first, applied := expect.Value(n.log.FirstIndex()), n.fsm.now().Applied
		if first == 0 {
			first = applied + 1
		}
		if first > r.delivered.Load()+1 {
			r.t.Fatalf("the log of %s begins at %d, and the backlog after %d", n.name, first, r.delivered.Load())
		}
	}
}

func (r *witnessRig) checkAllIsKept() {
	leader := r.waitForCluster(r.all...)
	for _, n := range r.full {
		n.waitForStateOf(leader)
		n.mustHold(r.acked)
	}
	r.checkNoHole()
}

// CLU-11: whatever fails, no full node ever has a hole in its log.
func TestWitnessUnderRandomFaults(t *testing.T) {
	t.Parallel()
	faults := []func(r *witnessRig, victim *node){
		func(r *witnessRig, victim *node) {
			victim.kill()
			r.write()
			r.waitPolls()
			victim.start()
		},
		func(r *witnessRig, victim *node) {
			r.network.isolate(victim.address)
			r.write()
			r.waitPolls()
			r.network.reconnect(victim.address)
		},
		func(r *witnessRig, victim *node) { // the leader dies while a node is behind
			victim.kill()
			r.write()
			r.waitPolls()
			leader := r.leader(r.all...)
			leader.kill()
			victim.start()
			r.write()
			leader.start()
		},
		func(r *witnessRig, victim *node) { // the leader dies while a node is rebuilt
			victim.kill()
			victim.wipe()
			r.write()
			leader := r.leader(r.all...)
			victim.start()
			r.write()
			leader.kill()
			r.waitPolls()
			r.checkNoHole()
			leader.start()
		},
		func(r *witnessRig, _ *node) {
			for _, n := range r.all {
				n.kill()
			}
			startAll(r.all)
		},
		func(r *witnessRig, victim *node) { // the others deliver what a node has missed
			victim.kill()
			r.write()
			r.deliver()
			r.write()
			victim.start()
		},
	}
	for seed := range expect.Seeds(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r, random := startWitnessRig(t), rand.New(rand.NewPCG(seed, 0))
			for _, k := range random.Perm(len(faults)) {
				r.waitUntilWitnessDeletes()
				victim := r.all[random.IntN(len(r.all))]
				t.Logf("fault %d on %s", k, victim.name)
				faults[k](r, victim)
				r.checkNoHole()
				r.checkAllIsKept()
			}
		})
	}
}

func TestWitnessKeepsWhatAFullNodeLacks(t *testing.T) {
	r := startWitnessRig(t)
	r.waitUntilWitnessDeletes()
	r.makeLeader(r.full[0], r.all...)
	r.full[1].kill()
	before := len(r.acked)
	r.write()
	r.waitPolls()
	r.witness.mustHold(r.acked[before:])
	if t.Failed() {
		return
	}
	r.full[0].kill()
	r.leader(r.full[1].start()).mustHold(r.acked)
}

// The witness leads, and the only full node comes from a backup. A snapshot of the witness would leave a hole.
func TestWitnessCannotUpdateAnOldBackup(t *testing.T) {
	r := startWitnessRig(t)
	newer, old := r.full[0], r.full[1]
	r.write()
	r.checkAllIsKept()
	old.kill()
	path, log := t.TempDir(), newMemoryLog()
	expect.NoError(t, os.CopyFS(path, os.DirFS(old.path)))
	for _, entry := range old.log.entries(t) {
		expect.NoError(t, log.StoreLog(&entry))
	}
	old.start()
	r.write()
	r.waitUntilWitnessDeletes()
	newer.kill()
	old.kill()
	old.path, old.log = path, log
	old.start()
	expect.EventuallyTrue(t, "the name of the outdated node", func() bool {
		r.checkNoHole()
		return slices.Equal(cluster.OutdatedFullVoters(old.Nodes()), []string{old.name})
	})
	r.waitPolls()
	r.checkNoHole()
	newer.start()
	r.checkAllIsKept()
}

// appendObserver is a Raft transport that may replace the result of an RPC with entries.
type appendObserver struct {
	fullTransport
	onResult func(to raft.ServerID, err error) error
}

func (o *appendObserver) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	err := o.fullTransport.AppendEntries(id, to, request, response)
	if len(request.Entries) == 0 {
		return err
	}
	return o.onResult(id, err)
}

func observeAppends(onResult func(raft.ServerID, error) error) func(*cluster.Options) {
	return func(o *cluster.Options) {
		o.WrapTransport(func(t raft.Transport) raft.Transport { return &appendObserver{t.(fullTransport), onResult} })
	}
}

// Each failure doubles Raft's pause before the next attempt, for which a full witness would reject writes.
func TestOutageOfANodeIsOneFailureBesideAWitness(t *testing.T) {
	var failures atomic.Int64
	r := startWitnessRig(t, observeAppends(func(_ raft.ServerID, err error) error {
		if err != nil {
			failures.Add(1)
		}
		return err
	}))
	r.underOneLeader(r.all, func(leader *node) error {
		absent := others(r.full, leader)[0]
		failures.Store(0)
		absent.kill()
		r.write()
		r.waitPolls()
		absent.start().waitForStateOf(leader)
		return expect.ErrorUnless(failures.Load() <= 2, "Raft has seen %d failures", failures.Load())
	})
}

func TestWitnessAcknowledgesEntriesThatItHasDeleted(t *testing.T) {
	var target atomic.Value
	target.Store(raft.ServerID(""))
	var r *witnessRig
	deleted := make(chan struct{})
	r = startWitnessRig(t, observeAppends(func(to raft.ServerID, err error) error {
		if err != nil || !target.CompareAndSwap(to, raft.ServerID("")) {
			return err
		}
		<-deleted
		return errors.New("the response is lost")
	}))
	release := sync.OnceFunc(func() { close(deleted) })
	defer release()
	r.checkAllIsKept()
	leader, last := r.leader(r.all...), r.witness.Stats().LastIndex
	r.witness.kill()
	r.write()
	target.Store(raft.ServerID("n3/" + r.witness.uuid()))
	r.witness.start()
	expect.EventuallyTrue(t, "the witness to delete the entries", func() bool {
		r.witness.Compact()
		return expect.Value(r.witness.log.FirstIndex()) > last+1
	})
	release()
	r.write()
	r.witness.waitForStateOf(leader)
}

func TestWritesContinueAfterATransferToADeadFullNode(t *testing.T) {
	r := startWitnessRig(t, func(o *cluster.Options) { o.SetPollInterval(time.Second) })
	leader := r.leader(r.all...)
	dead := others(r.full, leader)[0]
	leader.Poll(t.Context())
	dead.kill()
	r.write()
	for _, to := range []string{dead.name, ""} {
		ctx, cancel := r.shortContext()
		expect.Equal(t, "the transfer fails", leader.TransferLeadership(ctx, to) != nil, true)
		cancel()
	}
	r.write()
}
