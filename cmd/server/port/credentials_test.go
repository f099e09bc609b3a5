package port

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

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

// A client whose password was right before is not delayed by many wrong passwords that wait for their check. When the file changes, all
// passwords are checked again.
func TestKnownCredentialsPassAtOnce(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), webUsers+"http_server_config: {headers: {X-Frame-Options: deny}}\n")
	served := make(chan string, 10)
	c := newCredentials(path, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { served <- r.Host }))
	checks, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	c.toolkit = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case checks <- struct{}{}:
		case <-end:
		}
		if _, password, _ := r.BasicAuth(); strings.HasPrefix(password, "right") {
			notePassed(w, r)
			return
		}
		<-end
	})
	ask := func(password, host string) *httptest.ResponseRecorder {
		r := httptest.NewRequest(http.MethodGet, "http://"+host+"/", nil)
		r.SetBasicAuth("team-a", password)
		w := httptest.NewRecorder()
		c.ServeHTTP(w, r)
		return w
	}
	go ask("right-a", "first")
	<-checks
	if got := <-served; got != "first" {
		t.Fatal(got)
	}
	for range waitingMax {
		go ask("wrong", "flood")
	}
	<-checks // the others wait
	for c.queueOf("192.0.2.1:1").waiting.Load() < waitingMax {
		time.Sleep(time.Millisecond)
	}
	if w := ask("wrong", "flood"); w.Code != http.StatusServiceUnavailable {
		t.Errorf("status %d where too many wait", w.Code)
	}
	if w := ask("right-a", "again"); w.Header().Get("X-Frame-Options") != "deny" || len(served) != 1 || <-served != "again" {
		t.Errorf("a known client was not served: %d, %v", w.Code, w.Header())
	}
	if right := c.readWebFile().right; len(right) != 1 || bytes.Contains(right["team-a"], []byte("right")) {
		t.Errorf("kept: %q", right)
	}

	writeFile(t, path, strings.ReplaceAll(webUsers, "team-a", "team-c"))
	r := httptest.NewRequest(http.MethodGet, "http://removed/", nil)
	r.SetBasicAuth("team-a", "right-a")
	for flood, i := r.RemoteAddr, 0; c.queueOf(r.RemoteAddr) == c.queueOf(flood); i++ { // the address of the flood has to wait
		r.RemoteAddr = fmt.Sprintf("10.0.0.%d:1", i)
	}
	go c.ServeHTTP(httptest.NewRecorder(), r)
	<-checks // so it was not known any more
	<-served
}

// A password that was checked against an older version of the file does not count as known.
func TestCredentialsWhileTheFileChanges(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "web.yml"), "{}")
	c := newCredentials(path, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("served") }))
	c.toolkit = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		writeFile(t, path, webUsers)
		notePassed(w, r)
	})
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth("team-a", "wrong")
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	if w.Code != http.StatusServiceUnavailable || len(c.readWebFile().right) != 0 {
		t.Errorf("status %d, known %v", w.Code, c.readWebFile().right)
	}
}

// If no users are configured, there is no password to check and no request waits.
func TestPasswordsWithoutUsersDoNotQueue(t *testing.T) {
	c := newCredentials(writeFile(t, filepath.Join(t.TempDir(), "web.yml"), "{}"), nil)
	arrived, end := make(chan struct{}), make(chan struct{})
	c.toolkit = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		arrived <- struct{}{}
		<-end
	})
	defer close(end)
	for i := range 2 {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.SetBasicAuth("team-a", "any")
		go c.ServeHTTP(httptest.NewRecorder(), r)
		select {
		case <-arrived:
		case <-time.After(time.Minute):
			t.Fatalf("request %d waits for the one before", i+1)
		}
	}
}
