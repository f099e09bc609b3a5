package main

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/test/expect"
)

// expectChanged runs a command line with JSON output, and checks its exit status and the field changed.
func expectChanged(t *testing.T, p *testProgram, line string, status int, want bool) {
	t.Helper()
	p.check(t, line+" -o json", status)
	var got api.ChangeResult
	if err := json.Unmarshal(p.out.Bytes(), &got); err != nil || got.Changed == nil || *got.Changed != want {
		t.Errorf("%s: want changed = %v, got %v in\n%s", line, want, err, p.out.String())
	}
}

// CLI-8. A new command fails this test until it is listed as a report, or has a case.
func TestEveryCommandThatChangesSomethingSaysSo(t *testing.T) {
	covered := []string{
		"run", "status", "top", "cluster status", "cluster ok-to-stop", "source list", "source history", "destination list",
		"destination history", "gap list", "dead-letter list", "dead-letter show", "dead-letter export", "verify", "wal info",
		"wal verify", "wal dump", "config check", "config show", "config default", "doctor", "support-bundle", "completion",
		"man", "version",
	}
	stopped, stop := startNode(t)
	stop()
	write(t, filepath.Join(stopped, datadir.LossFile), "{}")
	a, p := newFakeAdmin(t), newTestProgram()
	p.recover = newProgram().recover
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{}
	check := func(command, arguments string, status int, want bool) {
		t.Helper()
		covered = append(covered, command)
		expectChanged(t, p, command+" "+arguments, status, want)
	}

	for _, c := range []struct{ command, arguments, route, ifChanged, otherwise string }{
		{"cluster join", "n1:6746", joinPath, `{}`, `{"was_member": true}`},
		{"cluster leave", "", "/v1/cluster/leave", `{}`, ""},
		{"cluster remove", "n2", "/v1/cluster/remove", `{}`, ""},
		{"gap acknowledge", "", api.GapPath, `{"gaps": [{}]}`, `{}`},
		{"gap acknowledge", "--findings", api.FindingsPath, `{"findings": [{}]}`, `{}`},
		{"dead-letter retry", "--all", "/v1/dead-letter", `{"dead_letters": 1}`, `{}`},
		{"dead-letter purge", "--all", "/v1/dead-letter", `{"dead_letters": 1}`, `{}`},
	} {
		for answer, want := range map[string]bool{c.ifChanged: true, c.otherwise: false} {
			if answer != "" {
				a.answers["POST "+c.route] = json.RawMessage(answer)
				check(c.command, c.arguments+" --storage.path "+a.dir, exitDone, want)
			}
		}
	}
	for _, c := range [][3]string{ // the node decides
		{"cluster transfer-leadership", "n2", "/v1/cluster/transfer-leadership"},
		{"source promote", "prod a", "/v1/source"},
		{"source pin", "prod a", "/v1/source"},
		{"source unpin", "prod", "/v1/source"},
		{"source weight", "prod a 1", "/v1/source"},
		{"source forget", "prod a", "/v1/source"},
		{"destination pause", "lts", "/v1/destination"},
		{"destination resume", "lts", "/v1/destination"},
		{"destination skip", "lts", "/v1/destination"},
		{"destination skip", "lts --moved --yes", "/v1/destination"},
		{"destination forget", "lts", "/v1/destination"},
		{"destination replay", "lts --yes --detach", api.ReplayPath},
		{"destination replay", "lts --cancel", api.ReplayPath},
		{"destination replay", "lts --give-up", api.ReplayPath},
		{"config reload", "", api.ReloadPath},
	} {
		for _, want := range []bool{true, false} {
			a.answers["POST "+c[2]] = api.ChangeResult{Changed: &want}
			check(c[0], c[1]+" --storage.path "+a.dir, exitDone, want)
		}
	}
	check("refill", "--gap 7 --storage.path "+a.dir, exitFailed, false)
	check("wal acknowledge", "--storage.path "+stopped, exitDone, true)
	check("wal repair", "--force --storage.path "+stopped, exitDone, true)
	check("cluster recover", "--yes --storage.path "+stopped, exitDone, true)

	t.Chdir(t.TempDir())
	for _, arguments := range []string{"a=10.0.0.1 b=10.0.0.2", "c=10.0.0.3", "--move b=10.0.0.4", "--remove c"} {
		check("cluster init", arguments, exitDone, true)
		check("cluster init", arguments, exitDone, false)
	}
	check("tls ca", "--dir web", exitDone, true)
	check("tls node", "a --force", exitDone, true)

	leaves(p.app().Commands, "", func(path string, _ *cli.Command) {
		if !slices.Contains(covered, path) {
			t.Errorf("%s: does it change something?", path)
		}
	})
}

// A leader of an older release does not tell, and the command must not guess.
func TestChangedIsOmittedIfTheNodeOmitsIt(t *testing.T) {
	status, out, _ := newFakeAdmin(t).do("source", "pin", "prod", "a", "-o", "json")
	expect.Equal(t, "status", status, exitDone)
	expect.Equal(t, out, strings.Contains(out, "changed"), false)
}

func TestIgnoreNotFoundIgnoresNothingElse(t *testing.T) {
	a := newFakeAdmin(t)
	for _, command := range []string{"source forget prod a", "source forget prod a --path n1", "cluster remove n3"} {
		a.status = http.StatusNotFound
		a.check(t, command, exitFailed)
		expectChanged(t, newTestProgram(), command+" --ignore-not-found --storage.path "+a.dir, exitDone, false)
		for _, a.status = range []int{http.StatusServiceUnavailable, http.StatusConflict} {
			a.check(t, command+" --ignore-not-found", exitFailed)
		}
	}
	member, stop := startNode(t)
	stop()
	for _, command := range []string{"source forget prod a", "cluster remove n3", "cluster leave"} {
		for _, dir := range []string{member, t.TempDir()} {
			newTestProgram().check(t, command+" --ignore-not-found --storage.path "+dir, exitFailed, "no node runs here")
		}
	}
}
