package server_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base32"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
)

// writeNoise writes new series of a tenant, which take about 40 bytes each in the log. It returns whether they were accepted.
func (n *node) writeNoise(tenant string, group, series int) bool {
	return n.writeNames(tenant, group, series, rand.Text)
}

// longName fills a log with few series, which is quick also under the race detector.
func longName() string {
	random := make([]byte, 1500)
	_, _ = rand.Read(random) // it never fails
	return base32.StdEncoding.EncodeToString(random)
}

func (n *node) writeNames(tenant string, group, series int, name func() string) bool {
	var body prompb.WriteRequest
	for range series {
		body.Timeseries = append(body.Timeseries, prompb.TimeSeries{
			Labels: []prompb.Label{{Name: "__name__", Value: "m" + name()}}, Samples: []prompb.Sample{{Timestamp: time.Now().UnixMilli()}},
		})
	}
	url := fmt.Sprint(n.url, "/api/v1/write?highlander_source=a&highlander_group=g", group)
	r := expect.Value(http.NewRequest(http.MethodPost, url, bytes.NewReader(snappy.Encode(nil, expect.Value(body.Marshal())))))
	r.Header.Set("X-Scope-OrgID", tenant)
	answer := expect.Value(n.client.Do(r))
	defer answer.Body.Close()
	return answer.StatusCode == http.StatusNoContent
}

// serveTenants returns the URL of a storage whose answer depends on the tenant alone.
func serveTenants(t *testing.T, status func(tenant string) int) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status(r.Header.Get("X-Scope-OrgID")))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// The log is nearly full after an outage, and one tenant holds most of it. That tenant gets a cursor of its own, and loses nothing.
func TestLargeTenantLosesNothingAfterOutage(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	var isUp atomic.Bool
	url := serveTenants(t, func(string) int {
		if !isUp.Load() {
			return http.StatusServiceUnavailable
		}
		time.Sleep(10 * time.Millisecond)
		return http.StatusNoContent
	})
	const queue = "{max_samples_per_send: 1000, max_shards: 1, max_backoff: 100ms}" // requests are small beside the log, as on a real disk
	n := start(t, "storage: {max_bytes: 32MiB}\nremote_write: [{name: lts, queue_config: "+queue+", url: '"+url+"'}]\n")
	n.writeNoise("small", 0, 1)
	for i := 0; n.writeNoise("large", i%3, 1000); i++ {
		expect.Equal(t, "the log has a limit", i < 10_000, true)
	}
	isUp.Store(true)
	// With the race detector on a busy machine, delivering 1.5 million samples takes over a minute.
	expect.EventuallyWithin(t, 5*time.Minute, "an empty backlog", func() error {
		lts := n.destination("lts")
		return expect.ErrorUnless(lts.Backlog.Entries == 0, "the destination is %+v", lts)
	})
	samples := n.destination("lts").Samples
	expect.Equal(t, "delivered samples", samples.Delivered, samples.Accepted)
}

// One sample of a tenant that a destination always refuses holds the whole log. When the log fills, this sample is dropped, and no other.
func TestRefusedTenantDoesNotFillTheLog(t *testing.T) {
	expect.Slow(t)
	t.Parallel()
	refusing := serveTenants(t, func(tenant string) int {
		if tenant == "refused" {
			return http.StatusUnauthorized
		}
		return http.StatusNoContent
	})
	for whenFull, proofs := range map[string]int{"reject": 40, "drop_oldest": 1} {
		t.Run(whenFull, func(t *testing.T) {
			t.Parallel()
			n := start(t, fmt.Sprintf("storage: {max_bytes: 32MiB, when_full: %s}\nremote_write: [{name: lts, url: '%s', queue_config: {max_backoff: 30ms}}, "+
				"{name: other, url: '%s'}]\n", whenFull, refusing, serveTenants(t, func(string) int { return http.StatusNoContent })))
			n.writeNoise("refused", 0, 1)
			for range proofs { // the leader sees again and again that the destination accepts others
				n.writeNoise("good", 0, 1)
				n.eventually("delivered", func() bool { return n.destination("lts").Backlog.Samples == 1 })
			}
			// Filling the log is work, not a wait: with the race detector on a busy machine it takes over a minute.
			expect.EventuallyWithin(t, 5*time.Minute, "the drop", func() error {
				n.writeNames("good", 0, 90, longName)
				samples := n.destination("lts").Samples
				return expect.ErrorUnless(samples.Dropped["full"] > 0, "the samples are %+v", samples)
			})
			n.eventually("accepting writes", func() bool { return n.writeNoise("good", 0, 1) })
			expect.Equal(t, "dropped samples", n.destination("lts").Samples.Dropped["full"], 1)
			expect.Equal(t, "dropped samples of the other destination", n.destination("other").Samples.Dropped["full"], 0)
		})
	}
}
