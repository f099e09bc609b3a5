package smoke

import (
	"os"
	"testing"

	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// The next leader must deliver the backlog that the dead one has acknowledged. Finish compares what a pair of sources
// has sent with what the storage has, and the nodes with each other.
func TestThreeNodesLoseNothingInAnOutageWithALeadersDeath(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	current, _ := r.Pair()
	r.WaitArrived("lts")
	r.Storage.Down()
	r.WaitBacklog(500)

	leader := r.Leader()
	leader.Kill()
	current.WaitAccepted(10)
	r.Storage.Up()
	r.WaitArrived("lts")

	leader.Start()
	r.WaitReady()
	current.WaitAccepted(10)
	r.Finish()
}
