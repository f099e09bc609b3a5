package listener_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highlander-io/highlander/server/listener"
	"github.com/highlander-io/highlander/test/expect"
)

// webUsers is a web configuration with two users and the passwords right-a and right-b.
const webUsers = `basic_auth_users:
  team-a: $2a$04$gj8tHOB4IBOZvZyIXDmfQuPMtsEbypj43DI7IIG1Jj8oCUZukP9r6
  team-b: $2a$04$8nYZxRvpASR/YbZpZHADRut0KtJJf9IENsWKSq3UTkjlqsrfsn4kO
`

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	expect.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func serveNoContent(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }

// logIn sends a request of the user team-a. Each client number has its own address.
func logIn(handler http.Handler, client int, password string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
	r.RemoteAddr = fmt.Sprintf("10.0.0.%d:1", client)
	r.SetBasicAuth("team-a", password)
	handler.ServeHTTP(w, r)
	return w
}

// nextStatus waits for the next answer.
func nextStatus(t *testing.T, answers chan int) int {
	expect.EventuallyTrue(t, "an answer", func() bool { return len(answers) > 0 })
	return <-answers
}

// A client whose password was right before is not delayed by many wrong passwords that wait for their check. When the file changes, all
// passwords are checked again.
func TestKnownCredentialsPassAtOnce(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), webUsers+"http_server_config: {headers: {X-Frame-Options: deny}}\n")
	var rightChecks atomic.Int32
	end := make(chan struct{})
	handler := listener.WithPasswordCheck(path, serveNoContent, func(password string) bool {
		if password != "right-a" {
			<-end
			return false
		}
		rightChecks.Add(1)
		return true
	})
	expect.Equal(t, "status of the first request", logIn(handler, 0, "right-a").Code, http.StatusNoContent)
	flood := make(chan int, listener.WaitingMax+1)
	for range cap(flood) {
		go func() { flood <- logIn(handler, 0, "wrong").Code }()
	}
	expect.Equal(t, "status where too many wait", nextStatus(t, flood), http.StatusServiceUnavailable)
	if w := logIn(handler, 0, "right-a"); w.Header().Get("X-Frame-Options") != "deny" || w.Code != http.StatusNoContent {
		t.Errorf("a known client was not served: %d, %v", w.Code, w.Header())
	}
	expect.Equal(t, "checks of the right password", rightChecks.Load(), 1)

	writeFile(t, path, strings.ReplaceAll(webUsers, "team-b", "team-c"))
	client := 0
	expect.EventuallyTrue(t, "another client to be served", func() bool {
		client++ // one address in 256 shares the full queue of the flood
		return logIn(handler, client, "right-a").Code == http.StatusNoContent
	})
	expect.Equal(t, "checks of the right password after the change", rightChecks.Load(), 2)
	close(end)
	for range listener.WaitingMax {
		expect.Equal(t, "status of a wrong password that has waited", nextStatus(t, flood), http.StatusUnauthorized)
	}
}

// A password counts only for the version of the file against which it was checked. An empty or broken file changes no password.
func TestCredentialsWhileTheFileChanges(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), "{}")
	handler := listener.WithPasswordCheck(path, serveNoContent, func(password string) bool { return password == "right-a" })
	expect.Equal(t, "status without users", logIn(handler, 0, "wrong").Code, http.StatusNoContent)
	writeFile(t, path, "basic_auth_user: {}")
	expect.Equal(t, "status with a mistyped key", logIn(handler, 0, "wrong").Code, http.StatusServiceUnavailable)
	writeFile(t, path, webUsers)
	expect.Equal(t, "status with users", logIn(handler, 0, "wrong").Code, http.StatusUnauthorized)
	for _, text := range []string{strings.Replace(webUsers, "  team-b", "team-b", 1), "", "basic_auth_users: [", "basic_auth_users: {team-b: plain}"} {
		writeFile(t, path, text)
		expect.Equal(t, "status of a wrong password with "+text, logIn(handler, 0, "wrong").Code, http.StatusServiceUnavailable)
		expect.Equal(t, "status of the right password with "+text, logIn(handler, 0, "right-a").Code, http.StatusNoContent)
	}
	writeFile(t, path, strings.ReplaceAll(webUsers, "team-a", "team-c"))
	expect.Equal(t, "status of a removed user", logIn(handler, 0, "right-a").Code, http.StatusUnauthorized)
}

// No password is checked if no users are configured. A repeated wrong password is checked once.
func TestPasswordsAreNotCheckedWithoutNeed(t *testing.T) {
	for text, want := range map[string]int{"{}": 0, webUsers: 1} {
		path, checks := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), text), 0
		handler := listener.WithPasswordCheck(path, serveNoContent, func(string) bool { checks++; return false })
		logIn(handler, 0, "any")
		logIn(handler, 0, "any")
		expect.Equal(t, "checks", checks, want)
	}
}
