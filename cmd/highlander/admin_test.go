package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// fakeAdmin is a fake admin socket of a node. It records the requests that it gets.
type fakeAdmin struct {
	dir     string
	asked   []string // "POST /path body"
	status  int
	answers map[string]any // by "METHOD path"

	onRequest func(n int) // before the n-th answer
}

func newFakeAdmin(t *testing.T) *fakeAdmin {
	t.Helper()
	dir := expect.Value(os.MkdirTemp("", "hl")) // a socket's path is short
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	a := &fakeAdmin{dir: dir, status: http.StatusOK, answers: map[string]any{}}
	listener := expect.Value(net.Listen("unix", filepath.Join(dir, "admin.sock")))
	s := &httptest.Server{Listener: listener, Config: &http.Server{Handler: a}}
	s.Start()
	t.Cleanup(s.Close)
	return a
}

func (a *fakeAdmin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.asked = append(a.asked, strings.TrimSpace(r.Method+" "+r.URL.String()+" "+string(body)))
	if a.onRequest != nil {
		a.onRequest(len(a.asked))
	}
	answer, ok := a.answers[r.Method+" "+r.URL.Path]
	if !ok {
		answer = struct{}{}
	}
	w.WriteHeader(a.status)
	_ = json.NewEncoder(w).Encode(answer)
}

// do runs a command line against the fake node.
func (a *fakeAdmin) do(line ...string) (status int, out, errOut string) {
	p := newTestProgram()
	status = p.run(append(line, "--storage.path", a.dir))
	return status, p.out.String(), p.errOut.String()
}

// check runs a command line against the fake node. It requires an exit status, and texts in the output.
func (a *fakeAdmin) check(t *testing.T, line string, status int, texts ...string) {
	t.Helper()
	newTestProgram().check(t, line+" --storage.path "+a.dir, status, texts...)
}

func TestJoinPrintsTheListOfNodes(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Cluster: api.ClusterStatus{
		Nodes: []api.MemberStatus{{Address: "10.0.0.1:6746"}, {Address: "[fd00::2]:6746"}},
	}}
	a.check(t, "cluster join 10.0.0.1:6746", exitDone, "This node has joined the cluster at 10.0.0.1:6746.\n",
		"  cluster:\n    join:\n      - \"10.0.0.1:6746\"\n      - \"[fd00::2]:6746\"\n")
	expect.Equal(t, "request", a.asked[0], `POST /v1/cluster/join {"address":"10.0.0.1:6746"}`)
	_, out, _ := a.do("cluster", "join", "10.0.0.1:6746", "--output", "json")
	expect.Equal(t, out+" is JSON", json.Valid([]byte(out)), true)
}

func TestAdminCommands(t *testing.T) {
	tests := []struct{ line, asked, out string }{
		{"cluster leave", `POST /v1/cluster/leave {}`, "This node has left its cluster. To start it again, use --cluster.rejoin."},
		{"cluster remove n2", `POST /v1/cluster/remove {"node":"n2"}`, "Node n2 is removed."},
		{"cluster remove n2 --force", `POST /v1/cluster/remove {"node":"n2","force":true}`, "Node n2 is removed."},
		{"--force cluster remove n2", `POST /v1/cluster/remove {"node":"n2","force":true}`, "Node n2 is removed."},
		{"cluster transfer-leadership", `POST /v1/cluster/transfer-leadership {}`, "Another node is the leader now."},
		{"cluster transfer-leadership n3", `POST /v1/cluster/transfer-leadership {"node":"n3"}`, "Node n3 is the leader now."},
		{"source promote prod a", `POST /v1/source {"op":"promote","tenant":"","group":"prod","source":"a","weight":0}`, "Source a of group prod is current."},
		{"source promote --tenant t prod a", `POST /v1/source {"op":"promote","tenant":"t","group":"prod","source":"a","weight":0}`, "Source a of group prod is current."},
		{"source pin prod a --tenant=t", `POST /v1/source {"op":"pin","tenant":"t","group":"prod","source":"a","weight":0}`, "Group prod is pinned to source a."},
		{"source unpin prod", `POST /v1/source {"op":"unpin","tenant":"","group":"prod","source":"","weight":0}`, "Group prod is not pinned any more."},
		{"source weight prod a 18446744073709551615", `POST /v1/source {"op":"weight","tenant":"","group":"prod","source":"a","weight":18446744073709551615}`, "Source a of group prod has weight 18446744073709551615."},
		{"source forget SOURCE GROUP", `POST /v1/source {"op":"forget","tenant":"","group":"SOURCE","source":"GROUP","weight":0}`, "Source GROUP of group SOURCE is forgotten."},
		{"destination pause lts", `POST /v1/destination {"op":"pause","name":"lts"}`, "Destination lts is paused. To resume: highlander destination resume lts"},
		{"destination resume lts", `POST /v1/destination {"op":"resume","name":"lts"}`, "Destination lts receives samples again."},
		{"destination skip lts", `POST /v1/destination {"op":"skip","name":"lts"}`, "Dropped 1,234 samples of the backlog of lts."},
		{"destination skip lts --to 9", `POST /v1/destination {"op":"skip","name":"lts","to":9}`, "Dropped 1,234 samples of the backlog of lts."},
		{"destination --to=9 skip lts", `POST /v1/destination {"op":"skip","name":"lts","to":9}`, "Dropped 1,234 samples of the backlog of lts."},
		{"destination forget lts", `POST /v1/destination {"op":"forget","name":"lts"}`, "Dropped 1,234 samples. Destination lts is forgotten."},
		{"dead-letter retry x1", `POST /v1/dead-letter {"op":"retry","id":"x1"}`, "Sending again: 1 dead letter with 7 samples."},
		{"dead-letter retry --destination lts --reason Max-Series", `POST /v1/dead-letter {"op":"retry","destination":"lts","reason":"Max-Series"}`, "Sending again: 1 dead letter with 7 samples."},
		{"dead-letter purge --all", `POST /v1/dead-letter {"op":"purge"}`, "Dropped: 1 dead letter with 7 samples."},
	}
	for _, tt := range tests {
		t.Run(tt.line, func(t *testing.T) {
			a := newFakeAdmin(t)
			a.answers["POST /v1/destination"] = api.Effect{Samples: 1234}
			a.answers["POST /v1/dead-letter"] = api.Effect{Samples: 7, Letters: 1}
			a.answers["GET /v1/dead-letters"] = []api.DeadLetter{}
			status, out, errOut := a.do(strings.Fields(tt.line)...)
			if status != exitDone || out != tt.out+"\n" {
				t.Errorf("status %d, %q; want %q; %s", status, out, tt.out, errOut)
			}
			if len(a.asked) == 0 || a.asked[len(a.asked)-1] != tt.asked {
				t.Errorf("asked %q, want %q", a.asked, tt.asked)
			}
			if status, out, _ = a.do(append(strings.Fields(tt.line), "--output", "json")...); status != exitDone || !json.Valid([]byte(out)) {
				t.Errorf("as JSON: status %d, %q", status, out)
			}
		})
	}
}

// Every word after "--" is an argument, even if it looks like a flag. A group may also be called "help".
func TestArgumentsThatLookLikeSomethingElse(t *testing.T) {
	a := newFakeAdmin(t)
	p := newTestProgram()
	if status := p.run([]string{"source", "promote", "--storage.path", a.dir, "--", "--output", "-x"}); status != exitDone {
		t.Errorf("status %d: %s", status, p.errOut.String())
	}
	if status, _, errOut := a.do("source", "promote", "help", "storage.path"); status != exitDone {
		t.Errorf("status %d: %s", status, errOut)
	}
	want := []string{
		`POST /v1/source {"op":"promote","tenant":"","group":"--output","source":"-x","weight":0}`,
		`POST /v1/source {"op":"promote","tenant":"","group":"help","source":"storage.path","weight":0}`,
	}
	if fmt.Sprint(a.asked) != fmt.Sprint(want) {
		t.Errorf("asked %q, want %q", a.asked, want)
	}
}

func TestErrorsOfTheNodeArePrinted(t *testing.T) {
	a := newFakeAdmin(t)
	a.status = http.StatusNotFound
	a.answers["POST /v1/source"] = map[string]string{"error": `group "prdo": want one of: prod`}
	a.check(t, "source promote prdo a", exitFailed, "highlander: group \"prdo\": want one of: prod\n")
	a.status = http.StatusServiceUnavailable
	a.check(t, "cluster leave", exitFailed, "highlander: the node responded with 503 Service Unavailable\n")
	a.answers["POST /v1/source"] = map[string]string{"error": "evil \x1b[2J"}
	if _, _, errOut := a.do("source", "promote", "prdo", "a"); strings.Contains(errOut, "\x1b") {
		t.Errorf("CLI-4: %q", errOut)
	}
	a.status = http.StatusOK
	a.answers["GET /v1/status"] = "not a document"
	a.check(t, "source list", exitFailed, "did not respond with JSON")
}

func TestErrorSaysThatNoNodeRuns(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, "admin.sock")
	for _, tt := range []struct {
		env        map[string]string
		line, want string
	}{
		{nil, "status --storage.path " + dir, "no node runs here: there is no socket " + socket},
		{nil, "status --admin.socket " + dir + "/x", "there is no socket " + dir + "/x"},
		{nil, "status", "there is no socket data/admin.sock"},
		{map[string]string{"HIGHLANDER_STORAGE_PATH": "/e"}, "status", "there is no socket /e/admin.sock"},
		{map[string]string{"HIGHLANDER_ADMIN_SOCKET": "/e/s"}, "status", "there is no socket /e/s"},
		{map[string]string{"HIGHLANDER_ADMIN_SOCKET": "/e/s"}, "status --storage.path " + dir, "there is no socket " + socket},
		{nil, "--storage.path " + dir + " status", "there is no socket " + socket},
	} {
		p := newTestProgram()
		p.env = tt.env
		p.check(t, tt.line, exitFailed, tt.want)
	}
}

func TestOKToStopSaysThatItWaitsForTheLocalNode(t *testing.T) {
	dir := t.TempDir()
	newTestProgram().check(t, "cluster ok-to-stop --wait 1s --storage.path "+dir, exitFailed,
		"waiting: the node on this machine is not running; if that lasts, read its log (journalctl -u highlander), "+
			"or check that its socket is "+filepath.Join(dir, "admin.sock"))
}

// sampleDocument returns a status document with all fields, and with names that have control characters.
func sampleDocument() api.Document {
	seen := testNow.Add(-2 * time.Second)
	return api.Document{
		Node: api.NodeStatus{ID: "n1", UUID: "u1", Role: "leader", Version: "0.1.0", ConfigHash: "abcd"},
		Cluster: api.ClusterStatus{UUID: "cu", Leader: "n1", Term: 3, FeatureLevel: 9, Nodes: []api.MemberStatus{
			{ID: "n1", UUID: "u1", Address: "10.0.0.1:6746", Voter: true, Reachable: true, AppliedIndex: 812, Version: "0.1.0", ConfigHash: "abcd", FreeBytes: 5 << 30},
			{ID: "n2", UUID: "u2", Address: "10.0.0.2:6746", Voter: true, Reachable: true, AppliedIndex: 811, Version: "0.1.0", ConfigHash: "abcd", FreeBytes: 1 << 20, Full: true},
			{ID: "n3", UUID: "u3", Address: "10.0.0.3:6746", Voter: false, Reachable: true, AppliedIndex: 5, Version: "0.1.1", ConfigHash: "abce", FreeBytes: 9 << 30},
			{ID: "n4", UUID: "u4", Address: "10.0.0.4:6746", Voter: true},
		}},
		Groups: []api.GroupStatus{{
			Name: "prod", Current: "a", Epoch: 4, Since: testNow.Add(-3 * time.Hour), Pinned: "a", NewestSampleAt: testNow.Add(-3 * time.Second),
			Sources: []api.SourceStatus{
				{Name: "a", Weight: 100, State: "current", LastRequestAt: seen, NewestSampleAt: testNow.Add(-3 * time.Second), Coverage: 1, Received: 123},
				{Name: "b\n\x1b[2J", State: "standby", LastRequestAt: seen, NewestSampleAt: testNow.Add(1500 * time.Millisecond), Coverage: 0.5},
				{Name: "c", State: "silent"},
			},
			Samples: api.GroupSamples{Received: 123, Accepted: 117, Deduplicated: 2, Duplicate: 1, Rejected: map[string]uint64{"missing_name": 1, "invalid_utf8": 2, "none": 0}},
			Standby: api.StandbyRequests{Requests: 60, Buffered: 3, Discarded: 57},
		}},
		Destinations: []api.DestinationStatus{
			{Name: "lts", State: "up", Cursor: 811, Backlog: api.Backlog{Entries: 1, Samples: 2000, Bytes: 31000, OldestSeconds: 0.4}, Samples: api.DestinationSamples{Accepted: 9000, Delivered: 7000}},
			{Name: "other", State: "blocked", Cursor: 3, Error: "401 Unauthorized: no\nentry", Samples: api.DestinationSamples{DeadLetter: 5, Dropped: map[string]uint64{"purged": 4, "relabel": 2}}},
		},
		Gaps:    api.SummarizeGaps(nil, testNow.Add(-time.Hour).UnixMilli(), testNow),
		Storage: api.StorageStatus{FirstIndex: 1, LastIndex: 812, WALBytes: 12345678, FreeBytes: 5 << 30},
		Problems: []api.Problem{{
			Kind: "configuration_differs", Severity: api.Warning, Since: testNow.Add(-5 * time.Minute),
			Text:   "node n3 has another configuration file than n1 and n2, so that a change of leader would change what the cluster does: sources.max_lag differs",
			Action: "Give every node the same file, and reload.", Subject: "n3", Detail: "The leader's configuration applies.",
		}},
	}
}

func TestStatusTables(t *testing.T) {
	a := newFakeAdmin(t)
	doc := sampleDocument()
	a.answers["GET /v1/status"] = doc
	for name, line := range map[string]string{
		"status": "status", "status_wide": "status --wide", "cluster_status": "cluster status", "source_list": "source list", "destination_list": "destination list",
	} {
		status, out, errOut := a.do(strings.Fields(line)...)
		if status != exitDone || errOut != "" {
			t.Errorf("%s: status %d, %s", line, status, errOut)
		}
		golden(t, name+".golden", out)
		if strings.Contains(out, "\x1b") {
			t.Errorf("CLI-4: %s lets an escape through", line)
		}
		for shown := range strings.Lines(out) {
			if utf8.RuneCountInString(shown) > lineWidth+1 && !strings.Contains(line, "--wide") {
				t.Errorf("%s: longer than %d characters: %s", line, lineWidth, shown)
			}
		}
	}
	doc.Groups[0].Tenant, doc.Stale, doc.Storage.Full, doc.Cluster.Leader, doc.Node.Role, doc.Destinations = "team", true, true, "", "candidate", nil
	doc.Problems = append([]api.Problem{{
		Kind: "no_majority", Severity: api.Critical, Since: testNow.Add(-time.Minute), Text: "n1 rejects writes: no leader is known", Effect: api.WritesRejected,
	}}, doc.Problems...)
	a.answers["GET /v1/status"] = doc
	_, out, _ := a.do("status")
	golden(t, "status_stale.golden", out)
	a.answers["GET /v1/status"] = api.Document{}
	_, out, _ = a.do("source", "list")
	if out != "No source has sent anything yet.\n" {
		t.Errorf("no sources: %q", out)
	}
	if _, out, _ = a.do("cluster", "status"); out != "This node does not belong to a cluster yet: `highlander status` says why.\n" {
		t.Errorf("nodes before there is a cluster: %q", out)
	}
	a.answers["GET /v1/status"] = api.Document{Stale: true}
	if _, out, _ = a.do("status"); strings.Contains(out, "There is no destination") {
		t.Errorf("status before the node knows a leader: %q", out)
	}
	if _, _, errOut := a.do("destination", "list"); !strings.Contains(errOut, "does not know any groups and destinations yet") {
		t.Errorf("destinations before the node knows a leader: %q", errOut)
	}
}

// CLI-5: `status --output json` prints the node's whole document, also keys that this program does not know.
func TestStatusJSON(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = json.RawMessage(`{"node":{"id":"n1","future":[1,2]},"new":"é"}`)
	_, out, _ := a.do("status", "--output", "json")
	var compact bytes.Buffer
	expect.NoError(t, json.Compact(&compact, []byte(out)))
	if compact.String() != `{"node":{"id":"n1","future":[1,2]},"new":"é"}` {
		t.Errorf("got %s", out)
	}
}

func TestListsAsJSON(t *testing.T) {
	a := newFakeAdmin(t)
	doc := sampleDocument()
	a.answers["GET /v1/status"] = doc
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{}
	for _, tt := range []struct {
		line string
		into any
		want string
	}{
		{"source list", new([]sourceRow), `prod a current`},
		{"cluster status", new(api.ClusterStatus), `n1`},
		{"destination list", new([]api.DestinationStatus), `lts`},
		{"dead-letter list", new([]api.DeadLetter), `[]`},
		{"source list --tenant other", new([]sourceRow), `[]`},
		{"source history prod", new([]api.Switchover), `null`},
	} {
		status, out, errOut := a.do(append(strings.Fields(tt.line), "--output=json")...)
		if err := json.Unmarshal([]byte(out), tt.into); err != nil || status != exitDone {
			t.Errorf("%s: status %d, %v: %s%s", tt.line, status, err, out, errOut)
		}
		for _, word := range strings.Fields(tt.want) {
			if !strings.Contains(out, word) {
				t.Errorf("%s: no %q in %s", tt.line, word, out)
			}
		}
	}
}

func TestHistoryAndDeadLetterTables(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Groups: []api.GroupStatus{{Tenant: "team", Name: "prod", Switchovers: []api.Switchover{
		{At: testNow.Add(-time.Hour), Epoch: 1, To: "a", Reason: "first"},
		{At: testNow, Epoch: 2, From: "a", To: "b", Reason: "silence", BoundaryAt: testNow, Backfilled: 3, Deduplicated: 4, LargestGapSeconds: 15},
	}}}}
	letter := api.DeadLetter{
		ID: "x1", Destination: "lts", Tenant: "team", Group: "prod", Source: "a", Index: 7, At: testNow.Add(-time.Minute), Samples: 2, Bytes: 2048,
		Status: 400, Answer: "out of bounds\n",
	}
	retrying := letter
	retrying.ID, retrying.Tenant, retrying.Retrying = "x2", "", true
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{letter, retrying}
	letter.Series = []api.LetterSeries{
		{Labels: map[string]string{"__name__": "up", "job": "x\n", "instance": "y"}, Samples: 1, OldestMS: 1, NewestMS: 2},
		{Labels: map[string]string{"__name__": "alone"}, Histograms: 1},
	}
	a.answers["GET /v1/dead-letters/x1"] = letter
	for name, line := range map[string]string{"history": "source history prod --tenant team", "letters": "dead-letter list", "letter": "dead-letter show x1"} {
		status, out, errOut := a.do(strings.Fields(line)...)
		if status != exitDone || errOut != "" {
			t.Errorf("%s: status %d, %s", line, status, errOut)
		}
		golden(t, name+".golden", out)
	}
	a.check(t, "source history prod", exitFailed, "expected one of: prod --tenant team")
}

func TestStatusNotesFilteredDestinationAndPassesItsCheck(t *testing.T) {
	a := newFakeAdmin(t)
	filtered := api.DestinationStatus{Name: "lts", State: "up", AllFilteredSince: testNow.Add(-5 * time.Minute)}
	a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{filtered}}
	a.check(t, "status --check", exitDone, "lts has received no samples for 5m")
}

func TestForgetPromisesNothingOfADestinationWithTheSameURL(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Destinations: []api.DestinationStatus{
		{Name: "shop", URL: "http://vm/write", Samples: api.DestinationSamples{Accepted: 70}},
		{Name: "search", URL: "http://vm/write", Backlog: api.Backlog{Samples: 70}},
	}}
	_, out, errOut := a.do("destination", "forget", "search")
	if got := strings.Join(strings.Fields(out+errOut), " "); !strings.Contains(got, "search never gets them.") {
		t.Errorf("got %q", got)
	}
}

func TestHistoryShowsTheGapOfASwitchover(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = api.Document{Groups: []api.GroupStatus{{Name: "prod", Switchovers: []api.Switchover{
		{At: testNow, From: "a", To: "b", Reason: "silence", Backfilled: 3, LargestGapSeconds: 5, GapID: 3, MissingSeconds: 50},
	}}}}
	a.check(t, "source history prod", exitDone, "50s (gap 3)")
}

// A command that drops samples says how many, and does nothing until the operator confirms it.
func TestCommandsThatDropSamplesAskFirst(t *testing.T) {
	a := newFakeAdmin(t)
	doc := sampleDocument()
	doc.Destinations[0].Backlog.Samples = 184000
	a.answers["GET /v1/status"] = doc
	a.answers["GET /v1/dead-letters"] = []api.DeadLetter{{ID: "x1", Destination: "lts", Samples: 3}, {ID: "x2", Destination: "other", Samples: 4, Answer: "too many series"}}
	loss := map[string]string{
		"destination skip lts":              "This drops the backlog of lts, 184,000 samples (30KiB). lts never gets them.",
		"destination skip lts --to 9":       "This drops the backlog of lts up to entry 9, at most 184,000 samples (30KiB). lts never gets them.",
		"destination forget lts":            "This drops the backlog of lts, 184,000 samples (30KiB), and its dead letters with 0 samples. lts never gets them.",
		"dead-letter purge --all":           "This drops 2 dead letters with 7 samples. There is no other copy.",
		"dead-letter purge x1":              "This drops 1 dead letter with 3 samples. There is no other copy.",
		"dead-letter purge --reason SERIES": "This drops 1 dead letter with 4 samples. There is no other copy.",
	}
	for line, want := range loss {
		for _, tt := range []struct {
			interactive bool
			answer      string
			env         map[string]string
			flag        string
			says        string
			posts       bool
		}{
			{says: want + " Nothing was changed. To do it without being asked, add --yes"},
			{interactive: true, says: "nothing was changed"},
			{interactive: true, answer: "no\n", says: "nothing was changed"},
			{interactive: true, answer: "y\n", says: want, posts: true},
			{flag: "--yes", posts: true},
			{env: map[string]string{"HIGHLANDER_YES": "true"}, posts: true},
		} {
			a.asked = nil
			p := newTestProgram()
			p.interactive, p.in = tt.interactive, strings.NewReader(tt.answer)
			if tt.env != nil {
				p.env = tt.env
			}
			status := p.run(append(strings.Fields(line+" "+tt.flag), "--storage.path", a.dir))
			posted := strings.HasPrefix(a.asked[len(a.asked)-1], "POST")
			if posted != tt.posts || (status == exitDone) != tt.posts || !strings.Contains(p.errOut.String(), tt.says) {
				t.Errorf("%s, %+v: status %d, asked %q, said %s", line, tt, status, a.asked, p.errOut.String())
			}
		}
	}
}

// With --url, reading commands ask the web port of a node, with the user and password in the URL.
func TestReadingCommandsUseURL(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "u" || password != "secret" || r.URL.Path != "/api/v1/status" {
			http.Error(w, "no", http.StatusUnauthorized)
			return
		}
		_ = json.NewEncoder(w).Encode(sampleDocument())
	}))
	defer web.Close()
	host := strings.TrimPrefix(web.URL, "http://")
	for _, line := range []string{"status", "cluster members", "members", "source ls", "source history prod", "destination ls -o json"} {
		newTestProgram().check(t, line+" --url u:secret@"+host+"/", exitDone)
	}
	p := newTestProgram()
	p.check(t, "status --url "+host, exitFailed, "--url http://USER:PASSWORD@n1:6745")
	web.Close()
	p.env["HIGHLANDER_URL"] = "http://u:secret@" + host
	if p.check(t, "status", exitFailed, "http://u:xxxxx@"+host+" is unreachable: "); strings.Contains(p.errOut.String(), "secret") {
		t.Errorf("a password is shown: %s", p.errOut.String())
	}
	p.check(t, "destination pause lts", exitUsage, "HIGHLANDER_URL names the web port")
	p.check(t, "destination pause lts --storage.path "+newFakeAdmin(t).dir, exitDone)
}

// `status --check` prints only the problems, and ends with status 1 if there is one.
func TestStatusCheck(t *testing.T) {
	a := newFakeAdmin(t)
	doc := sampleDocument()
	a.answers["GET /v1/status"] = doc
	status, out, errOut := a.do("status", "--check")
	if status != exitFailed || !strings.Contains(out, "another configuration") || strings.Contains(out, "DESTINATION") || errOut != "" {
		t.Errorf("status %d, %s%s", status, out, errOut)
	}
	if status, out, _ := a.do("status", "--check", "-o", "json"); status != exitFailed || !json.Valid([]byte(out)) {
		t.Errorf("as JSON: status %d, %s", status, out)
	}
	doc.Problems = nil
	a.answers["GET /v1/status"] = doc
	a.check(t, "status --check", exitDone, "No problems. Writes are accepted, no gaps since 14:04 UTC, but 5 samples were refused.")
}

// `status --watch` goes on when the node does not answer for a while. A signal ends it. On a terminal the output has colours.
func TestStatusWatch(t *testing.T) {
	a := newFakeAdmin(t)
	a.answers["GET /v1/status"] = sampleDocument()
	p := newTestProgram()
	p.colours = true
	a.onRequest = func(n int) {
		switch n {
		case 2:
			a.status = http.StatusServiceUnavailable
		case 3:
			a.status = http.StatusOK
		case 4:
			send(t, syscall.SIGINT)
		}
	}
	p.check(t, "status --watch --storage.path "+a.dir, exitDone)
	screens := strings.Split(p.out.String(), "\x1b[H\x1b[J")
	if len(screens) < 4 || !strings.Contains(screens[1], "\x1b[31mblocked\x1b[0m") || !strings.Contains(screens[2], "the node responded with 503") || !strings.Contains(screens[3], "lts") {
		t.Errorf("%d screens: %q", len(screens), screens)
	}
}

// With hundreds of groups, `status` shows first those that have no standby.
func TestStatusShowsGroupsWithoutStandbyFirst(t *testing.T) {
	a := newFakeAdmin(t)
	doc := sampleDocument()
	for i := range 300 {
		doc.Groups = append(doc.Groups, api.GroupStatus{Name: fmt.Sprintf("g%d", i), Current: "a", Sources: []api.SourceStatus{
			{Name: "a", State: "current"}, {Name: "b", State: "standby"},
		}})
	}
	doc.Groups[250].Sources[1].State = "silent"
	a.answers["GET /v1/status"] = doc
	_, out, _ := a.do("status")
	_, after, _ := strings.Cut(out, "GROUP")
	if first := strings.Split(after, "\n")[1]; !strings.HasPrefix(first, "g249 ") || !strings.Contains(out, "and 281 more groups: add --wide") {
		t.Errorf("got %s", out)
	}
}
