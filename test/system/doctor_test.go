package system

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

// `cluster init` writes such files for 127.0.0.1 to 127.0.0.3.
func TestDoctorTellsNodesOnOneMachineApart(t *testing.T) {
	r := harness.NewRig(t, 3)
	port := harness.FreePort()
	var addresses []string
	for i, n := range r.Nodes {
		n.ClusterAddr = fmt.Sprintf("127.0.0.%d:%d", i+1, port)
		n.Set("cluster", "bind_address", n.ClusterAddr)
		n.Set("cluster", "advertise_address", n.ClusterAddr)
		addresses = append(addresses, n.ClusterAddr)
	}
	r.CreateCertificates()
	r.Set("cluster", "join", addresses).Start()
	requireText(t, r.Nodes[1].Must("doctor"), addresses[0]+" is reachable", addresses[2]+" is reachable")
}

func TestDoctorKnowsThatANodeWasRemoved(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	r.WaitVoters(3)
	n, gone := r.Nodes[0], r.Nodes[2]
	gone.Stop()
	requireText(t, n.Command("doctor").Stdout, "Start highlander there")
	r.CommandUntilDone("cluster", "remove", gone.ID)
	r.WaitVoters(2)
	requireText(t, n.Command("doctor").Stdout, gone.ClusterAddr+" is not a member", "remove it from cluster.join")
}
