package listener

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// The memory of the process has one hash for a user whose password was right, and never the password.
func TestPasswordsAreRememberedAsHashes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "web.yml")
	expect.NoError(t, os.WriteFile(path, []byte("basic_auth_users: {team-a: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6}"), 0o600))
	c := newCredentials(&webFiles{path: path}, http.NotFoundHandler())
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth("team-a", "right-a")
	c.ServeHTTP(httptest.NewRecorder(), r)
	if right := c.files.good.right; len(right) != 1 || strings.Contains(fmt.Sprintf("%s", right), "right") {
		t.Errorf("remembered: %q", right)
	}
}
