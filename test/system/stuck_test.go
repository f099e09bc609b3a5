package system

import (
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestStuckTaskDoesNotBlockTheCluster(t *testing.T) {
	harness.OnlyForRelease(t)
	r := harness.NewRig(t, 3)
	stuck := r.Nodes[0]
	stuck.Seams = []string{"stuck-task"}
	r.Start()
	r.MakeLeader(stuck)
	current, _ := r.Pair()
	r.MakeLeader(r.Nodes[1])

	began := time.Now()
	harness.Start(t, "transfer", harness.Binary(t), "cluster", "transfer-leadership", stuck.ID, "--config.file", r.Nodes[1].ConfigFile())
	stuck.Process.WaitOutput(t, "cannot lead, so it transfers the leadership")
	current.WaitAccepted(10)
	expect.Equal(t, "writes are accepted before the exit", stuck.Running(), true)
	t.Logf("writes are accepted after %s", time.Since(began).Round(time.Second))

	code, err := stuck.Process.WaitExit(5 * time.Minute)
	expect.NoError(t, err)
	t.Logf("the node exits after %s", time.Since(began).Round(time.Second))
	expect.Equal(t, "exit code", code, 1)
	expect.Equal(t, "the log names the task", strings.Contains(stuck.Process.Output(), "readSeamsFromEnvironment"), true)
	stuck.Seams = nil
	r.Start().Finish()
}
