package system

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// If the web port has more connections than half of the files that the process may open, the node closes idle ones. Sources can go on
// writing, and the log can open its files.
func TestTooManyConnectionsCloseIdleOnes(t *testing.T) {
	prlimit, err := exec.LookPath("prlimit")
	if err != nil {
		expect.Missing(t, "there is no prlimit")
	}
	r := harness.NewRig(t, 1).Set("storage", "max_bytes", "64MiB") // segments of 1 MiB
	n := r.Nodes[0]
	n.Prefix = []string{prlimit, "--nofile=256:256"}
	a := r.Start().Source("a").Start()
	a.WaitAccepted(10)
	var held []net.Conn
	for range 300 {
		held = append(held, openConnection(t, n.Web))
	}
	_ = held[0].SetReadDeadline(time.Now().Add(expect.Patience))
	if _, err := held[0].Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the first idle one of 300 connections where 128 fit: %v, want it closed", err)
	}
	a.WaitAccepted(10)
	for _, conn := range held {
		conn.Close()
	}
	newNoiseSource(r).Burst(20) // the log opens new segments
	n.WaitMetric("highlander_web_connections_refused_total", func(v float64) bool { return v > 0 })
	a.WaitAccepted(10)
	r.Finish()
}

// openConnection opens a TCP connection that stays open until the test ends.
func openConnection(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	expect.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// Hundreds of foreign connections to the cluster port, silent ones and HTTP requests, do not disturb the cluster. Meanwhile a follower dies
// and comes back. Writes are accepted, and the leader stays. A busy machine may cause an election by itself, so the test tries again after
// one.
func TestForeignConnectionsCostNoElection(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	a, _ := r.Pair()
	expect.Eventually(t, "strangers who cost no leader its place", func() error {
		follower := r.Followers()[0]
		follower.Kill()
		term := r.Status().Cluster.Term
		for i := range 800 { // more connections than may wait for their handshake at once
			for _, n := range r.Running() {
				conn := openConnection(t, n.ClusterAddr)
				if i%2 == 0 {
					_, _ = conn.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
				}
			}
		}
		a.WaitAccepted(10)
		follower.Start().WaitReady()
		a.WaitAccepted(10)
		now := r.Status().Cluster.Term
		return expect.ErrorUnless(now == term, "term %d, it was %d before they came", now, term)
	})
	r.Finish()
}

// Clients that ask for too much do not keep others from writing. A small body that declares a huge decoded size is rejected before it is
// decoded. Further cases are thousands of groups, a group with the largest number of sources, and requests whose body never comes.
func TestGreedyClientsBlockNoOthers(t *testing.T) {
	r := harness.NewRig(t, 1).Start()
	n := r.Nodes[0]
	memory := func() float64 {
		return n.WaitMetric("process_resident_memory_bytes", func(v float64) bool { return v > 0 })
	}
	before := memory()
	bomb := snappy.Encode(nil, make([]byte, 4*32<<20+1))
	if status, answer, err := n.Post("/api/v1/write", harness.ContentV1, bomb); status != 413 || !strings.Contains(answer, "when decoded") {
		t.Errorf("a bomb of %d bytes: %d %s, %v, want 413", len(bomb), status, answer, err)
	}
	if grown := memory() - before; grown > 64<<20 {
		t.Errorf("the process has grown by %.0f bytes, which is more than a bomb may cost", grown)
	}
	// A server may answer and close before it has read everything; the client then may see only the close.
	if status, answer, err := n.Post("/api/v1/write?highlander_source="+strings.Repeat("x", 80<<10), "", nil); status != 431 && err == nil {
		t.Errorf("80 KiB of headers: %d %s, want 431", status, answer)
	}

	for range 50 {
		fmt.Fprintf(openConnection(t, n.Web), "POST /api/v1/write HTTP/1.1\r\nHost: x\r\nContent-Length: 33000000\r\n\r\nx")
	}
	const groups, each = 3000, 50
	for first := 0; first < groups; first += each {
		var points []harness.Point
		for i := first; i < first+each; i++ {
			points = append(points, harness.NewPoint("__name__", "many", "__replica__", "a", "cluster", fmt.Sprintf("c%d", i)))
		}
		expect.Eventually(t, "204", func() error {
			status, answer, err := n.Post("/api/v1/write", harness.ContentV1, harness.EncodeV1(points))
			return errors.Join(err, expect.ErrorUnless(status == 204, "%v %v", status, answer))
		})
	}
	r.WaitDrained(r.Storage.Name)
	if got := r.Log.ReceivedCount(); got != groups {
		t.Errorf("%d samples arrived, want %d", got, groups)
	}

	r.Source("a").Burst(5)
	limit := harness.NewPoint("__name__", "limit")
	for i := range 99 {
		if status, answer := r.Write(n, "g", fmt.Sprint("s", i), limit); status != 202 {
			t.Fatalf("standby %d: %d %s, want 202", i, status, answer)
		}
	}
	status, answer, err := n.Post("/api/v1/write?highlander_group=g&highlander_source=onemore", harness.ContentV1, harness.EncodeV1([]harness.Point{limit}))
	if status != 503 || !strings.Contains(answer, "100 sources") {
		t.Errorf("the 101st source: %d %s, %v, want 503 and the number", status, answer, err)
	}
	n.Stop()
	r.Start()
	if s, err := n.Status(); err != nil || len(s.Groups) != groups+1 {
		t.Errorf("after a restart status shows %d groups, want %d (%v)", len(s.Groups), groups+1, err)
	}
	r.Source("a").Burst(5)
}

// While the storage is down, one group fills the log. When the log is nearly full, the writes of this group are rejected, and those of
// another group are still accepted.
func TestFloodingGroupIsRejectedFirst(t *testing.T) {
	r := harness.NewRig(t, 3).Set("storage", "max_bytes", "16MiB").Start()
	r.Storage.Down()
	quiet, flood := r.Source("a"), r.Source("b")
	quiet.Group, flood.Group = "quiet", "flood"
	flood.Series, flood.Padding, flood.Shards = 2000, 70, 4
	quiet.Start().WaitAccepted(10)
	flood.Start()

	const why = "storage.max_share"
	flood.WaitAnswer(why)
	if p := waitProblem(r, "share_used_up", true); p.Severity != "critical" || !strings.Contains(p.Text, "flood") || strings.Contains(p.Text, "quiet") {
		t.Errorf("%+v, want a critical problem that names the group flood alone", p)
	}
	quiet.WaitAccepted(50)
	flood.WaitFailed(4)
	if strings.Contains(quiet.Summary(), why) {
		t.Errorf("the group that sends little is rejected as well: %s", quiet.Summary())
	}

	r.Storage.Up()
	flood.WaitAccepted(10)
	flood.Stop()
	waitProblem(r, "share_used_up", false)
	r.Finish()
}

// A pair is shut down for good, just after a switchover. The delivered samples of other groups are still deleted from the log.
func TestRetiredPairDoesNotFillTheLog(t *testing.T) {
	r := harness.NewRig(t, 1).Set("storage", "max_bytes", "64MiB").Set("standby", "margin", "1s").Start()
	r.Rules.Backfill = true
	r.Pair()
	r.StopSources()
	r.Leader().Must("source", "pin", "g", "b")
	r.Leader().Process.WaitOutput(t, "reason=pin")
	switchedAt := r.Status().Storage.LastIndex
	newNoiseSource(r).Burst(200) // more than the log keeps for the next switchover, and for followers
	r.WaitStatus("a shorter log", func(s harness.Status) error {
		return expect.ErrorUnless(s.Storage.FirstIndex > switchedAt, "%+v", s.Storage)
	})
	r.Finish()
}
