package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestMistypedVariableGetsAWarning(t *testing.T) {
	file := write(t, filepath.Join(t.TempDir(), "h.yml"), "remote_write: [{name: lts, url: 'http://${HIGHLANDER_LTS}/w'}]")
	p := newTestProgram()
	p.env = map[string]string{
		"HIGHLANDER_STORAGE_MAXBYTES": "1GiB", "HIGHLANDER_LOG_LEVEL": "info", "HIGHLANDER_LTS": "lts",
		// Kubernetes sets these for the Services highlander and highlander-peers.
		"HIGHLANDER_SERVICE_HOST": "10.0.0.1", "HIGHLANDER_SERVICE_PORT": "6745", "HIGHLANDER_SERVICE_PORT_WEB": "6745",
		"HIGHLANDER_PORT": "tcp://10.0.0.1:6745", "HIGHLANDER_PORT_6745_TCP": "tcp://10.0.0.1:6745",
		"HIGHLANDER_PEERS_PORT_6746_TCP_ADDR": "10.0.0.2",
	}
	p.check(t, "config check --config.expand-env "+file, exitDone)
	const warning = "the variable HIGHLANDER_STORAGE_MAXBYTES has no effect; did you mean HIGHLANDER_STORAGE_MAX_BYTES?"
	expect.Equal(t, "warnings", p.errOut.String(), "warning: "+warning+"\n")
	p.check(t, "run", exitFailed, warning)
}

func TestWarningsLeaveAPipedFileUnread(t *testing.T) {
	const content = "node: {name: n1}"
	r, w, err := os.Pipe()
	expect.NoError(t, err)
	defer r.Close()
	expect.Value(w.WriteString(content))
	expect.NoError(t, w.Close())
	newTestProgram().variableWarnings(fmt.Sprint("/dev/fd/", r.Fd()))
	expect.Equal(t, "what is left in the pipe", string(expect.Value(io.ReadAll(r))), content)
}
