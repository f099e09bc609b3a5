package docs

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
	"github.com/highlander-io/highlander/test/history"
)

var pointsPosted atomic.Int64

// postOnce writes a sample of a new series, without a timeout or a retry.
func postOnce(url string) (status int, answer string) {
	point := harness.NewPoint("__name__", "sample", "number", fmt.Sprint(pointsPosted.Add(1)))
	body := bytes.NewReader(harness.EncodeV1([]harness.Point{point}))
	response, err := http.Post(url+"?highlander_group=g&highlander_source=a", harness.ContentV1, body)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

func awaitStatus(t *testing.T, url string, want int) {
	t.Helper()
	expect.Eventually(t, fmt.Sprint("the status ", want), func() error {
		status, answer := postOnce(url)
		return expect.ErrorUnless(status == want, "%d %s", status, answer)
	})
}

// Writes that are open when the leader pauses, and those that come during the pause, succeed when it continues.
func TestSlowLeaderCausesNoErrorsAtHAProxy(t *testing.T) {
	r := harness.NewRig(t, 3).Set("cluster", "election_timeout", "8s").Start()
	url := r.StartHAProxy()
	awaitStatus(t, url, http.StatusNoContent)
	leader := r.Leader()
	time.Sleep(time.Second) // for HAProxy's first checks
	leader.Pause()
	var writes sync.WaitGroup
	for n := range 15 {
		writes.Go(func() {
			if status, answer := postOnce(url); status != http.StatusNoContent && !r.LeaderChanged() {
				t.Errorf("write %d of the pause: %d %s", n, status, answer)
			}
		})
		time.Sleep(200 * time.Millisecond)
	}
	leader.Resume()
	writes.Wait()
}

// A write that is open at a frozen leader is cut after the election, and does not wait for HAProxy's timeout.
func TestHAProxyLeavesFrozenLeader(t *testing.T) {
	r := harness.NewRig(t, 3).Start()
	url := r.StartHAProxy()
	awaitStatus(t, url, http.StatusNoContent)
	leader := r.Leader()
	time.Sleep(time.Second) // for HAProxy's first checks
	leader.Pause()
	defer leader.Resume()
	began := time.Now()
	if status, answer := postOnce(url); status == http.StatusGatewayTimeout {
		t.Errorf("the open write was not cut: %s", answer)
	}
	awaitStatus(t, url, http.StatusNoContent)
	t.Logf("writes are accepted again after %s", time.Since(began).Round(100*time.Millisecond))
}

// The file of `cluster init` works for five nodes with TLS and a password, once its TLS line is enabled.
func TestHAProxyWithTLSAndPassword(t *testing.T) {
	t.Parallel()
	dir, lts := t.TempDir(), harness.NewStorage(t, "lts", &history.Log{})
	arguments := []string{"cluster", "init", "--dir", dir, "--remote-write.url", lts.URL()}
	const nodes = 5
	for i := 1; i <= nodes; i++ {
		arguments = append(arguments, fmt.Sprintf("n%d=127.27.2.%[1]d", i)) // on these addresses the default ports are free
	}
	harness.MustRun(t, arguments...)
	web := t.TempDir()
	harness.MustRun(t, "tls", "ca", "--dir", web)
	harness.MustRun(t, "tls", "node", "web", "--host", "highlander.example", "--dir", web)
	hash := expect.Value(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost))
	webFile := writeTempFile(t, "web.yml", fmt.Sprintf(
		"tls_server_config: {cert_file: %s/web.crt, key_file: %[1]s/web.key}\nbasic_auth_users: {prometheus: '%s'}\n", web, hash))
	for i := 1; i <= nodes; i++ {
		name := fmt.Sprint("n", i)
		harness.Start(t, name, harness.Binary(t), "run", "--config.file", filepath.Join(dir, name, "highlander.yml"),
			"--web.config.file", webFile, "--storage.max-bytes", "64MiB")
	}

	const line = "default-server ssl"
	config := replaceTexts(t, string(expect.Value(os.ReadFile(filepath.Join(dir, "haproxy.cfg")))),
		"#"+line, line, "/etc/highlander-haproxy/web-ca.crt", filepath.Join(web, "ca.crt"),
		"127.0.0.1:6747", `"${HIGHLANDER_BIND}"`, "127.0.0.1:6748", `"${HAPROXY_STATS}"`)
	address := harness.StartHAProxy(t, writeTempFile(t, "haproxy.cfg", config))
	awaitStatus(t, "http://"+address+"/api/v1/write", http.StatusUnauthorized)
	awaitStatus(t, "http://prometheus:secret@"+address+"/api/v1/write", http.StatusNoContent)
	lts.WaitTaken(1)
	expect.Eventually(t, "only the leader to get requests", func() (err error) {
		for n := 0; n < nodes && err == nil; n++ {
			_, err = harness.Get("http://" + address + "/-/leader")
		}
		return err
	})
}
