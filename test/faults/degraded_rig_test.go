package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

const (
	realStorage       = "real"
	failuresTolerated = "highlander_cluster_failures_tolerated"
)

var (
	slowLink     = Link{BytesPerSecond: 500_000} // 4 Mbit/s
	smallPackets = Link{PacketMax: 1400}
)

// degradedRig is a rig of three nodes and a spare one. Its second destination is a Prometheus without an out-of-order
// window, on the fake storage's machine.
type degradedRig struct {
	*rig
	n1, n2, n3, spare *harness.Node
	real              *realServer
}

func newDegradedRig(t *testing.T, storageFlags ...string) *degradedRig {
	harness.OnlyForRelease(t)
	r := &degradedRig{rig: newRig(t, "n1", "n2", "n3", "n4")}
	r.n1, r.n2, r.n3, r.spare = r.Nodes[0], r.Nodes[1], r.Nodes[2], r.Nodes[3]
	r.addRealStorage(t, storageFlags...)
	// These tests decide who leads, so a busy machine must not cause elections.
	r.Set("sources", "failover_timeout", "10m").Set("cluster", "election_timeout", "3s")
	r.Cluster = harness.ClusterOf(t, r.n1, r.n2, r.n3)
	r.CountedMayMiss = false
	return r
}

func (r *degradedRig) addRealStorage(t *testing.T, flags ...string) {
	r.real = &realServer{t: t, name: "lts", space: r.wire.Space("lts"), home: t.TempDir()}
	r.real.write("prometheus.yml", "{}")
	r.real.start(append(flags, "--web.enable-remote-write-receiver")...)
	r.SetDestinations(r.Storage.Destination(), r.realDestination())
}

func (r *degradedRig) realDestination() harness.Map {
	return harness.Map{"name": realStorage, "url": "http://" + r.real.space.AddressOf(prometheusPort) + "/api/v1/write"}
}

// start starts the three nodes, with n1 as the leader.
func (r *degradedRig) start() {
	r.Start().MakeLeader(r.n1)
}

// setLink sets the link between a node and all other nodes.
func (r *rig) setLink(n *harness.Node, link Link) {
	r.wire.SetBetween([]string{n.ID}, r.wire.otherNames([]string{"lts", "a", "b"}), link)
}

// growLog writes through n1 until its log has a size, and returns the source, which then is stopped.
func (r *degradedRig) growLog(bytes int64) *harness.Source {
	bulk := r.Source("bulk", r.n1)
	bulk.Series, bulk.Padding, bulk.Shards = 500, 1000, 4
	expect.EventuallyWithin(r.T, 5*time.Minute, "a large log", func() error {
		bulk.Burst(1)
		s, err := r.n1.Status()
		return errors.Join(err, expect.ErrorUnless(s.Storage.WALBytes >= bytes, "%+v", s.Storage))
	})
	return bulk
}

// awaitOutput waits until a command ends with an exit status, and prints all of the texts.
func awaitOutput(t testing.TB, n *harness.Node, command string, status int, texts ...string) {
	t.Helper()
	expect.EventuallyWithin(t, 2*time.Minute, fmt.Sprintf("%q from `%s` on %s", texts, command, n.ID), func() error {
		err := matchOutput(t, n, command, status, texts)
		if err != nil {
			time.Sleep(time.Second)
		}
		return err
	})
}

// checkOutput is awaitOutput with a single attempt.
func checkOutput(t testing.TB, n *harness.Node, command string, status int, texts ...string) {
	t.Helper()
	if err := matchOutput(t, n, command, status, texts); err != nil {
		t.Fatalf("`%s` on %s: want exit status %d and %q, got %v", command, n.ID, status, texts, err)
	}
}

func matchOutput(t testing.TB, n *harness.Node, command string, status int, texts []string) error {
	result := n.Command(strings.Fields(command)...)
	output := strings.Join(strings.Fields(result.Stdout+result.Stderr), " ")
	for _, text := range texts {
		if result.Code != status || !strings.Contains(output, text) {
			return fmt.Errorf("exit status %d: %s", result.Code, output)
		}
	}
	t.Logf("%s$ highlander %s\n%s%s", n.ID, command, result.Stdout, result.Stderr)
	return nil
}

func (r *degradedRig) awaitEmptyBacklogs() {
	expect.EventuallyWithin(r.T, 5*time.Minute, "the backlogs to be delivered", func() error {
		time.Sleep(200 * time.Millisecond)
		left := r.Destination(realStorage).Backlog.Samples + r.Destination(r.Storage.Name).Backlog.Samples
		return expect.ErrorUnless(left == 0, "%d samples are left", left)
	})
}

// finish ends all network faults, and requires every acknowledged sample at both storages.
func (r *degradedRig) finish() {
	r.wire.Heal()
	r.StopSources()
	r.awaitEmptyBacklogs()
	r.Finish()
	distinct := map[history.Sample]bool{}
	for _, s := range r.Log.History().Received {
		distinct[s] = true
	}
	query := url.Values{"query": {`sum(count_over_time({__name__=~".+"}[3h]))`}, "time": {fmt.Sprint(time.Now().Unix() + 3600)}}
	address := "http://site:" + password + "@" + r.real.space.AddressOf(prometheusPort) + "/api/v1/query?" + query.Encode()
	response := expect.Value(r.real.space.Client().Get(address))
	defer response.Body.Close()
	var body struct {
		Data struct {
			Result [1]struct{ Value [2]json.Number }
		}
	}
	expect.NoError(r.T, json.NewDecoder(response.Body).Decode(&body))
	expect.Equal(r.T, "samples in Prometheus", body.Data.Result[0].Value[1].String(), fmt.Sprint(len(distinct)))
	r.T.Logf("Prometheus has %s samples", body.Data.Result[0].Value[1])
}
