package ingest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/pipes"
)

func (n *node) refuseAll(reason string) {
	err := errors.New(reason)
	n.gate.Store(&err)
}

// This table has every status that highlander answers, and the request that leads to it. ING-5: there is no 429.
func TestEveryStatusHasItsReason(t *testing.T) {
	at := began
	good, v2 := bodyV1(t, series(at, "__name__", "up")), encode(t, requestV2(at, 1))
	bad := series(at, "instance", "no-name")
	raw, err := snappy.Decode(nil, good)
	expect.NoError(t, err)
	for _, tt := range []struct {
		name   string
		body   []byte
		change func(*http.Request)
		setup  func(*cluster)
		status int
		reason string
	}{
		{name: "empty request", body: snappy.Encode(nil, nil), status: 204},
		{name: "no body", status: 400},
		{name: "snappy that lies about its length", body: append([]byte{0xff, 0xff, 0xff, 0xff, 0x0f}, good[1:]...), status: 400},
		{name: "not snappy", body: []byte("\x05hello, this is no snappy block"), status: 400},
		{name: "broken protobuf", body: snappy.Encode(nil, raw[:len(raw)-3]), status: 400},
		{name: "1.0 bytes under a 2.0 type", body: good, change: asV2, status: 400},
		{name: "2.0 bytes under a 1.0 type", body: v2, status: 400},
		{name: "a bad series among good ones", body: bodyV1(t, series(at, "__name__", "up"), bad), status: 400, reason: "missing_name"},
		{name: "only bad series", body: bodyV1(t, bad), status: 400, reason: "1 of 1 series"},
		{name: "too large when decoded", body: bodyV1(t, series(at, "__name__", strings.Repeat("x", 2<<20))), status: 413, reason: "decoded"},
		{name: "no destination", body: good, status: 503, reason: "destination", setup: func(c *cluster) {
			c.commit(&fsm.DestinationOp{Op: "forget", Name: "lts", Time: 1})
		}},
		{name: "gate", body: good, setup: func(c *cluster) { c.nodes[0].refuseAll("storage is full") }, status: 503, reason: "storage is full"},
		{name: "not committed", body: good, setup: func(c *cluster) { c.fail(everything, errUnheard) }, status: 503},
		{name: "no leader", body: good, setup: func(c *cluster) { c.leader.Store(-1) }, status: 503, reason: "no leader"},
		{name: "leader elect", body: good, setup: func(c *cluster) { c.nodes[0].resign() }, status: 503, reason: "no leader"},
	} {
		runCase(t, tt.name, 1, func(c *cluster) {
			if tt.setup != nil {
				tt.setup(c)
			}
			if w := c.nodes[0].expect(tt.status, tt.body, tt.change); !strings.Contains(w.Body.String(), tt.reason) {
				c.Errorf("reason %q does not say %q", w.Body, tt.reason)
			}
			c.nodes[0].idle()
			c.leader.Store(0)
		}, func(o *ingest.Options) { o.MaxDecodedBytes = 1 << 20 })
	}
}

// neverRead is a body that fails the test if it is read.
type neverRead struct{ testing.TB }

func (n neverRead) Read([]byte) (int, error) {
	n.Error("the body was read")
	return 0, errors.New("closed")
}

// A request with a wrong header is rejected before its body is read, also while the node takes no requests.
func TestHeadersAloneDecide(t *testing.T) {
	run(t, 2, func(c *cluster) {
		c.nodes[0].refuseAll("storage is full")
		for status, change := range map[int]func(*http.Request){
			400: query("highlander_source=%00"), 405: func(r *http.Request) { r.Method = http.MethodDelete },
			413: declaring(1 << 40), 415: set("Content-Encoding", "gzip"),
		} {
			for _, n := range c.nodes {
				n.expect(status, nil, change, func(r *http.Request) { r.Body = io.NopCloser(neverRead{t}) })
			}
		}
	})
}

func TestMediaTypes(t *testing.T) {
	const v1, v2, plain, rejected = wire.V1, wire.V2, "application/x-protobuf", 0
	run(t, 1, func(c *cluster) {
		send := func(want wire.Protocol, contentType, encoding string) { // | stands between two headers
			t.Helper()
			pass(time.Second)
			body := map[wire.Protocol][]byte{v1: c.sample("__name__", "up"), v2: encode(t, requestV2(c.now(), 1))}[want]
			w := c.leading().post(body, set("Content-Type", strings.Split(contentType, "|")...), set("Content-Encoding", strings.Split(encoding, "|")...))
			if want == rejected && w.Code != 415 || want != rejected && (w.Code != 204 || c.batches()[len(c.batches())-1].Protocol != want) {
				t.Errorf("Content-Type %q, Content-Encoding %q: status %d, want %s: %s", contentType, encoding, w.Code, want, w.Body)
			}
		}
		for want, types := range map[wire.Protocol][]string{
			v1: {
				"", plain, "APPLICATION/X-Protobuf", " application/x-protobuf ; charset=utf-8", plain + ";",
				plain + ";proto=prometheus.WriteRequest", plain + ";a=b",
			},
			v2: {
				mediaTypeV2, plain + "; proto=io.prometheus.write.v2.Request", plain + " ;\tPROTO=\"io.prometheus.write.v2.Request\"",
				mediaTypeV2 + "; charset=utf-8", mediaTypeV2 + ";mode=none", mediaTypeV2 + ";mode=stateless",
				plain + `; MODE="stateless-st"; proto=io.prometheus.write.v2.Request`,
			},
			rejected: {
				plain + "; proto=io.prometheus.write.v3.Request", plain + "; proto=IO.prometheus.write.v2.Request", plain + "; proto=",
				plain + "; proto=prometheus.WriteRequest; proto=io.prometheus.write.v2.Request", plain + ", application/json", plain + "|" + plain,
				plain + "/1", "application/json", ";",
				plain + "; a=b; proto=\"io.prometheus.write.v2.Request\"; c=d", plain + ";proto=prometheus.WriteRequest;a=b",
				mediaTypeV2 + ";mode=unknown", mediaTypeV2 + ";mode=", mediaTypeV2 + `;mode=""`, mediaTypeV2 + ";mode=Stateless",
				plain + ";mode=stateless", plain + ";mode=none", plain + ";proto=prometheus.WriteRequest;mode=stateless",
			},
		} {
			for _, contentType := range types {
				send(want, contentType, "snappy")
			}
		}
		for want, encodings := range map[wire.Protocol][]string{
			v1:       {"", "Snappy", " snappy\t", "snappy,", ", snappy ,,", "|snappy"},
			rejected: {"gzip", "identity", "x-snappy-framed", "snappy, snappy", "snappy, gzip", "snappy|gzip", "\"snappy\""},
		} {
			for _, encoding := range encodings {
				send(want, plain, encoding)
			}
		}
	})
}

func TestUnsupportedRequestIsToldWhatIsAccepted(t *testing.T) {
	run(t, 2, func(c *cluster) {
		for _, n := range c.nodes {
			body := c.sample("__name__", "up")
			w := n.post(body, set("Content-Encoding", "zstd"))
			expect.Equal(t, "status for zstd", w.Code, http.StatusUnsupportedMediaType)
			expect.Equal(t, "Accept-Encoding for zstd", w.Header().Get("Accept-Encoding"), "snappy")

			w = n.post(body, set("Content-Type", "application/json"))
			expect.Equal(t, "status for JSON", w.Code, http.StatusUnsupportedMediaType)
			expect.Equal(t, "Accept-Encoding for JSON", w.Header().Get("Accept-Encoding"), "")
			accepted := strings.Split(w.Header().Get("Accept"), ", ")
			expect.Equal(t, "Accept names 2.0", slices.Contains(accepted, mediaTypeV2), true)
			for _, contentType := range accepted {
				if n.post(body, set("Content-Type", contentType)).Code == http.StatusUnsupportedMediaType {
					t.Errorf("Accept names %q, which gets 415", contentType)
				}
			}
		}
	})
}

// A body of any length up to the limit is read completely, with or without a declared length. A longer one is rejected.
func TestBodySizes(t *testing.T) {
	const most = 1 << 20
	run(t, 2, func(c *cluster) {
		var read []byte
		c.nodes[1].forwardTo(func(r *http.Request) (*http.Response, error) {
			read, _ = io.ReadAll(r.Body)
			return &http.Response{StatusCode: 204, Body: http.NoBody}, r.Body.Close()
		})
		for _, size := range []int{0, 100, 4<<10 - 1, 4 << 10, 4<<10 + 1, 32 << 10, 100_000, most - 1, most} {
			for _, length := range []int{size, -1} {
				body := []byte(noise(size))
				c.nodes[1].expect(204, body, declaring(int64(length)))
				if !bytes.Equal(read, body) {
					t.Errorf("%d bytes, declared as %d: %d bytes were read, or others", size, length, len(read))
				}
			}
		}
		w := c.nodes[1].expect(413, make([]byte, most+1), declaring(-1))
		expect.Equal(t, "Connection, as the rest of the body is not the next request", w.Header().Get("Connection"), "close")
		c.nodes[1].idle()
	}, func(o *ingest.Options) { o.MaxBodyBytes = most })
}

// stall starts clients that send only the beginning of a request. The returned function requires that each of them gets 503 and that its
// connection is closed.
func (c *cluster) stall(clients int, beginnings ...string) (expectEnd func()) {
	dial, answers := pipes.Serve(c, c.leading()), make(chan string, clients)
	for i := range clients {
		conn := expect.Value(dial())
		go func() {
			defer conn.Close()
			_, _ = fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: x\r\n", beginnings[i%len(beginnings)])
			answer, err := io.ReadAll(conn)
			answers <- fmt.Sprint(string(answer), err)
		}()
	}
	return func() {
		for range clients {
			if answer := <-answers; !strings.Contains(answer, " 503 ") || !strings.Contains(answer, "did not arrive") || !strings.HasSuffix(answer, "<nil>") {
				c.Fatalf("%q; want 503 and the end", answer)
			}
		}
	}
}

// A client declares a large body and stops sending. Its request uses only as much memory as it has sent.
func TestStalledBodies(t *testing.T) {
	run(t, 1, func(c *cluster) {
		const clients = 100
		expectEnd := c.stall(clients, "Content-Length: 33554432\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n5\r\nabc")
		pass(time.Second)
		if bytes := c.leading().metric(inFlight); bytes == 0 || bytes > clients*4<<10 {
			t.Errorf("%v bytes are in flight for %d bytes that have arrived", bytes, 3*clients)
		}
		c.expect(204, c.sample("__name__", "up"), by("g", "a"))
		expectEnd()
	})
}

// Clients that send the beginning of large bodies and then stop do not keep others from writing for long: their requests are given up.
func TestSlowBodiesMakeRoom(t *testing.T) {
	run(t, 1, func(c *cluster) {
		expectEnd := c.stall(3, "Content-Length: 1048576\r\n\r\n"+strings.Repeat("x", 900<<10))
		pass(2 * time.Second)
		c.expectReason(503, "in flight", c.sample("__name__", "up"), by("g", "a"))
		if s := c.leading().Sources(groupG); len(s) != 1 || !s[0].LastSeen.Equal(c.now()) {
			t.Errorf("TRK-1: a source that is answered 503 is alive: %+v", s)
		}
		pass(time.Millisecond)
		c.expect(204, c.sample("__name__", "up"), by("g", "a"))
		expectEnd()
	}, func(o *ingest.Options) { o.MaxBodyBytes, o.MaxDecodedBytes, o.MaxInflightBytes = 1<<20, 1<<20, 1 })
}

// The time limit for reading a body ends when the body is read. A request that takes longer keeps its connection.
func TestConnectionSurvivesBodyTimeout(t *testing.T) {
	run(t, 1, func(c *cluster) {
		c.interfere(everything, func() error { time.Sleep(3 * time.Second); return nil })
		conn := expect.Value(pipes.Serve(c, c.leading())())
		defer conn.Close()
		body := c.sample("__name__", "up")
		go fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		if answer, err := io.ReadAll(conn); err != nil || !bytes.Contains(answer, []byte(" 204 ")) {
			t.Errorf("%q, %v", answer, err)
		}
	}, func(o *ingest.Options) { o.BodyTimeout = time.Second })
}

// The time limit for a body counts from its last bytes, because a thin link may need minutes for one request.
func TestBodyTimeoutFollowsProgress(t *testing.T) {
	for pause, want := range map[time.Duration]string{20 * time.Second: " 204 ", 40 * time.Second: " 503 "} {
		run(t, 1, func(c *cluster) {
			conn := expect.Value(pipes.Serve(c, c.leading())())
			defer conn.Close()
			body, answered := c.sample("__name__", "up"), make(chan []byte, 1)
			go func() {
				answer, _ := io.ReadAll(conn)
				answered <- answer
			}()
			fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: %d\r\n\r\n", len(body))
			for some := range slices.Chunk(body, len(body)/8) {
				time.Sleep(pause)
				_, _ = conn.Write(some)
			}
			if answer := <-answered; !bytes.Contains(answer, []byte(want)) {
				t.Errorf("pauses of %v: %q, want%s", pause, answer, want)
			}
		})
	}
}

// manySeries is a request of a few kilobytes with as many empty series as there may be.
var manySeries = snappy.Encode(nil, bytes.Repeat([]byte{0x0a, 0}, 524288))

// expectAllocated fails if a function allocates more than so many bytes.
func (c *cluster) expectAllocated(most uint64, fn func()) {
	c.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > most {
		c.Errorf("%d bytes were allocated, want at most %d", allocated, most)
	}
}

// ING-9: a small request with very many samples of the series `up` needs no memory for each sample.
func TestManySamplesOfUpTakeNoMemory(t *testing.T) {
	run(t, 1, func(c *cluster) {
		c.says("a", 204)
		up := series(c.now(), "__name__", "up")
		up.Samples = make([]prompb.Sample, 1<<20)
		body := bodyV1(t, up)
		c.expectAllocated(16<<20, func() { c.expect(204, body, by("g", "a")) })
	})
}

// ING-9: a small request with very many series needs much memory. If it can never fit, it is rejected with a reason. If it does not fit
// now, the answer is 503.
func TestManySeriesAreCharged(t *testing.T) {
	expect.Slow(t)
	run(t, 1, func(c *cluster) {
		c.expectAllocated(4*8<<20, func() { c.expect(413, manySeries, by("g", "a")) })
		c.leading().idle()
		c.expect(204, c.sample("__name__", "up"), by("g", "a"))
	}, func(o *ingest.Options) { o.MaxBodyBytes, o.MaxInflightBytes = 1<<20, 8<<20 })
	run(t, 1, func(c *cluster) {
		c.expectReason(400, "524288 of 524288 series rejected", manySeries, by("g", "a"))
		codes := make(chan int)
		for range 12 { // the first requests are accepted; the others are rejected before they use much memory
			go func() { codes <- c.leading().post(manySeries, by("g", "a")).Code }()
		}
		got := make(map[int]int)
		for range 12 {
			got[<-codes]++
		}
		if got[400] == 0 || got[400]+got[503] != 12 {
			t.Errorf("answers by status: %v", got)
		}
		c.leading().idle()
	})
}

func TestStoppingHandlerFinishesRequests(t *testing.T) {
	run(t, 1, func(c *cluster) {
		release, code, drained := make(chan struct{}), make(chan int, 1), make(chan error, 1)
		c.interfere(everything, func() error { <-release; return nil })
		go func() { code <- c.say("a") }()
		pass(time.Millisecond)
		ctx, cancel := context.WithTimeout(c.Context(), time.Second)
		defer cancel()
		if err := c.nodes[0].Drain(ctx); err == nil {
			t.Error("a request is in flight")
		}
		go func() { drained <- c.nodes[0].Drain(c.Context()) }()
		c.expectReason(503, "shutting down", c.sample("__name__", "up"), by("g", "a"))
		close(release)
		if err, got := <-drained, <-code; err != nil || got != 204 {
			t.Errorf("%v; status %d of the request in flight", err, got)
		}
	})
}

// The answer to a 2.0 request says how much was written. A 503 says nothing about that, since senders add up the counts of all attempts.
func TestWrittenHeaders(t *testing.T) {
	run(t, 2, func(c *cluster) {
		body, broken := encode(t, requestV2(c.now(), 5)), requestV2(c.now(), 5)
		broken.Timeseries[2].LabelsRefs = []uint32{1}
		for _, n := range c.nodes {
			for _, tt := range []struct {
				source string
				status int
				body   []byte
				want   string
			}{
				{"a", 204, body, "5 1 5"},
				{"a", 204, body, "5 1 5"}, // a second copy is answered like the first
				{"b", 202, body, "5 1 5"},
				{"a", 400, encode(t, broken), "4 1 4"},
				{"a", 400, []byte("rubbish"), "0 0 0"},
				{"a", 204, encode(t, &writev2.Request{Symbols: []string{""}}), "0 0 0"},
			} {
				expect.Equal(t, "written", written(n.expect(tt.status, tt.body, asV2, by("g", tt.source))), tt.want)
			}
			expect.Equal(t, "written, for a 1.0 sender", written(n.expect(204, c.sample("__name__", "up"), by("g", "a"))), "")
		}
		c.fail(everything, errUnheard)
		expect.Equal(t, "written", written(c.expect(503, encode(t, requestV2(c.now(), 6)), asV2, by("g", "a"))), "")
	})
}

// ING-4: bad series are counted and rejected, and the good series of the request are stored. The answer names the first bad series and the
// first bad exemplar.
func TestGoodSeriesAreStored(t *testing.T) {
	run(t, 1, func(c *cluster) {
		at := c.now().UnixMilli()
		w := c.expect(400, encode(t, &writev2.Request{Symbols: []string{"", "__name__", "m", "job", "__replica__"}, Timeseries: []writev2.TimeSeries{
			{LabelsRefs: []uint32{1, 2, 4, 2}, Samples: []writev2.Sample{{Timestamp: at}}},
			{LabelsRefs: []uint32{3, 2}, Samples: []writev2.Sample{{Timestamp: at}}},
			{LabelsRefs: []uint32{1, 0}, Samples: []writev2.Sample{{Timestamp: at}, {Timestamp: at + 1}}},
			{LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Timestamp: at + 1}}, Exemplars: []writev2.Exemplar{{LabelsRefs: []uint32{1, 7}}}},
		}}), asV2, by("g", "a"))
		want := "2 of 4 series rejected (3 samples): missing_name in 1, first: series 1: no label __name__; " +
			"empty_name in 1, first: series 2: the label __name__ is empty; " +
			"exemplars or metadata of 1 series rejected, first: series 3: an exemplar refers to symbol 7 of 5; the rest was accepted\n"
		expect.Equal(t, "reason", w.Body.String(), want)
		expect.Equal(t, "written", written(w), "2 0 0")
		c.expectStored(map[string][]string{"g/a": {"m", "m"}})
		c.expectSamples("g", fsm.SampleCounters{Accepted: 2, Rejected: map[string]uint64{"empty_name": 2, "missing_name": 1}})
	})
}
