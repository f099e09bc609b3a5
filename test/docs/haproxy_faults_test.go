package docs

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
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
