package main

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestDoctorOnAWitnessLeavesTheStorageAlone(t *testing.T) {
	storage := fakeStorage(t, func(w http.ResponseWriter, _ time.Duration) { w.WriteHeader(http.StatusUnauthorized) })
	destination := "remote_write: [{name: lts, url: " + storage.URL + "/w}]\n"
	const witness = "node: {witness: true}\ncluster: {join: ['127.0.0.1:6746']}\n"
	file := filepath.Join(t.TempDir(), "h.yml")
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Cluster: api.ClusterStatus{Nodes: []api.MemberStatus{{ID: "n3", UUID: "3", Witness: true}}}}
	for name, test := range map[string]struct {
		file, running, want string
		status              int
	}{
		"a witness by its file":  {witness, witness, "✓ this node is a witness", exitDone},
		"a witness by its flags": {"", witness, "✓ this node is a witness", exitDone},
		"a full node":            {"", "", "✓ n3 is a witness", exitFailed},
	} {
		write(t, file, test.file+destination)
		a.answers["GET /v1/config"] = api.ConfigInForce{File: file, YAML: test.running + destination}
		status, out, _ := a.do("doctor")
		expect.Equal(t, name+": status after "+out, status, test.status)
		expect.Equal(t, name+": "+test.want+" in "+out, strings.Contains(out, test.want), true)
	}
}
