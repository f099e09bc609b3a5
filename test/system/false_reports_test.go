package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestRestartedNodeDoesNotCallItselfDown(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	r.WaitVoters(3)
	n := r.Followers()[0]
	for range 3 {
		n.Stop()
		r.WaitEverywhere("the stopped node to be reported", func(s harness.Status) error {
			return expect.ErrorUnless(s.Problem("node_down").Subject == n.ID, "%+v", s.Problems)
		})
		n.Start()
		expect.Eventually(t, "the leader to see the node again", func() error {
			if own, err := n.Status(); err == nil {
				if self, isListed := own.FindNode(n.ID); own.Problem("node_down").Subject == n.ID || isListed && !self.Reachable {
					t.Fatalf("%s says of itself: %+v, %+v", n.ID, own.Problems, self)
				}
			}
			s, err := r.Leader().Status()
			return expect.ErrorUnless(err == nil && s.Problem("node_down").Text == "", "%+v, %v", s.Problems, err)
		})
	}
}

func TestLoginsOfAWitnessAreComparedUnlessItHasNoneOnLoopback(t *testing.T) {
	r := harness.NewRig(t, 3)
	r.CreateCertificates()
	file := filepath.Join(t.TempDir(), "web.yml")
	expect.NoError(t, os.WriteFile(file, []byte("{}"), 0o600))
	for _, n := range r.Nodes[:2] {
		n.Set("web", "config_file", file)
	}
	witness := r.Nodes[2]
	witness.Set("node", "witness", true)
	r.Start().WaitVoters(3)
	const users = "basic_auth_users: {b: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6}"
	expect.NoError(t, os.WriteFile(file, []byte(users), 0o600))
	for _, n := range r.Nodes[:2] {
		n.Set("web", "permissions", []harness.Map{{"users": []string{"b"}}})
		n.WriteConfig()
		n.Must("config", "reload")
	}
	isReported := func() bool {
		return strings.Contains(r.Nodes[0].Command("status").Stdout, fmt.Sprint(witness.ID, " has different logins"))
	}
	time.Sleep(5 * time.Second) // the nodes read the file, and exchange their reports
	requireText(t, r.Nodes[0].Must("status"), "No problems")

	empty := filepath.Join(t.TempDir(), "web.yml")
	expect.NoError(t, os.WriteFile(empty, []byte("{}"), 0o600))
	witness.Stop()
	witness.Set("web", "config_file", empty)
	witness.Start()
	expect.Eventually(t, "the different file", func() error { return expect.ErrorUnless(isReported(), "not reported") })
}
