package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

func TestCheckCriticalIgnoresOnlyWarnings(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Problems: []api.Problem{{Severity: api.Warning, Text: "slow"}}}
	a.check(t, "status --check", exitFailed, "slow")
	a.check(t, "status --check-critical", exitDone, "slow")
	a.answers["GET /v1/status"] = api.Document{Problems: []api.Problem{{Severity: api.Critical, Text: "full"}}}
	a.check(t, "status --check-critical", exitFailed, "full")
	a.answers["GET /v1/status"] = api.Document{Stale: true}
	a.check(t, "status --check-critical", exitFailed)
	newTestProgram().check(t, "status --check-critical --storage.path "+t.TempDir(), exitFailed)
}

func TestConfigCheckAsJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "empty.yml", "{}")
	write(t, "bad.yml", "storage: {when_full: maybe}")
	for file, status := range map[string]int{"empty.yml": exitDone, "bad.yml": exitFailed, "missing.yml": exitFailed} {
		p := newTestProgram()
		p.check(t, "config check -o json "+file, status)
		var got configCheck
		expect.NoError(t, json.Unmarshal(p.out.Bytes(), &got))
		expect.Equal(t, file+": valid", got.Valid, status == exitDone)
		expect.Equal(t, file+": has errors", len(got.Errors) > 0, !got.Valid)
		expect.Equal(t, file+": has warnings", len(got.Warnings) > 0, got.Valid)
		expect.Equal(t, file+": stderr", p.errOut.String(), "")
	}
}

func TestCompletionOfNames(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{
		Cluster:      api.ClusterStatus{Nodes: []api.MemberStatus{{ID: "n1"}}},
		Groups:       []api.GroupStatus{{Name: "$(a b)"}, {Name: "--yes"}, {Name: "two\nlines"}},
		Destinations: []api.DestinationStatus{{Name: "lts"}},
	}
	for line, want := range map[string]string{
		"destination skip --yes": "lts\n", "gap list --destination": "lts\n", "destination pause lts": "",
		"destination forget": "lts\n", "destination forget old": "lts\n",
		"source pin": "$(a b)\n", "top --group": "$(a b)\n", "cluster remove": "n1\n", "cluster ok-to-stop": "n1\n",
		"cluster leave": "", "tls node": "", "source": "", "source pin --storage.path /nowhere": "",
	} {
		p := newTestProgram()
		status := p.run(append([]string{namesCommand, "--storage.path", a.dir}, strings.Fields(line)...))
		expect.Equal(t, line+": status", status, exitDone)
		expect.Equal(t, line, p.out.String()+p.errOut.String(), want)
	}
	for _, request := range a.asked {
		expect.Equal(t, "request", request, "GET /v1/status")
	}
}

func TestForgetTakesSeveralNamesAndCanBeRepeated(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{
		{Name: "shop"}, {Name: "search", Backlog: api.Backlog{Samples: 70}},
	}}
	a.check(t, "destination forget shop search", exitFailed, "search never gets them. Nothing was changed.")
	expect.Equal(t, "requests without --yes", strings.Join(a.asked, ", "), "GET /v1/status")
	a.check(t, "destination forget shop search --yes", exitDone, "shop is forgotten.", "search is forgotten.")

	a.answers["POST /v1/destination"] = map[string]string{"error": "want one of: rest"}
	for status, want := range map[int]int{http.StatusNotFound: exitDone, http.StatusConflict: exitFailed} {
		a.asked, a.status = nil, http.StatusOK
		a.onRequest = func(n int) {
			if n > 1 {
				a.status = status
			}
		}
		a.check(t, "destination forget shop search --yes", want, "want one of: rest")
	}
}

func TestReloadSaysWhetherAnythingChanged(t *testing.T) {
	a := newFakeAdmin(t)
	for answer, want := range map[string]string{
		`{"file": "h.yml", "changed": true}`:  "Reloaded h.yml. The changes are in effect.\n",
		`{"file": "h.yml", "changed": false}`: "Reloaded h.yml. No setting in this file has changed.\n",
		`{"file": "h.yml"}`:                   "Reloaded h.yml.\n", // a node of 1.12.0
		`{"file": "h.yml", "new_urls": [{"destination": "lts", "url": "http://b", "waiting_samples": 1200}]}`: "Reloaded h.yml.\n" +
			"The URL of lts has changed. 1,200 waiting samples will go to http://b.\n",
		`{"file": "h.yml", "new_urls": [{"destination": "lts", "url": "http://b", "awaits_leader": true}]}`: "Reloaded h.yml.\n" +
			"The URL of lts has changed. No samples are waiting, and new ones will go to http://b once the leader\nhas this change.\n",
		`{"file": "h.yml", "changed": false, "needs_restart": ["node.id"]}`: "Reloaded h.yml.\n" +
			"Restart the node to apply node.id. All other changes are in effect.\n",
	} {
		a.answers["POST "+api.ReloadPath] = json.RawMessage(answer)
		_, out, _ := a.do("config", "reload")
		expect.Equal(t, answer, out, want)
	}
}
