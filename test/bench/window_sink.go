package main

import (
	"cmp"
	"io"
	"math"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/prometheus/prompb"
	"github.com/zeebo/xxh3"
)

// outOfOrderWindow is how much older than the newest sample a sample may be.
const outOfOrderWindow = 12 * time.Hour

// windowSink is a storage with an out-of-order window, which speaks remote write 1.0. It keeps every sample, so that it
// counts none twice.
type windowSink struct {
	readsZstd, isVictoria bool
	hasNoWindow           bool // it refuses a sample that is older than the newest of its series
	isDown                atomic.Bool

	mu       sync.Mutex
	series   map[xxh3.Uint128][]point // by the hash of their labels, each in the order of time
	newest   int64
	liveFrom int64
	counts   sinkCounts
}

type point struct {
	time  int64
	value uint64
}

type sinkCounts struct {
	samples int     // distinct samples
	backlog int     // those of them that are older than liveFrom
	late    int     // those of them that came after a newer sample of their series
	refused int     // samples outside the window, or with a second value for their time
	useful  float64 // bytes of requests, each times its share of new samples
}

func newWindowSink(readsZstd bool) *windowSink {
	return &windowSink{readsZstd: readsZstd, series: map[xxh3.Uint128][]point{}}
}

func (k *windowSink) countBacklogBefore(liveFrom time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.liveFrom = liveFrom.UnixMilli()
}

func (k *windowSink) counted() sinkCounts {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.counts
}

// countBefore returns how many of the stored samples are older than t.
func (k *windowSink) countBefore(t time.Time) (samples int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	ms := t.UnixMilli()
	for _, points := range k.series {
		older, _ := slices.BinarySearchFunc(points, ms, func(p point, ms int64) int { return cmp.Compare(p.time, ms) })
		samples += older
	}
	return samples
}

func (k *windowSink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler) // the link has cut the request
	}
	if k.isDown.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if k.readsZstd && r.URL.Query().Has("get_vm_proto_version") { // some versions of vmagent ask first
		_, _ = io.WriteString(w, "1")
		return
	}
	if k.isVictoria && r.Method == http.MethodGet {
		_, _ = io.WriteString(w, "<h2>Single-node VictoriaMetrics</h2>")
		return
	}
	headerBytes := len("POST  HTTP/1.1\r\nHost: \r\n\r\n") + len(r.RequestURI) + len(r.Host)
	for name := range r.Header {
		headerBytes += len(name) + len(": \r\n") + len(r.Header.Get(name))
	}
	if k.isVictoria {
		w.Header().Set("X-Server-Hostname", "sink")
	}
	w.WriteHeader(k.take(body, r.Header.Get("Content-Encoding"), headerBytes))
}

var zstdReader = sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil) // only options can be wrong
	return d
})

// take stores the samples of a request, and returns the status of the response.
func (k *windowSink) take(body []byte, encoding string, headerBytes int) (status int) {
	var raw []byte
	var err error
	switch {
	case encoding == "snappy":
		raw, err = snappy.Decode(nil, body)
	case encoding == "zstd" && k.readsZstd:
		raw, err = zstdReader().DecodeAll(body, nil)
	default:
		return http.StatusUnsupportedMediaType
	}
	var request prompb.WriteRequest
	if err != nil || request.Unmarshal(raw) != nil {
		return http.StatusBadRequest
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	before, all := k.counts, 0
	var labels []byte
	for _, series := range request.Timeseries {
		slices.SortFunc(series.Labels, func(a, b prompb.Label) int { return cmp.Compare(a.Name, b.Name) })
		labels = labels[:0]
		for _, l := range series.Labels {
			labels = append(append(append(append(labels, l.Name...), 0xff), l.Value...), 0xff)
		}
		hash := xxh3.Hash128(labels)
		k.series[hash] = k.insert(k.series[hash], series.Samples)
		all += len(series.Samples)
	}
	k.counts.useful += float64((len(body)+headerBytes)*(k.counts.samples-before.samples)) / float64(max(all, 1))
	if k.counts.refused > before.refused {
		return http.StatusBadRequest
	}
	return http.StatusNoContent
}

// insert adds samples to the points of their series.
func (k *windowSink) insert(points []point, samples []prompb.Sample) []point {
	for _, s := range samples {
		p := point{s.Timestamp, math.Float64bits(s.Value)}
		at, isKnown := slices.BinarySearchFunc(points, p, func(a, b point) int { return cmp.Compare(a.time, b.time) })
		switch {
		case p.time < k.newest-outOfOrderWindow.Milliseconds(), isKnown && points[at] != p,
			k.hasNoWindow && len(points) > 0 && p.time < points[len(points)-1].time:
			k.counts.refused++
		case !isKnown:
			if at < len(points) {
				k.counts.late++
			}
			if p.time < k.liveFrom {
				k.counts.backlog++
			}
			points, k.newest = slices.Insert(points, at, p), max(k.newest, p.time)
			k.counts.samples++
		}
	}
	return points
}
