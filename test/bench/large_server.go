package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
)

// A large server divides the series of each target among its shards, as Prometheus does. So a request has a part of the
// scrapes of many targets.
const (
	largeShards      = 16
	seriesOfShard    = 50 // for each target
	seriesOfTarget   = largeShards * seriesOfShard
	scrapesOfRequest = seriesPerRequest / seriesOfShard

	// A value is the number of its series times valueStep, plus the seconds since the start. So every series is a counter
	// on which both servers agree, and the sink can tell the series without reading labels.
	valueStep = 100_000
)

// largeSite is what both servers of a large pair scrape.
type largeSite struct {
	series   int // a multiple of seriesOfTarget
	interval time.Duration
	start    time.Time

	replica      string // the replica label of the server; empty if the URL names it
	hasLongLabel bool
}

func (l largeSite) targets() int { return l.series / seriesOfTarget }

// scrapeTime returns when a server makes its nth scrape of any target.
func (l largeSite) scrapeTime(n int) time.Time {
	return l.start.Add(time.Duration(n) * l.interval / time.Duration(l.targets()))
}

// shardTemplate is an encoded request of one shard, with the positions of what differs between its requests.
type shardTemplate struct {
	raw                    []byte
	ids, instances, values []int
}

// idMark stands for a label that hardly compresses, as the id of a container.
const idMark = "%%%%%%%%%%%%%%%%"

// longPrefix makes a label longer than 128 bytes.
const longPrefix = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod6f1c2a9e_03b7_4d58_9a41_c7e2d0b8f356.slice/cri-containerd-"

func newShardTemplate(site largeSite, shard int) *shardTemplate {
	var req prompb.WriteRequest
	for i := range seriesPerRequest {
		series := shard*seriesOfShard + i%seriesOfShard
		labels := seriesLabels(series, "")
		labels[3].Value = instanceMark + ":9100"
		labels[4].Value = "kubernetes-pods"
		labels = append(labels, prompb.Label{Name: "uid", Value: idMark})
		if site.hasLongLabel && series%5 < 2 {
			labels[len(labels)-1].Value = longPrefix + idMark
		}
		if series == 0 {
			labels = []prompb.Label{{Name: "__name__", Value: "up"}, labels[1], labels[3], labels[4]}
		}
		if site.replica != "" {
			labels = slices.Insert(labels, 1, prompb.Label{Name: "__replica__", Value: site.replica})
		}
		sample := prompb.Sample{Value: marker(i), Timestamp: time.Now().UnixMilli()}
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{Labels: labels, Samples: []prompb.Sample{sample}})
	}
	raw, err := req.Marshal()
	if err != nil {
		panic("BUG: " + err.Error())
	}
	t := &shardTemplate{raw: raw}
	for i, at := 0, 0; i < seriesPerRequest; i++ {
		at += bytes.Index(raw[at:], []byte(instanceMark))
		value := at + bytes.Index(raw[at:], binary.LittleEndian.AppendUint64(nil, math.Float64bits(marker(i))))
		id := bytes.Index(raw[at:value], []byte(idMark))
		if id >= 0 {
			id += at
		}
		t.instances = append(t.instances, at)
		t.ids = append(t.ids, id)
		t.values = append(t.values, value)
		at = value
	}
	return t
}

// request returns a shard's request with the scrapes from first on. A server's first scrape is of the target phase.
func (t *shardTemplate) request(site largeSite, shard, phase, first int) []byte {
	for scrape := range scrapesOfRequest {
		target, at := (first+scrape+phase)%site.targets(), site.scrapeTime(first+scrape)
		instance := fmt.Sprintf("%08d", target)
		for k := range seriesOfShard {
			i, series := scrape*seriesOfShard+k, target*seriesOfTarget+shard*seriesOfShard+k
			copy(t.raw[t.instances[i]:], instance)
			if t.ids[i] >= 0 {
				writeID(t.raw[t.ids[i]:][:len(idMark)], series)
			}
			value := float64(series)*valueStep + 1 + at.Sub(site.start).Seconds()
			binary.LittleEndian.PutUint64(t.raw[t.values[i]:], math.Float64bits(value))
			binary.PutUvarint(t.raw[t.values[i]+timestampOffset:], uint64(at.UnixMilli()))
		}
	}
	return snappy.Encode(nil, t.raw)
}

func writeID(id []byte, series int) {
	bits := uint64(series+1) * 0x9e3779b97f4a7c15
	for i := range id {
		id[i] = "0123456789abcdef"[bits>>(4*i)&15]
	}
}

// runLargeServer sends the scrapes of a site from now on, until ctx ends.
func runLargeServer(ctx context.Context, site largeSite, phase int, to *writer) {
	begin := max(0, int(time.Since(site.start)*time.Duration(site.targets())/site.interval))
	var shards sync.WaitGroup
	for shard := range largeShards {
		shards.Go(func() {
			template := newShardTemplate(site, shard)
			for first := begin; sleepUntil(ctx, site.scrapeTime(first+scrapesOfRequest)); first += scrapesOfRequest {
				to.send(ctx, template.request(site, shard, phase, first))
			}
		})
	}
	shards.Wait()
}

// runSmallServer sends one target, five times a second, until ctx ends.
func runSmallServer(ctx context.Context, to *writer) {
	for sleepUntil(ctx, time.Now().Add(200*time.Millisecond)) {
		to.send(ctx, smallScrape())
	}
}

func smallScrape() []byte {
	req := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels:  []prompb.Label{{Name: "__name__", Value: "up"}, {Name: "instance", Value: "small"}, {Name: "job", Value: "small"}},
		Samples: []prompb.Sample{{Value: 1, Timestamp: time.Now().UnixMilli()}},
	}}}
	raw, err := req.Marshal()
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return snappy.Encode(nil, raw)
}

// sleepUntil returns false if ctx has ended.
func sleepUntil(ctx context.Context, at time.Time) bool {
	select {
	case <-time.After(time.Until(at)):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// writer sends the requests of one server to a cluster. After an error it tries the next node, as a load balancer does.
type writer struct {
	urls []string

	mu       sync.Mutex
	node     int
	longest  time.Duration
	accepted time.Time   // when the last request got its 2xx
	waiting  []time.Time // when the requests that have no 2xx yet began
}

func (w *writer) send(ctx context.Context, body []byte) {
	began := time.Now()
	w.mu.Lock()
	node := w.node
	w.waiting = append(w.waiting, began)
	w.mu.Unlock()
	for sendOnce(w.urls[node], body) != nil && sleepUntil(ctx, time.Now().Add(100*time.Millisecond)) {
		node = (node + 1) % len(w.urls)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.node = node
	w.accepted = time.Now()
	at := slices.Index(w.waiting, began)
	w.waiting = slices.Delete(w.waiting, at, at+1)
	w.longest = max(w.longest, time.Since(began))
}

// takeLongestWait returns the longest time from a request's first attempt to its 2xx, since the last call. A request
// that still waits counts with its time so far.
func (w *writer) takeLongestWait() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest := w.longest
	w.longest = 0
	for _, began := range w.waiting {
		longest = max(longest, time.Since(began))
	}
	return longest
}

func (w *writer) wasAcceptedAfter(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.accepted.After(t)
}
