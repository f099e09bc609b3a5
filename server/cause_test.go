package server_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
	"github.com/highlander-io/highlander/test/expect"
)

// newFailingStorage returns the URL of a storage that responds with the present value of status.
func newFailingStorage(t *testing.T, status *atomic.Int64) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(int(status.Load()))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// awaitProblem returns the first problem whose text contains words.
func (n *node) awaitProblem(words string) (p api.Problem) {
	n.t.Helper()
	n.eventually("a problem with "+words, func() bool {
		list := n.status().Problems
		i := slices.IndexFunc(list, func(p api.Problem) bool { return strings.Contains(p.Text, words) })
		if i >= 0 {
			p = list[i]
		}
		return i >= 0
	})
	return p
}

func TestProblemOfADestinationDatesFromItsPresentCause(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	var status atomic.Int64
	status.Store(http.StatusBadGateway)
	n := start(t, "remote_write: [{name: lts, url: '"+newFailingStorage(t, &status)+"', queue_config: {max_backoff: 100ms}}]")
	n.write("?highlander_group=prod&highlander_source=a", time.Now().UnixMilli())
	before := n.awaitProblem("HTTP 502")
	n.eventually("an outage in the history", func() bool {
		_, history := n.admin(http.MethodGet, "/v1/destination/history?name=lts", nil)
		return strings.Contains(history, "HTTP 502")
	})
	for _, step := range []struct {
		status     int
		isNewCause bool
	}{{503, false}, {404, true}, {401, true}} {
		n.ahead.Add(int64(5 * time.Second))
		status.Store(int64(step.status))
		p := n.awaitProblem("HTTP " + strconv.Itoa(step.status))
		expect.Equal(t, p.Text+" has a later start", p.Since.After(before.Since), step.isNewCause)
		expect.Equal(t, p.Detail, strings.Contains(p.Detail, "Delivery has been failing for"), step.isNewCause)
		before = p
	}
}
