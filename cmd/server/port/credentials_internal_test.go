package port

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// The memory of the process has one hash for a user whose password was right, and never the password.
func TestPasswordsAreRememberedAsHashes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web.yml")
	expect.NoError(t, os.WriteFile(path, []byte("basic_auth_users: {team-a: x, team-b: y}"), 0o600))
	c := newCredentials(path, http.NotFoundHandler())
	c.toolkit = http.HandlerFunc(notePassed)
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth("team-a", "right-a")
	c.ServeHTTP(httptest.NewRecorder(), r)
	if right := c.readWebFile().right; len(right) != 1 || bytes.Contains(right["team-a"], []byte("right")) {
		t.Errorf("remembered: %q", right)
	}
}
