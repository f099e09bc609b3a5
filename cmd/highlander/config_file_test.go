package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "h.yml")
	expect.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// Each file here keeps a real node from starting, and `config check` says so beforehand.
func TestCheckRefusesWhatRunRefuses(t *testing.T) {
	const ports = "web: {listen_address: '127.0.0.1:0'}\ncluster: {bind_address: '127.0.0.1:0'}\n"
	for text, want := range map[string]string{
		ports + `node: {id: "${HOSTNAME}"}`:                                                    "node.id: expected 1 to 63 letters",
		ports + "storage: {path: " + writeConfig(t, "") + "}":                                  "storage.path: expected a directory",
		ports + "storage: {path: " + strings.Repeat("d", 100) + "}":                            "storage.path: expected a shorter path",
		ports + "remote_write: [{name: a, url: 'https://127.0.0.1:1/w', tls_config: {ca: x}}]": "tls_config: ",
		"web: {listen_address: '127.0.0.1:16746'}\ncluster: {bind_address: '127.0.0.1:16746'}": "expected another port",
	} {
		t.Chdir(t.TempDir())
		p, file := newTestProgram(), writeConfig(t, text)
		p.open = newProgram().open
		p.check(t, "config check "+file, exitFailed, want)
		p.check(t, "run --config.file "+file, exitFailed)
	}
}

func TestExpandEnvFlag(t *testing.T) {
	p, file := newTestProgram(), writeConfig(t, "node: {id: '${NAME}'}")
	p.check(t, "config check "+file, exitFailed, "--config.expand-env", "node.id")
	p.check(t, "config check --config.expand-env "+file, exitFailed, "variable NAME is not set")
	p.check(t, "run --config.expand-env --config.file "+file, exitFailed, "variable NAME is not set")
	p.env["NAME"], p.env["HIGHLANDER_CONFIG_EXPAND_ENV"] = "n1", "true"
	p.check(t, "config check "+file, exitDone, "is valid")
}

func TestCommandsFindTheNodeByItsFile(t *testing.T) {
	p := newTestProgram()
	file := writeConfig(t, "storage: {path: '/nowhere/${N}', max_bytes: wrong}\nnode: {id: '${UNSET}'}")
	p.env["N"], p.env["HIGHLANDER_URL"] = "a", "http://127.0.0.1:1"
	flags := " --config.expand-env --config.file " + file
	p.check(t, "status"+flags, exitFailed, "no socket /nowhere/a/admin.sock")
	p.check(t, "source unpin g"+flags, exitFailed, "no socket /nowhere/a/admin.sock")
	p.check(t, "wal verify"+flags, exitFailed, "/nowhere/a")
	p.check(t, "status --storage.path /nowhere/b"+flags, exitFailed, "no socket /nowhere/b/admin.sock")
	p.check(t, "status --config.file /nowhere/h.yml", exitFailed, "configuration file: open /nowhere/h.yml")
	packaged := t.TempDir()
	expect.NoError(t, os.Mkdir(filepath.Join(packaged, "wal"), 0o750))
	defer func(was string) { dataDirs[1] = was }(dataDirs[1])
	dataDirs[1] = packaged
	p.check(t, "status --config.file "+writeConfig(t, "node: {id: other}"), exitFailed, "no socket data/admin.sock")
	expect.Equal(t, "an instance of the unit", packagedDataDir("/etc/highlander/highlander@b.yml"), "/var/lib/highlander@b")
	expect.Equal(t, "a file elsewhere", packagedDataDir("/srv/highlander@b.yml"), "")
}

func TestProposedCommandsNameTheSameFile(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Problems: []api.Problem{
		{Text: "x", Action: "`highlander source unpin -- -rf`, or `highlander tls ca`"},
		{Text: "y", Action: "`highlander verify --since 1h`"},
		{Text: "z", Action: "`highlander cluster transfer-leadership NAME`"},
	}}
	file := writeConfig(t, "storage: {path: "+a.dir+"}")
	newTestProgram().check(t, "status --config.file "+file, exitDone,
		"`highlander source unpin --config.file "+file+" -- -rf`", "`highlander tls ca`",
		"`highlander verify --config.file "+file+" --since 1h`", "`highlander cluster transfer-leadership --config.file "+file+" NAME`")
}
