package faults

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// checkRefused requires that ok-to-stop, leave and remove all refuse to do without a node, at the first attempt.
func (r *degradedRig) checkRefused(n *harness.Node, reason string) {
	r.T.Helper()
	checkOutput(r.T, n, "cluster ok-to-stop", 1, reason)
	checkOutput(r.T, n, "cluster leave", 1, reason)
	checkOutput(r.T, r.n1, "cluster remove --force "+n.ID, 1, reason)
}

func TestMaintenanceNeedsALinkBetweenTheFollowers(t *testing.T) {
	r := newDegradedRig(t)
	r.start()
	a := r.startQuietSource()
	r.wire.SetBetween([]string{"n2"}, []string{"n3"}, Link{Cut: true})
	r.checkRefused(r.n1, "is not responding to n")
	checkOutput(t, r.n2, "cluster ok-to-stop", 0, "can accept writes without n2")
	r.n2.Stop()
	a.WaitAccepted(4)
	r.n2.Start()
	r.finish()
}

func TestMaintenanceNeedsNewConnections(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"expired", "another CA"} {
		t.Run(fault, func(t *testing.T) {
			r := newDegradedRig(t)
			good, installed, other := t.TempDir(), t.TempDir(), t.TempDir()
			for _, dir := range []string{good, other} {
				harness.MustRun(t, "cluster", "init", "--dir", dir, "n1=10.77.0.1", "n2=10.77.0.2", "n3=10.77.0.3")
			}
			install := func(from string, n *harness.Node) {
				to := filepath.Join(installed, n.ID)
				expect.NoError(t, os.RemoveAll(to), os.CopyFS(to, os.DirFS(filepath.Join(from, n.ID))))
				file := filepath.Join(to, n.ID)
				n.Set("cluster", "insecure", false)
				n.Set("cluster", "tls", harness.Map{
					"ca_file": filepath.Join(to, "ca.crt"), "cert_file": file + ".crt", "key_file": file + ".key",
				})
			}
			for _, n := range r.Nodes {
				install(good, n)
			}
			r.start()
			a := r.startQuietSource()
			awaitOutput(t, r.n1, "cluster ok-to-stop", 0, "can accept writes")
			if fault == "expired" {
				for _, n := range r.Nodes {
					expireCertificate(t, filepath.Join(good, "ca"), filepath.Join(installed, n.ID, n.ID))
				}
			} else {
				install(other, r.n3)
			}
			a.WaitAccepted(6)
			r.checkRefused(r.n1, "certificate")
			r.checkRefused(r.n2, "certificate")
			for _, n := range r.Nodes {
				install(good, n)
			}
			awaitOutput(t, r.n1, "cluster ok-to-stop", 0, "can accept writes")
			r.finish()
		})
	}
}

// expireCertificate makes a node's certificate expire now. Both paths are without their extensions.
func expireCertificate(t *testing.T, caPath, nodePath string) {
	ca := expect.Value(tls.LoadX509KeyPair(caPath+".crt", caPath+".key"))
	leaf := expect.Value(tls.LoadX509KeyPair(nodePath+".crt", nodePath+".key")).Leaf
	leaf.NotAfter = time.Now().Add(-time.Second)
	signed := expect.Value(x509.CreateCertificate(rand.Reader, leaf, ca.Leaf, leaf.PublicKey, ca.PrivateKey))
	content := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})
	expect.NoError(t, os.WriteFile(nodePath+".crt", content, 0o600))
}

func TestMaintenanceDoesNotRelyOnAnIgnoredDisk(t *testing.T) {
	r := newDegradedRig(t)
	disk := r.startWithDisk()
	a := r.startQuietSource()
	expect.NoError(t, disk.Fill(20<<20))
	r.awaitIgnored()
	r.checkRefused(r.n2, "n3 is out of space")
	a.WaitAccepted(4)
	r.finish()
}

func TestMaintenanceLetsALeaderWithASlowLinkLeave(t *testing.T) {
	r := newDegradedRig(t)
	r.Set("cluster", "election_timeout", "1500ms") // the link must be too slow for half of that
	r.start()
	a := r.startQuietSource()
	r.setLink(r.n1, Link{BytesPerSecond: 500_000 / 8})
	checkOutput(t, r.n1, "cluster leave", 0, "This node has left")
	a.WaitAccepted(4)
	r.Cluster = harness.ClusterOf(t, r.n2, r.n3)
	r.finish()
}

// The steps are those of docs/guide/upgrading.md, followed by a round of restarts with a higher limit.
func TestMaintenanceUpgradesAndEnlargesFullLogs(t *testing.T) {
	r := newDegradedRig(t)
	for _, n := range r.Nodes {
		n.Program = harness.ReleaseBinary(t, harness.Release1140)
	}
	r.Set("storage", "max_bytes", "16MiB")
	r.start()
	r.wire.Split("lts")
	bulk := r.growLog(14 << 20).Start()
	bulk.WaitAnswer("storage is full")
	const allowed = "Writes are rejected anyway"
	r.WaitReady()
	for i, n := range r.Nodes {
		n.Stop()
		n.Program = ""
		n.Start()
		checkOutput(t, n, "cluster ok-to-stop --wait 40s "+r.Nodes[(i+1)%3].ID, 0, allowed)
	}
	for _, n := range r.Nodes {
		checkOutput(t, n, "cluster ok-to-stop --wait 40s", 0, n.ID)
		n.Stop()
		n.Set("storage", "max_bytes", "1GiB")
		n.Start()
	}
	bulk.WaitAccepted(4)
	r.finish()
}

func TestMaintenanceOfASingleNodeDoesNotWait(t *testing.T) {
	n := newRig(t, "n1").Start().Nodes[0]
	checkOutput(t, n, "cluster ok-to-stop --wait 1h", 1, "at least three nodes")
}

func TestMaintenanceCommandsCanBeRepeated(t *testing.T) {
	r := newDegradedRig(t)
	r.start()
	r.growLog(1)
	checkOutput(t, r.n2, "cluster join "+r.n1.ClusterAddr, 0, "already belongs", "nothing was changed")
	r.spare.Set("cluster", "join", []string{})
	r.spare.Start().WaitReady()
	checkOutput(t, r.n2, "cluster join "+r.spare.ClusterAddr, 1, "leave it first")
	checkOutput(t, r.n2, "cluster remove n5", 1, "the nodes are n1, n2, n3")
	r.finish()
}

func TestMaintenanceNamesTheRemovalOfARenamedNode(t *testing.T) {
	r := newDegradedRig(t)
	r.start()
	r.growLog(1)
	r.n3.Kill()
	r.n3.Wipe()
	r.n3.ID = "n5"
	r.n3.Set("node", "id", "n5")
	r.n3.Start().WaitReady()
	awaitOutput(t, r.n1, "status", 0, "n5 now runs at that address", "highlander cluster remove n3")
	r.n1.Must("cluster", "remove", "n3")
	r.finish()
}
