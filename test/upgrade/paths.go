package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// HasPaths says whether a release has paths, leases and results of verify.
func HasPaths(commit string) bool {
	return harness.IsSince(commit, harness.Release160)
}

// WithPaths returns the name of the fixture that a release has written by FillWithPaths.
func WithPaths(commit string) string { return commit + ".paths" }

// PathFixture describes the data directory that a release has left after FillWithPaths.
type PathFixture struct {
	Servers       []Server
	Verifications []Verification
	Times         []int64 // of the samples that wait for lts
}

// Server is an entry of `highlander source list`.
type Server struct {
	Name  string
	Paths []struct{ Name string }
}

// Verification is what the status says about the runs of verify.
type Verification struct {
	Destination string
	LastResult  string `json:"last_result"`
	Proven      struct{ From, To string }
	// OpenFindings is empty in the description of a release before 1.7.0.
	OpenFindings []struct{ From, To string } `json:"open_findings,omitempty"`
}

// NewPathScenario is NewScenario for the fixture with paths. A proof ends when its destination gets another URL, so there
// is a third destination whose URL is the same in each run. It is paused, and gets no request.
func NewPathScenario(t testing.TB) *Scenario {
	return NewScenario(t, 1, harness.DestinationAt("verified", "http://127.0.0.1:1/api/v1/write"))
}

// FillWithPaths gives a running node two servers with two paths each, a backlog for lts, which is down, a proven period
// with findings behind it, and a lease on group g.
func (s *Scenario) FillWithPaths() PathFixture {
	s.Command("destination", "pause", "verified")
	expect.Eventually(s.T, "the lease, which waits for the feature level", func() error {
		return expect.ErrorUnless(s.TakeLease("holder") == http.StatusOK, "it is refused")
	})
	s.Storage.Down()
	begin := time.Now().Add(-5 * time.Second)
	var times []int64
	for i := range 5 {
		p := upAt(begin.Add(time.Duration(i) * time.Second))
		times = append(times, p.Time)
		for _, server := range []string{"a", "b"} {
			s.WriteByPath(server, "n1", p)
			s.WriteByPath(server, "n2", p)
		}
	}
	time.Sleep(3 * time.Second) // a standby enters the state with the next counters

	ago := func(hours time.Duration) int64 { return begin.Add(-hours * time.Hour).UnixMilli() }
	period := func(from, to time.Duration) string { return fmt.Sprintf(`{"from":%d,"to":%d}`, ago(from), ago(to)) }
	const run = `{"destination":"verified","groups":1,"result":%q,"period":%[2]s,"findings":%[3]s,` +
		`"by_group":[{"id":{"group":"g"},"scraped":[%[2]s],"findings":[%[4]s],"settled_to":%[5]d}]}`
	for _, body := range []string{
		fmt.Sprintf(run, "complete", period(9, 5), "{}", "", ago(5)),
		fmt.Sprintf(run, "findings", period(5, 1), period(3, 2), period(3, 2), ago(1)),
	} {
		status, response := Request(s.T, s.Nodes[0], "admin", http.MethodPost, "/v1/verify-run", body)
		expect.Equal(s.T, "status of a result of verify ("+response+")", status, http.StatusOK)
	}
	return PathFixture{Servers: s.Servers(), Verifications: s.Verifications(), Times: times}
}

// WriteByPath sends a sample of group g through one path of a server, and returns the status.
func (s *Scenario) WriteByPath(server, path string, p harness.Point) int {
	status, _ := s.Write(s.Nodes[0], "g", server+"&highlander_path="+path, p)
	return status
}

// TakeLease asks for the lease on group g, and returns the status.
func (s *Scenario) TakeLease(run string) int {
	body := fmt.Sprintf(`{"op":"take","run":%q,"groups":[{"group":"g"}]}`, run)
	status, _ := Request(s.T, s.Nodes[0], "admin", http.MethodPost, "/v1/late/lease", body)
	return status
}

// Servers returns the sources that the cluster lists.
func (s *Scenario) Servers() (list []Server) {
	expect.NoError(s.T, json.Unmarshal([]byte(s.Command("source", "list", "--output", "json")), &list))
	return list
}

// Verifications returns what the status says about the runs of verify.
func (s *Scenario) Verifications() []Verification {
	var status struct{ Verifications []Verification }
	expect.NoError(s.T, json.Unmarshal([]byte(s.Command("status", "--output", "json")), &status))
	return status.Verifications
}

// addPathsAndProofs adds the JSON fields and metrics that exist only with paths, or after a run of verify.
func (n Names) addPathsAndProofs(t testing.TB, program, commit string) {
	s := NewPathScenario(t)
	s.Nodes[0].Program = program
	s.Nodes[0].UnpackFixture(WithPaths(commit))
	s.Nodes[0].Start().WaitReady()
	s.WriteByPath("a", "n1", upAt(time.Now()))
	time.Sleep(time.Second) // so that the path has an interval
	s.WriteByPath("a", "n1", upAt(time.Now()))
	all := Names{}
	all.addMetrics(s.Nodes[0])
	all.addJSON(t, "status", s.Command("status", "--output", "json"))
	all.addJSON(t, "source list", s.Command("source", "list", "--output", "json"))
	for name := range all {
		// Other names come and go with the fixture's age.
		isOfProof := strings.Contains(name, "verif") && !strings.Contains(name, ".findings.")
		if isOfProof || strings.Contains(name, "path") {
			n.add(name)
		}
	}
}
