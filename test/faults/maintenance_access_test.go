package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// vmauth responds to an unknown token with 400.
func TestMaintenanceOfATokenThatVMAuthDeniesCausesAHandover(t *testing.T) {
	r := newDegradedRig(t)
	gateway := r.real.space.AddressOf(8427)
	r.real.write("auth.yml", fmt.Sprintf("users: [{bearer_token: %s, url_prefix: 'http://%s'}]",
		password, r.real.space.AddressOf(prometheusPort)))
	r.real.run(nil, harness.Debian(t, "vmauth", "victoria-metrics"),
		"-auth.config="+filepath.Join(r.real.home, "auth.yml"), "-httpListenAddr="+gateway)
	setToken := func(n *harness.Node, token string) {
		expect.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(n.ConfigFile()), "token"), []byte(token), 0o600))
	}
	for _, n := range r.Nodes {
		setToken(n, password)
	}
	r.SetDestinations(r.Storage.Destination(), harness.Map{
		"name": realStorage, "url": "http://" + gateway + "/api/v1/write",
		"authorization": harness.Map{"credentials_file": "token"},
	})
	setToken(r.n3, "revoked")
	r.start()
	r.startQuietSource()
	awaitOutput(t, r.n1, "status", 0, "n3 could not deliver to real if it became the leader")
	setToken(r.n1, "revoked")
	time.Sleep(2 * time.Second)
	r.awaitDelivery(time.Now())
	expect.Equal(t, "the leader", r.Leader().ID, "n2")
	r.finish()
}
