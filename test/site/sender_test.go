package site

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// transportFrom makes its connections from the nth of a range of loopback addresses.
func transportFrom(t *testing.T, n int) *http.Transport {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(n/250), byte(1+n%250))}}
	transport := &http.Transport{DialContext: dialer.DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// sender writes generated samples from an address of its own.
type sender struct {
	url    string
	client *http.Client
}

// fleet is a trial with generated senders.
type fleet struct {
	*trial
	began   time.Time
	ctx     context.Context // ends with the trial
	running sync.WaitGroup

	mu      sync.Mutex
	offered []harness.Point // all that the senders have tried to write
	retries int
}

func newFleet(r *trial) *fleet {
	f := &fleet{trial: r, began: time.Now(), ctx: r.t.Context()}
	r.t.Cleanup(f.running.Wait)
	return f
}

// newSender returns a sender without a name.
func (f *fleet) newSender(n int) *sender {
	return &sender{url: f.Nodes[0].WriteURL(), client: &http.Client{Transport: transportFrom(f.t, n), Timeout: 30 * time.Second}}
}

// write sends a request, and repeats it as Prometheus does.
func (f *fleet) write(s *sender, points []harness.Point) {
	f.mu.Lock()
	f.offered = append(f.offered, points...)
	f.mu.Unlock()
	body := harness.EncodeV1(points)
	for pause := 30 * time.Millisecond; f.ctx.Err() == nil; pause = min(2*pause, 5*time.Second) {
		status, err := s.post(f.ctx, body)
		if err == nil && status < http.StatusInternalServerError {
			if status >= http.StatusMultipleChoices {
				f.t.Errorf("a write gets the status %d", status)
			}
			return
		}
		f.mu.Lock()
		f.retries++
		f.mu.Unlock()
		f.sleep(pause)
	}
}

func (s *sender) post(ctx context.Context, body []byte) (status int, err error) {
	request := expect.Value(http.NewRequestWithContext(ctx, http.MethodPost, s.url, bytes.NewReader(body)))
	request.Header.Set("Content-Encoding", "snappy")
	request.Header.Set("User-Agent", "Prometheus/2.42.0")
	request.Header.Set("Content-Type", harness.ContentV1)
	request.Header.Set("X-Prometheus-Remote-Write-Version", "0.1.0")
	response, err := s.client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response.StatusCode, err
}

func (f *fleet) sleep(lasts time.Duration) {
	select {
	case <-f.ctx.Done():
	case <-time.After(lasts):
	}
}

// repeat calls round after an offset and then at each interval, with the time at which it is due, until the trial ends.
func (f *fleet) repeat(offset, every time.Duration, round func(at time.Time)) {
	first := time.Now().Add(offset)
	f.running.Go(func() {
		for at := first; f.ctx.Err() == nil; at = at.Add(every) {
			f.sleep(time.Until(at))
			round(at)
		}
	})
}

// counterSamples returns one sample for each of so many series of a target's counter work_total.
func (f *fleet) counterSamples(instance string, series int, at time.Time) (points []harness.Point) {
	for n := range series {
		points = append(points, f.point(at, float64(at.Sub(f.began).Milliseconds()+10_000), "work_total", instance, "worker", fmt.Sprint(n)))
	}
	return points
}

// reportSamples returns the samples that a server adds to each scrape.
func (f *fleet) reportSamples(instance string, series int, at time.Time) []harness.Point {
	return []harness.Point{
		f.point(at, 1, "up", instance),
		f.point(at, 0.01, "scrape_duration_seconds", instance),
		f.point(at, float64(series), "scrape_samples_scraped", instance),
		f.point(at, float64(series), "scrape_samples_post_metric_relabeling", instance),
		f.point(at, 0, "scrape_series_added", instance),
	}
}

// scrape returns a whole scrape of a target with so many series.
func (f *fleet) scrape(instance string, series int, at time.Time) []harness.Point {
	return append(f.counterSamples(instance, series, at), f.reportSamples(instance, series, at)...)
}

func (f *fleet) point(at time.Time, value float64, metric, instance string, labels ...string) harness.Point {
	p := harness.NewPoint(append(labels, "__name__", metric, "instance", instance, "job", "node", "trial", f.label)...)
	slices.SortFunc(p.Labels, func(a, b harness.Label) int { return cmp.Compare(a.Name, b.Name) })
	p.Time = at.UnixMilli()
	p.Value = value
	return p
}

// checkAllArrive demands each sample so far, once. A sender that shares nothing is stored after over a minute.
func (f *fleet) checkAllArrive() {
	f.t.Helper()
	whole := period{f.began.Add(-time.Minute), time.Now()}
	f.settle()
	offered := map[string]int{} // by metric
	f.mu.Lock()
	for _, p := range f.offered {
		if p.Time <= whole.until.UnixMilli() {
			offered[p.Labels[0].Value]++
		}
	}
	f.t.Logf("%d requests were repeated", f.retries)
	f.mu.Unlock()
	for metric, want := range offered {
		f.watchFor(10*time.Second, func() bool { return f.countSamples(f.victoria, f.selector(metric), whole) >= want })
		f.checkSamples(f.selector(metric), whole, want, want)
	}
}
