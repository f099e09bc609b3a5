package system

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestFollowerWithOtherLoginsIsReportedAndExplainsItsGap(t *testing.T) {
	r := harness.NewRig(t, 3)
	dir := t.TempDir()
	for _, n := range r.Nodes {
		expect.NoError(t, os.WriteFile(filepath.Join(dir, n.ID), []byte("{}"), 0o600))
		n.Set("web", "config_file", filepath.Join(dir, n.ID))
	}
	r.Start().WaitVoters(3)
	leader, follower := r.Leader(), r.Followers()[0]
	writeUp := func(n *harness.Node, ahead time.Duration) int {
		up := harness.NewPoint("__name__", "up")
		up.Time = time.Now().Add(ahead).UnixMilli()
		status, _ := r.Write(n, "g", "a", up)
		return status
	}
	for range 6 { // the leader learns the interval
		expect.Equal(t, "status", writeUp(follower, 0), http.StatusNoContent)
		time.Sleep(time.Second)
	}
	expect.Equal(t, "problem", r.Status().Problem("configuration_differs").Text, "")

	const users = "basic_auth_users: {b: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6}"
	expect.NoError(t, os.WriteFile(filepath.Join(dir, follower.ID), []byte(users), 0o600))
	body := bytes.NewReader(harness.EncodeV1([]harness.Point{harness.NewPoint("__name__", "up")}))
	url := follower.WriteURL() + "?highlander_group=g&highlander_source=a"
	denied := expect.Value(http.NewRequestWithContext(t.Context(), http.MethodPost, url, body))
	denied.Header.Set("Content-Encoding", "snappy") // without it, a rejected request is taken for a browser's
	response, err := http.DefaultClient.Do(denied)
	expect.NoError(t, err)
	expect.NoError(t, response.Body.Close())
	expect.Equal(t, "status", response.StatusCode, http.StatusUnauthorized)
	expect.Equal(t, "status", writeUp(leader, 40*time.Second), http.StatusNoContent)
	expect.Eventually(t, "the warnings and the gap", func() error {
		said := leader.Command("status").Stdout + leader.Command("gap", "list", "--output", "json").Stdout
		hasBoth := strings.Contains(said, follower.ID+" has different logins from") && strings.Contains(said, `"rejected"`)
		return expect.ErrorUnless(hasBoth && strings.Contains(said, follower.ID+" responds with 401"), "%s", said)
	})
}
