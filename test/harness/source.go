package harness

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/history"
)

// Identity is the way in which a source tells highlander its group and its name.
type Identity int

// A source names itself by URL parameters, by request headers, or by labels of its series.
const (
	ByURL Identity = iota
	ByHeaders
	ByLabels
)

// Source is a fake Prometheus server with numbered samples. Like the real one, it sends a request again after a 5xx or no answer, and goes
// on to the next request after any other answer. Set its exported fields before it sends the first sample.
//
// The series have the group's name as their job label, so groups do not share series at the storage. All sources of a group have a sample n
// of each series with the time Base + n*Step. The value is 16*n plus a number for the source: 1 if its name ends in a, 2 for b. So values
// grow with time, and tell the sources apart. So do the buckets of its histograms, which need an identity other than ByLabels.
type Source struct {
	T           testing.TB
	Log         *history.Log
	Group, Name string
	Identify    Identity
	Protocol    int                                                                  // 1 or 2; 0 means 1
	Weight      uint64                                                               // weight that the source asks for; 0: none
	URLs        []string                                                             // where the source writes: the next URL after each failure
	Series      int                                                                  // number of series; default 20
	Histograms  int                                                                  // how many of the series are native histograms with custom buckets; default 0
	BothForms   bool                                                                 // each histogram is also sent as classic series, by the next shard
	Padding     int                                                                  // length of a random label in each series, so that few samples fill a log; default 0
	Shards      int                                                                  // number of requests side by side, each with a part of the series; default 1
	Base        time.Time                                                            // time of sample 0; default: the present time, rounded down to a multiple of Step
	Step        time.Duration                                                        // time between two samples of a series; default 50 ms
	Ahead       time.Duration                                                        // how far the source's clock is ahead: added to the time of each sample
	Dial        func(ctx context.Context, network, address string) (net.Conn, error) // opens connections, for instance from a network namespace; nil: as usual
	Next        int                                                                  // number of the next sample; may be read and set only while the source does not send

	Accepted, Standby, Failed atomic.Int64 // attempts that were answered with 200 or 204; with 202; with 5xx or not at all

	labels [][]Label
	texts  []string // by series, its text at the storage, without the replica label
	client *http.Client
	once   sync.Once

	mu          sync.Mutex
	problems    []string
	answers     map[int]int
	lastFailure string // status and text of the last answer that was not 2xx

	stop    context.CancelFunc // sends no further samples
	abandon context.CancelFunc // gives up requests that are under way
	done    chan struct{}
}

// attemptTimeout is how long a source waits for an answer before it sends a request again, like Prometheus' remote_timeout.
const attemptTimeout = 5 * time.Second

func (s *Source) setDefaults() {
	s.once.Do(func() {
		s.Series, s.Shards, s.Step = cmp.Or(s.Series, 20), cmp.Or(s.Shards, 1), cmp.Or(s.Step, 50*time.Millisecond)
		if s.Base.IsZero() {
			s.Base = time.Now().Truncate(s.Step)
		}
		s.answers = map[int]int{}
		s.client = &http.Client{Timeout: attemptTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: s.Shards, DialContext: s.Dial}}
		s.T.Cleanup(s.client.CloseIdleConnections)
		for i := range s.Series {
			name := Label{Name: "__name__", Value: "numbered_total"}
			if i < s.Histograms {
				name.Value = histogramName
			}
			rest := []Label{{Name: "job", Value: s.Group}, {Name: "series", Value: strconv.Itoa(i)}}
			if s.Padding > 0 {
				rest = slices.Insert(rest, 1, Label{Name: "padding", Value: incompressibleText(i, s.Padding)})
			}
			var identity []Label
			if s.Identify == ByLabels {
				identity = []Label{{Name: "__replica__", Value: s.Name}}
				rest = append([]Label{{Name: "cluster", Value: s.Group}}, rest...)
			}
			s.labels = append(s.labels, slices.Concat([]Label{name}, identity, rest))
			s.texts = append(s.texts, seriesText(append([]Label{name}, rest...)))
		}
	})
}

// incompressibleText returns a label value that hardly compresses. It depends on the number of the series only, so all sources have the
// same one.
func incompressibleText(series, length int) string {
	random := rand.New(rand.NewPCG(uint64(series), 0))
	text := make([]byte, length)
	for i := range text {
		text[i] = byte('A' + random.IntN(58))
	}
	return string(text)
}

// Burst sends n samples of every series as fast as they are answered. Each request has one sample of each series of a shard.
func (s *Source) Burst(n int) {
	s.setDefaults()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	first := s.Next
	s.Next += n
	s.runShards(func(shard int) {
		for i := first; i < first+n && ctx.Err() == nil; i++ {
			limit := time.AfterFunc(2*expect.Patience, cancel) // for each request, because a long burst is slow on a busy machine
			s.sendUntilAnswered(ctx, shard, i)
			limit.Stop()
		}
	})
	if ctx.Err() != nil {
		s.T.Fatalf("source %s: a request of a burst is not answered in %v: %s", s.Name, 2*expect.Patience, s.Summary())
	}
}

// Start sends one sample of every series at each Step, until Stop or Kill. After a delay the source sends its late samples as fast as they
// are answered.
func (s *Source) Start() *Source {
	s.setDefaults()
	pacing, stop := context.WithCancel(context.Background())
	sending, abandon := context.WithCancel(context.Background())
	s.stop, s.abandon, s.done = stop, abandon, make(chan struct{})
	s.Next = max(s.Next, int(time.Since(s.Base)/s.Step))
	first, next := s.Next, make([]int, s.Shards)
	go func() {
		defer close(s.done)
		s.runShards(func(shard int) {
			i := first
			for ; sleep(pacing, time.Until(s.Base.Add(time.Duration(i)*s.Step))) && sending.Err() == nil; i++ {
				s.sendUntilAnswered(sending, shard, i)
			}
			next[shard] = i
		})
		s.Next = slices.Max(next)
	}()
	s.T.Cleanup(s.Kill)
	return s
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func (s *Source) runShards(run func(shard int)) {
	var all sync.WaitGroup
	for shard := range s.Shards {
		all.Go(func() { run(shard) })
	}
	all.Wait()
}

// Stop ends the sending, and waits until every request has been answered.
func (s *Source) Stop() {
	if s.done == nil {
		return
	}
	s.stop()
	select {
	case <-s.done:
	case <-time.After(expect.Patience):
		s.Kill()
		s.T.Fatalf("source %s: last request is not answered in %v: %s", s.Name, expect.Patience, s.Summary())
	}
}

// Kill ends the source at once, as if its process were killed: requests that are under way get no answer.
func (s *Source) Kill() {
	if s.done != nil {
		s.stop()
		s.abandon()
		<-s.done
	}
}

// WaitAccepted waits until n more requests of the source have been accepted (answered 200 or 204).
func (s *Source) WaitAccepted(n int64) { s.waitForMore(n, "accepted requests", &s.Accepted) }

// WaitStandby waits until n more requests of the source have been buffered (answered 202).
func (s *Source) WaitStandby(n int64) { s.waitForMore(n, "buffered requests", &s.Standby) }

// WaitFailed waits until n more attempts of the source have failed: answered 5xx, or not answered.
func (s *Source) WaitFailed(n int64) { s.waitForMore(n, "failed attempts", &s.Failed) }

func (s *Source) waitForMore(n int64, what string, count *atomic.Int64) {
	want := count.Load() + n
	expect.Eventually(s.T, fmt.Sprintf("%d more %s of %s", n, what, s.Name), func() error { return expect.ErrorUnless(count.Load() >= want, "%s", s.Summary()) })
}

// WaitAnswer waits until the last failed attempt of the source was answered with this text.
func (s *Source) WaitAnswer(text string) {
	expect.Eventually(s.T, fmt.Sprintf("%q for %s", text, s.Name), func() error {
		return expect.ErrorUnless(strings.Contains(s.Summary(), text), "%s", s.Summary())
	})
}

// Answered returns how many requests were accepted or buffered (204 or 202).
func (s *Source) Answered() int64 { return s.Accepted.Load() + s.Standby.Load() }

// Point returns sample n of series i.
func (s *Source) Point(i, n int) Point {
	s.setDefaults()
	value := 16*n + int(s.Name[len(s.Name)-1]-'a') + 1
	p := Point{Labels: s.labels[i], Time: s.Base.Add(time.Duration(n)*s.Step + s.Ahead).UnixMilli(), Value: float64(value)}
	if i < s.Histograms {
		p.Histogram = numberedHistogram(p.Value)
	}
	return p
}

// request returns one shard's points of step n, and the samples that a storage records for them.
func (s *Source) request(shard, n int) (points []Point, samples []history.Sample) {
	for i := shard; i < s.Series; i += s.Shards {
		p := s.Point(i, n)
		points = append(points, p)
		if p.Histogram == nil {
			samples = append(samples, history.Sample{Series: s.texts[i], Time: p.Time, Value: p.Value})
		} else {
			samples = append(samples, p.Samples()...)
		}
	}
	for i := (shard + 1) % s.Shards; s.BothForms && i < s.Histograms; i += s.Shards {
		p := s.Point(i, n)
		points = append(points, p.classic()...)
		samples = append(samples, p.Samples()...)
	}
	return points, samples
}

// sendUntilAnswered sends one shard's samples of one step, again and again, until the answer is 2xx or 4xx.
func (s *Source) sendUntilAnswered(ctx context.Context, shard, n int) {
	points, samples := s.request(shard, n)
	encode := EncodeV1
	if s.Protocol == 2 {
		encode = encodeV2
	}
	body := encode(points)
	sent := s.Log.Send(s.Name, samples)
	backoff := 30 * time.Millisecond
	for attempt := shard; ; attempt++ {
		status := s.sendOnce(ctx, s.URLs[attempt%len(s.URLs)], body, points)
		if ctx.Err() != nil {
			sent.Answered(0)
			return
		}
		sent.Answered(status)
		if status/100 == 2 || status/100 == 4 || !sleep(ctx, backoff) {
			return
		}
		backoff = min(2*backoff, 500*time.Millisecond)
	}
}

// sendOnce sends a request once, and returns the status of the answer; 0 if there is none.
func (s *Source) sendOnce(ctx context.Context, address string, body []byte, points []Point) int {
	req, err := s.newRequest(ctx, address, body)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	resp, err := s.client.Do(req)
	status, answer, err := readAnswer(resp, err)
	if err != nil {
		status, answer = 0, err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[status]++
	switch {
	case status == http.StatusAccepted:
		s.Standby.Add(1)
	case status/100 == 2:
		s.Accepted.Add(1)
	case status == http.StatusTooManyRequests:
		s.problems = append(s.problems, "429 makes Prometheus drop the data")
	case status/100 != 4:
		s.Failed.Add(1)
	}
	if status/100 != 2 {
		s.lastFailure = fmt.Sprint(status, " ", answer)
	} else if s.Protocol == 2 { // without these counts Prometheus takes a 2xx for a failure
		for name, n := range writtenHeaders(points) {
			if got := resp.Header.Get(name); got != strconv.Itoa(n) {
				s.problems = append(s.problems, fmt.Sprintf("%s is %q, want %d", name, got, n))
			}
		}
	}
	return status
}

// Problems returns the answers that highlander must never give, such as 429.
func (s *Source) Problems() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.problems)
}

// Summary returns a text with the number of answers of each status, and the last failure.
func (s *Source) Summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("source %s: answers %v, last failure %q", s.Name, s.answers, s.lastFailure)
}

func (s *Source) newRequest(ctx context.Context, address string, body []byte) (*http.Request, error) {
	if s.Identify == ByURL {
		params := url.Values{"highlander_group": {s.Group}, "highlander_source": {s.Name}}
		if s.Weight > 0 {
			params.Set("highlander_weight", strconv.FormatUint(s.Weight, 10))
		}
		address += "?" + params.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	protocol := cmp.Or(s.Protocol, 1)
	req.Header.Set("Content-Encoding", "snappy")
	req.Header.Set("User-Agent", "Prometheus/2.42.0")
	req.Header.Set("Content-Type", map[int]string{1: ContentV1, 2: ContentV2}[protocol])
	req.Header.Set(version, versions[protocol])
	if s.Identify == ByHeaders {
		req.Header.Set("X-Highlander-Group", s.Group)
		req.Header.Set("X-Highlander-Source", s.Name)
	}
	return req, nil
}
