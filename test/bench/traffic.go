package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// seriesPerRequest is Prometheus' default of max_samples_per_send.
const seriesPerRequest = 2000

// traffic makes requests like those of a Prometheus server that scrapes a Kubernetes cluster. Every request has the same series, with new
// values and timestamps: highlander would drop an equal request as a duplicate.
type traffic struct {
	template []byte        // an encoded request, in which values and timestamps are replaced
	values   []int         // by sample, the position of its value in the template; its timestamp follows
	start    int64         // timestamp of the first request
	step     time.Duration // time between the timestamps of two requests
	seed     int64
	ports    []int // positions of the port of each instance; nil: all requests have the same series
	period   int   // number of requests after which the same series come again, up to 1000
}

// In an encoded sample a value of 8 bytes comes first, then a tag, then the timestamp, which takes 6 bytes until the year 2109.
const (
	timestampBytes  = 6
	timestampOffset = 9
)

// newTraffic prepares the requests of a source. An empty replica means that the series have no replica label.
func newTraffic(replica string, seed int64) *traffic {
	t := &traffic{start: time.Now().UnixMilli() - int64(time.Hour/time.Millisecond), step: time.Millisecond, seed: seed}
	var req prompb.WriteRequest
	for i := range seriesPerRequest {
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{
			Labels: seriesLabels(i, replica), Samples: []prompb.Sample{{Value: marker(i), Timestamp: t.start}},
		})
	}
	raw, err := req.Marshal()
	if err != nil {
		panic("BUG: " + err.Error())
	}
	t.template = raw
	at := 0
	for i := range seriesPerRequest {
		var want [8]byte
		binary.LittleEndian.PutUint64(want[:], math.Float64bits(marker(i)))
		found := bytes.Index(raw[at:], want[:])
		if found < 0 {
			panic("BUG: a value is not where it should be")
		}
		at += found
		t.values = append(t.values, at)
		at += timestampOffset + timestampBytes
	}
	return t
}

// manySeries come again only after a thousand requests, which is a second of sample time. With fewer, requests share
// series with those just before them.
const manySeries = 1000 * seriesPerRequest

// withSeries spreads the requests over so many series, from seriesPerRequest to manySeries.
func (t *traffic) withSeries(n int) *traffic {
	t.period = n / seriesPerRequest
	for _, value := range t.values {
		t.ports = append(t.ports, bytes.LastIndex(t.template[:value], []byte(":9100"))+len(":9"))
	}
	return t
}

func marker(i int) float64 { return 1.2345e300 + float64(i)*1e290 }

func seriesLabels(i int, replica string) []prompb.Label {
	labels := []prompb.Label{
		{Name: "__name__", Value: []string{"container_cpu_usage_seconds_total", "container_memory_working_set_bytes", "http_request_duration_seconds_bucket", "node_network_receive_bytes_total"}[i%4]},
		{Name: "cluster", Value: "production-eu-west-1"},
	}
	if replica != "" {
		labels = []prompb.Label{labels[0], {Name: "__replica__", Value: replica}, labels[1]}
	}
	return append(labels,
		prompb.Label{Name: "container", Value: fmt.Sprintf("application-%d", i%37)},
		prompb.Label{Name: "instance", Value: fmt.Sprintf("10.%d.%d.%d:9100", i%7, i%61, i%251)},
		prompb.Label{Name: "job", Value: fmt.Sprintf("kubernetes-pods-%d", i%11)},
		prompb.Label{Name: "le", Value: fmt.Sprint(float64(i%20) / 4)},
		prompb.Label{Name: "namespace", Value: fmt.Sprintf("team-%d", i%23)},
		prompb.Label{Name: "pod", Value: fmt.Sprintf("application-%d-%08x-%05d", i%37, i*2654435761%(1<<32), i)},
	)
}

// body returns request i, compressed.
func (t *traffic) body(i int) []byte {
	raw := bytes.Clone(t.template)
	r := rand.New(rand.NewPCG(uint64(t.seed), uint64(i)))
	for k, at := range t.values {
		value := float64(1000*k) + float64(i) + float64(r.IntN(1000))/8
		binary.LittleEndian.PutUint64(raw[at:], math.Float64bits(value))
		binary.PutUvarint(raw[at+timestampOffset:], uint64(t.start+(time.Duration(i)*t.step).Milliseconds()))
	}
	port := fmt.Sprintf("%03d", i%max(t.period, 1))
	for _, at := range t.ports {
		copy(raw[at:], port)
	}
	return snappy.Encode(nil, raw)
}

var client = &http.Client{
	Timeout:   time.Minute,
	Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
}

// sendRequests sends n requests over several connections, each until it is accepted.
func sendRequests(s *harness.Stage, address string, connections, n, pace int, body func(int) []byte) {
	runAtPace(connections, n, pace, func(i int) { sendUntilTaken(s, address, body(i)) })
}

// runAtPace calls request for the numbers 0 to n-1 from several goroutines, with this number of calls a second. A pace of 0 means as fast
// as possible.
func runAtPace(connections, n, pace int, request func(i int)) {
	started := time.Now()
	var next atomic.Int64
	var all sync.WaitGroup
	for range connections {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if pace > 0 {
					time.Sleep(time.Until(started.Add(time.Duration(i) * time.Second / time.Duration(pace))))
				}
				request(i)
			}
		})
	}
	all.Wait()
}

// sendUntilTaken sends one request again and again, until it is accepted or a minute has passed.
func sendUntilTaken(s *harness.Stage, address string, body []byte) {
	sendUntilTakenBy(s, client, address, body)
}

// sendUntilTakenBy is sendUntilTaken with another client, such as that of a network namespace.
func sendUntilTakenBy(s *harness.Stage, from *http.Client, address string, body []byte) {
	var last error
	for deadline := time.Now().Add(expect.Patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		if last = sendOnceBy(from, address, body); last == nil {
			return
		}
	}
	s.Errorf("no acknowledgement: %v", last)
}

func sendOnce(address string, body []byte) error { return sendOnceBy(client, address, body) }

func sendOnceBy(from *http.Client, address string, body []byte) error {
	req, err := http.NewRequest(http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", harness.ContentV1)
	req.Header.Set("Content-Encoding", "snappy")
	req.Header.Set("User-Agent", "Prometheus/2.42.0")
	req.Header.Set("X-Prometheus-Remote-Write-Version", "0.1.0")
	resp, err := from.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", resp.Status, answer)
	}
	return err
}

func readAll(r io.Reader) (string, error) {
	data, err := io.ReadAll(r)
	return string(data), err
}
