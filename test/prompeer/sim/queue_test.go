package sim

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// Prometheus' defaults, but for samplesPerSend: the servers here are small.
const (
	samplesPerSend         = 500
	remoteTimeout          = 30 * time.Second
	minBackoff, maxBackoff = 30 * time.Millisecond, 5 * time.Second
	flushDeadline          = 2 * time.Second
)

// queue is a model of Prometheus' remote-write queue. Each series belongs to one shard. A shard sends when it has a full
// request or its deadline passes, and repeats a request unchanged until the response is no 5xx.
type queue struct {
	server  *server
	path    int    // the number of its node, or anyNode
	salt    string // shards are chosen anew by each process
	shards  []*shard
	cancel  context.CancelFunc
	flush   chan struct{}
	senders sync.WaitGroup
}

type shard struct {
	mu      sync.Mutex
	waiting []*sample
	isFull  chan struct{}
}

func (s *server) startQueue(path int) *queue {
	ctx, cancel := context.WithCancel(context.Background())
	q := &queue{server: s, salt: s.String() + s.world.now().String(), cancel: cancel, flush: make(chan struct{})}
	if q.path = path; path != anyNode {
		q.salt += fmt.Sprint(" via ", path)
	}
	for i := range s.shards {
		sh := &shard{isFull: make(chan struct{}, 1)}
		q.shards = append(q.shards, sh)
		q.senders.Go(func() { q.runShard(ctx, sh, i) })
	}
	return q
}

func (q *queue) append(samples []*sample) {
	for _, m := range samples {
		sh := q.shards[q.server.world.hash(q.salt, m.series.key)%uint64(len(q.shards))]
		sh.mu.Lock()
		sh.waiting = append(sh.waiting, m)
		isDue := len(sh.waiting) >= q.server.samplesPerSend || q.server.isCollector
		if isDue && len(sh.isFull) == 0 {
			sh.isFull <- struct{}{}
		}
		sh.mu.Unlock()
	}
}

func (q *queue) stop(flushes bool) {
	if flushes {
		close(q.flush)
		defer time.AfterFunc(flushDeadline, q.cancel).Stop()
	} else {
		q.cancel()
	}
	q.senders.Wait()
	q.cancel()
}

// take removes the next request's samples from a shard. A group that is late keeps its newer samples back.
func (q *queue) take(sh *shard) (batch []*sample) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	n, s := min(len(sh.waiting), q.server.samplesPerSend), q.server
	for s.group.late > 0 && n > 0 && sh.waiting[n-1].time > s.clockAt(s.world.now()-s.group.late) {
		n--
	}
	batch, sh.waiting = sh.waiting[:n:n], sh.waiting[n:]
	return batch
}

func (q *queue) runShard(ctx context.Context, sh *shard, number int) {
	s := q.server
	timer := time.NewTimer(s.world.offsetOf(s.deadline, q.salt, string(rune('0'+number))))
	defer timer.Stop()
	for isLast := false; !isLast; timer.Reset(s.deadline) {
		select {
		case <-timer.C:
		case <-sh.isFull:
		case <-q.flush:
			isLast = true
		case <-ctx.Done():
			return
		}
		if s.isCollector {
			sleep(ctx, collectorBatch)
		}
		for batch := q.take(sh); len(batch) > 0 && ctx.Err() == nil; batch = q.take(sh) {
			if q.send(ctx, batch, number); len(batch) < s.samplesPerSend {
				break
			}
		}
	}
}

func (q *queue) send(ctx context.Context, batch []*sample, shard int) {
	s, body := q.server, q.server.encode(batch)
	if s.isCollector {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, collectorTimeout)
		defer cancel()
	}
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		if shard == 0 && !sleep(ctx, time.Duration(s.slowShard.Load())) {
			return
		}
		status := q.attempt(ctx, body, batch)
		if status >= 400 && status < 500 {
			s.world.t.Errorf("%s got status %d", s, status)
		}
		if status > 0 && status < 500 || !sleep(ctx, pause) {
			return
		}
	}
}

// attempt makes one attempt, and returns its status, or 0 without a response.
func (q *queue) attempt(ctx context.Context, body []byte, batch []*sample) (status int) {
	s := q.server
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	w, isUnanswered := s.world, s.unanswered.Swap(0) > 0
	if isUnanswered {
		defer func() { <-ctx.Done(); status = 0 }()
		if w.hash(s.String(), w.now().String())%3 > 0 {
			return 0 // the request is lost; otherwise its response is
		}
	}
	to := q.process()
	if s.cut.Load() > 0 || to == nil {
		return 0
	}
	began, hasLeader, response := w.now(), w.cluster.hasLeader(), httptest.NewRecorder()
	r := s.newRequest(ctx, body)
	if q.path != anyNode {
		r.URL.RawQuery += fmt.Sprint("&highlander_path=n", q.path)
	}
	wasStandby := w.currentOf(s.group) != s
	to.ServeHTTP(response, r)
	isStandby := w.currentOf(s.group) != s
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if hasLeader {
		s.arrivals = append(s.arrivals, began)
	}
	for _, m := range batch {
		if m.offered == 0 && hasLeader {
			m.offered = began
		}
		if q.path != anyNode && response.Code == http.StatusAccepted && (wasStandby || isStandby) {
			m.asStandby |= 1 << q.path
		}
		isOfPathInUse := response.Code == http.StatusNoContent && m.status == http.StatusAccepted
		if m.acked == 0 && response.Code < 300 || isOfPathInUse {
			m.sent = began
			m.acked, m.status = w.now(), response.Code
		}
	}
	return response.Code
}

func (s *server) newRequest(ctx context.Context, body []byte) *http.Request {
	u := &url.URL{Path: "/api/v1/write"}
	if !s.byLabels {
		u.RawQuery = "highlander_group=" + s.group.id.Name + "&highlander_source=" + s.name
	}
	r := expect.Value(http.NewRequestWithContext(ctx, http.MethodPost, "http://highlander/", bytes.NewReader(body)))
	r.URL, r.RemoteAddr = u, "127.0.0.1:1"
	r.Header.Set("Content-Encoding", "snappy")
	r.Header.Set("User-Agent", s.userAgent())
	r.Header.Set("Content-Type", "application/x-protobuf")
	if s.protocol == wire.V2 {
		r.Header.Set("Content-Type", "application/x-protobuf;proto=io.prometheus.write.v2.Request")
	}
	if tenant := s.group.id.Tenant; tenant != "" {
		r.Header.Set("X-Scope-OrgID", tenant)
	}
	return r
}

// encode writes one entry for each sample, as Prometheus does.
func (s *server) encode(batch []*sample) []byte {
	var v1 prompb.WriteRequest
	var v2 writev2.Request
	symbols := writev2.NewSymbolTable()
	for _, m := range batch {
		set := m.series.labels
		if s.byLabels {
			set = labels.NewBuilder(set).Set("__replica__", s.name).Labels()
		}
		switch isNative := m.series.isNative(); {
		case s.protocol == wire.V2 && isNative:
			h := writev2.FromIntHistogram(0, m.time, histogramOf(m))
			v2.Timeseries = append(v2.Timeseries, writev2.TimeSeries{LabelsRefs: symbols.SymbolizeLabels(set, nil), Histograms: []writev2.Histogram{h}})
		case s.protocol == wire.V2:
			one := writev2.Sample{Value: m.value, Timestamp: m.time}
			v2.Timeseries = append(v2.Timeseries, writev2.TimeSeries{LabelsRefs: symbols.SymbolizeLabels(set, nil), Samples: []writev2.Sample{one}})
		case isNative:
			h := prompb.FromIntHistogram(m.time, histogramOf(m))
			v1.Timeseries = append(v1.Timeseries, prompb.TimeSeries{Labels: prompb.FromLabels(set, nil), Histograms: []prompb.Histogram{h}})
		default:
			one := prompb.Sample{Value: m.value, Timestamp: m.time}
			v1.Timeseries = append(v1.Timeseries, prompb.TimeSeries{Labels: prompb.FromLabels(set, nil), Samples: []prompb.Sample{one}})
		}
	}
	if v2.Symbols = symbols.Symbols(); s.protocol == wire.V2 {
		return snappy.Encode(nil, expect.Value(v2.Marshal()))
	}
	return snappy.Encode(nil, expect.Value(v1.Marshal()))
}
