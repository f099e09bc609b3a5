package ingest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

func TestBodyIsStoredAsItCame(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		body := c.sample("__name__", "up", "a", "1", "b", "2")
		c.expect(204, body, by("g", "a"))
		b, at := c.batches()[0], c.now().UnixMilli()
		if !bytes.Equal(b.Body, body) {
			t.Error("the body was rewritten")
		}
		b.Body, b.RequestID = nil, fsm.RequestID{}
		want := fsm.Batch{
			Group: groupG, Source: "a", Epoch: 1, Part: 1, Parts: 1, Protocol: wire.V1, Time: at,
			Counts: wire.Counts{Series: 1, Floats: 1, MinTime: at, MaxTime: at},
		}
		if !reflect.DeepEqual(b, want) {
			t.Errorf("header %+v, want %+v", b, want)
		}
	})
}

func TestLargeRequestsAreCut(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		body := c.large()
		c.expect(204, body, by("g", "a"))
		list := c.batches()
		for i, b := range list {
			if int(b.Part) != i+1 || int(b.Parts) != len(list) || b.RequestID != list[0].RequestID {
				t.Errorf("part %d of %d, want %d of %d", b.Part, b.Parts, i+1, len(list))
			}
		}
		for _, entry := range c.ofKind(fsm.KindBatch) {
			if len(entry) > fsm.MaxEntryBytes {
				t.Errorf("an entry of %d bytes", len(entry))
			}
		}
		if n := len(c.stored()); n != 800 || len(list) < 2 {
			t.Errorf("%d series in %d batches", n, len(list))
		}
		c.expect(204, body, by("g", "a"))
		c.expectSamples("g", fsm.SampleCounters{Accepted: 800, Duplicate: 800})
	})
}

// once calls fn before the n-th batch is applied.
func (c *cluster) once(nth int, fn func() error) {
	n := 0
	c.interfere(isA(fsm.KindBatch), func() error {
		if n++; n == nth {
			return fn()
		}
		return nil
	})
}

// replace makes a source current, as the election by another request would.
func (c *cluster) replace(source string, epoch uint64) {
	c.Helper()
	c.commit(&fsm.Switchover{Group: groupG, FromEpoch: epoch, To: source, Reason: fsm.ReasonPromote, Time: c.now().UnixMilli()})
}

// The current source changes while one of its requests is on the way to the log.
func TestReplacedWhileItsBatchIsOnTheWay(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		last               uint64 // epoch of the last change; there are up to two changes before each batch
		status             int
		accepted, buffered uint64
	}{{2, 202, 1, 1}, {3, 204, 2, 0}, {1000, 503, 1, 0}} {
		run(t, 1, func(c *cluster) {
			c.say("a")
			pass(time.Second)
			epoch := uint64(1)
			c.interfere(isA(fsm.KindBatch), func() error {
				for last := min(epoch+2, tt.last); epoch < last; epoch++ {
					c.replace([]string{"a", "b"}[epoch%2], epoch)
				}
				return nil
			})
			c.says("a", tt.status)
			c.expectSamples("g", fsm.SampleCounters{Accepted: tt.accepted})
			c.expectStandby("g", fsm.StandbyCounters{Buffered: int64(tt.buffered)})
		})
	}
	run(t, 1, func(c *cluster) { // between two parts: the one that was accepted is not accepted again
		body := c.large()
		c.once(2, func() error { c.replace("b", 1); return nil })
		c.expect(202, body, by("g", "a"))
		c.heal()
		c.replace("a", 2)
		c.expect(204, body, by("g", "a"))
		if got := c.group("g").Samples; got.Accepted != 800 || got.Duplicate == 0 {
			t.Errorf("counters %+v", got)
		}
	})
}

// ING-1, ING-6: a sender repeats a request until it is answered 204. Then all its series are in the log exactly once, whatever happened to
// the first attempt.
func TestRetriedRequestIsStoredOnce(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		c.say("a")
		body := c.sample("__name__", "up")
		c.fail(isA(fsm.KindBatch), errUnheard)
		c.expect(503, body, by("g", "a"))
		c.heal()
		c.expect(204, body, by("g", "a"))
		expect.Equal(t, "batches", len(c.batches()), 2)
	})
	run(t, 1, func(c *cluster) {
		body := c.large("replica", noise(1000))
		c.once(2, func() error { return errLost })
		c.expect(503, body, by("g", "a"))
		c.heal()
		o := testOptions()
		o.Pairs[0].Replica = "replica" // now a label is removed, so the request is divided at other places
		c.leading().Reload(o)
		c.expect(204, body, by("g", "a"))
		seen := make(map[string]bool)
		for _, s := range c.stored() {
			seen[s.label("i")] = true
		}
		if len(seen) != 800 {
			t.Errorf("%d of 800 series are in the log", len(seen))
		}
	})
}

// A request ends when its client has gone, since the client may already send its next request.
func TestRequestEndsWithItsClient(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		c.say("a")
		pass(time.Second)
		for _, n := range c.nodes {
			ctx, cancel := context.WithCancel(c.Context())
			c.nodes[1].forwardTo(func(r *http.Request) (*http.Response, error) {
				defer r.Body.Close()
				cancel()
				<-r.Context().Done()
				return nil, r.Context().Err()
			})
			if n == c.leading() {
				cancel()
			}
			n.expect(503, c.sample("__name__", "up"), by("g", "a"), func(r *http.Request) { *r = *r.WithContext(ctx) })
		}
		expect.Equal(t, "batches", len(c.batches()), 1)
	})
}

// Two requests that differ in any part have different IDs.
func TestRequestIDs(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		x, y := c.sample("__name__", "x"), c.sample("__name__", "y")
		ids := make(map[fsm.RequestID]bool)
		for i, tt := range []struct {
			tenant, group, source string
			body                  []byte
		}{{"", "g", "a", x}, {"t", "g", "a", x}, {"", "h", "a", x}, {"", "g", "a", y}, {"", "ga", "b", x}, {"", "g", "ab", x}, {"g", "a", "b", x}} {
			if tt.source == "ab" {
				c.replace("ab", 1)
			}
			c.expect(204, tt.body, by(tt.group, tt.source), set("X-Scope-OrgID", tt.tenant))
			for _, b := range c.batches() {
				ids[b.RequestID] = true
			}
			if len(ids) != i+1 {
				t.Errorf("%d requests have %d IDs", i+1, len(ids))
			}
		}
	})
}

// Two sources send the same series with their labels in different orders. What the first one had delivered is deduplicated. Stored series
// have sorted labels and no empty values; the helper stored checks this.
func TestLabelOrderDoesNotMatter(t *testing.T) {
	t.Parallel()
	for _, p := range []wire.Protocol{wire.V1, wire.V2} {
		run(t, 1, func(c *cluster) {
			sorted, otherwise := []string{"__name__", "up", "job", "x"}, []string{"job", "x", "zone", "", "__name__", "up"}
			c.expect(204, labelled(t, p, c.now(), sorted), as(p), by("g", "a"))
			c.expect(202, labelled(t, p, c.now(), otherwise), as(p), by("g", "b"))
			pass(2 * time.Second)
			c.expect(202, labelled(t, p, c.now(), otherwise), as(p), by("g", "b"))
			c.promote("b")
			c.expectSamples("g", fsm.SampleCounters{Accepted: 2, Deduplicated: 1})
			c.expect(204, labelled(t, p, c.now(), sorted, otherwise), as(p), by("other", "a"))
			c.expect(204, labelled(t, p, c.now(), []string{"job", "x", "__replica__", "a", "cluster", "g1", "__name__", "up"},
				[]string{"job", "", "__replica__", "a", "cluster", "g2", "__name__", "up"}), as(p))
			expect.Equal(t, "stored series", len(c.stored()), 6)
		})
	}
}

// withExemplars is a 2.0 request of three series with a sample and an exemplar each; the second exemplar has the labels refs.
func (c *cluster) withExemplars(refs ...uint32) []byte {
	rq := &writev2.Request{Symbols: []string{"", "__name__", "m", "trace_id", "x", strings.Repeat("x", 121), "cluster", "g", "__replica__", "a"}}
	for i := range 3 {
		at := c.now().UnixMilli() + int64(i)
		s := writev2.TimeSeries{
			LabelsRefs: []uint32{1, 2, 6, 7, 8, 9}, Samples: []writev2.Sample{{Value: 1, Timestamp: at}},
			Exemplars: []writev2.Exemplar{{LabelsRefs: []uint32{3, 4}, Value: 1, Timestamp: at}},
		}
		if i == 1 {
			s.Exemplars[0].LabelsRefs = refs
		}
		rq.Timeseries = append(rq.Timeseries, s)
	}
	return encode(c, rq)
}

// A bad exemplar is rejected alone, and the sample beside it is stored. As with Prometheus, the sender is told of wrong references, but not
// of labels that are too long.
func TestBadExemplars(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		ref    uint32
		status int
		reason string
	}{
		"reference beyond the symbols": {99, 400, "exemplars or metadata of 1 series rejected, first: series 1: an exemplar refers to symbol 99 of 10; the rest was accepted\n"},
		"more than 128 characters":     {5, 204, ""},
	} {
		runCase(t, name, 1, func(c *cluster) {
			body := c.withExemplars(3, tt.ref)
			for range 2 { // a second copy is answered like the first
				w := c.expect(tt.status, body, asV2)
				expect.Equal(c, "written", written(w), "3 0 2")
				expect.Equal(c, "reason", w.Body.String(), tt.reason)
			}
			expect.Equal(c, "stored exemplars", c.storedCounts().Exemplars, 2)
			expect.Equal(c, "rejected exemplars, one of each copy", c.leading().metric("highlander_ingest_exemplars_rejected_total"), 2)
			c.expectSamples("g", fsm.SampleCounters{Accepted: 3, Duplicate: 3})
		})
	}
	run(t, 1, func(c *cluster) { // Prometheus sends the exemplars of 1.0 in series of their own: one that is rejected leaves nothing to store
		c.expect(204, c.sample("__name__", "up"), by("g", "a"))
		long := series(c.now(), "__name__", "up")
		long.Samples, long.Exemplars = nil, []prompb.Exemplar{{Labels: []prompb.Label{{Name: "trace_id", Value: strings.Repeat("x", 121)}}}}
		c.expect(204, bodyV1(t, long), by("g", "a"))
		c.expect(400, bodyV1(t, long, series(c.now(), "no", "name")), by("g", "a"))
		expect.Equal(t, "batches", len(c.batches()), 1)
		c.expect(204, bodyV1(t, long, series(c.now(), "__name__", "down")), by("g", "a"))
		if n := c.storedCounts(); n.Floats != 2 || n.Exemplars != 0 {
			t.Errorf("%+v is stored, want two samples", n)
		}
	})
}

// sharing returns a small 2.0 request in which all series refer to one long symbol.
func sharing(n int, as func(*writev2.TimeSeries)) *writev2.Request {
	rq := &writev2.Request{Symbols: []string{"", "__name__", "m", "l", strings.Repeat("a", 200<<10), "v"}}
	for i := range n {
		rq.Symbols = append(rq.Symbols, fmt.Sprint("metric_", i))
		s := writev2.TimeSeries{LabelsRefs: []uint32{1, uint32(6 + i)}, Samples: []writev2.Sample{{Timestamp: int64(i + 1)}}}
		as(&s)
		rq.Timeseries = append(rq.Timeseries, s)
	}
	return rq
}

// A small 2.0 request refers to long texts many times, and would be very large as 1.0. It is accepted up to a size in proportion to its
// own. The series beyond that are rejected, and no log entry becomes large as 1.0.
func TestSharedSymbolsAreBounded(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		long := func(s *writev2.TimeSeries) { s.LabelsRefs = append(s.LabelsRefs, 3, 4) }
		c.expect(204, encode(t, sharing(60, long)), by("g", "a"), asV2)
		expect.Equal(t, "series in the log", len(c.stored()), 60)
		rq := sharing(6000, long)
		most := (wire.WrittenOutMax+wire.WrittenOutFactor*rq.Size())/(200<<10) + 1
		c.expectReason(400, "send smaller requests", encode(t, rq), by("g", "a"), asV2)
		if n := len(c.stored()) - 60; n < most*9/10 || n > most {
			t.Errorf("%d series of a request of %d bytes in the log, want about %d", n, rq.Size(), most)
		}
	})
}

// Each batch repeats the texts that its series refer to, so a small 2.0 request may need very many batches. It is rejected if they would
// not fit into the memory for requests. A standby's request is dropped at its backfill.
func TestRequestOfTooManyBatchesIsRejected(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		at := c.now().Add(fsm.FutureMax)
		rq := sharing(50, func(s *writev2.TimeSeries) {
			s.LabelsRefs, s.Samples[0].Timestamp = append(s.LabelsRefs, 3, 4+s.LabelsRefs[1]%2), at.UnixMilli()
		})
		rq.Symbols[4], rq.Symbols[5] = randomText(130<<10), randomText(130<<10) // they do not fit into one batch together
		c.says("a", 204)
		c.expectReason(413, "more than 33 batches; send smaller", encode(t, rq), by("g", "a"), asV2)
		c.expect(202, encode(t, rq), by("g", "b"), asV2)
		c.promote("b")
		c.expectStandby("g", fsm.StandbyCounters{Discarded: 1})
		c.leading().idle()
	}, func(o *ingest.Options) { o.MaxBodyBytes, o.MaxInflightBytes = 1<<20, 8<<20 })
}

// The same holds if labels name many sources in one body: the request of each source repeats the texts.
func TestBodyOfTooLargePartsIsRejected(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		rq := sharing(50, func(s *writev2.TimeSeries) { s.LabelsRefs = append(s.LabelsRefs, 5, s.LabelsRefs[1], 3, 4) })
		rq.Symbols[4], rq.Symbols[5] = randomText(130<<10), "__replica__"
		c.expectReason(413, "one source in each request", encode(t, rq), asV2)
		expect.Equal(t, "series in the log", len(c.stored()), 0)
	}, func(o *ingest.Options) { o.MaxBodyBytes, o.MaxInflightBytes = 512<<10, 4<<20 })
}

// randomText returns a text that does not compress.
func randomText(bytes int) string {
	var text strings.Builder
	for text.Len() < bytes {
		text.WriteString(rand.Text())
	}
	return text.String()
}

// exploding returns a 2.0 request with a good series, and one that would need ten megabytes as 1.0.
func (c *cluster) exploding() []byte {
	at := c.now().UnixMilli()
	rq := sharing(2, func(s *writev2.TimeSeries) { s.Samples[0].Timestamp = at })
	rq.Symbols[4] = strings.Repeat("\U0001f600", 127)
	rq.Timeseries[0].Exemplars = slices.Repeat([]writev2.Exemplar{{LabelsRefs: []uint32{3, 4}, Timestamp: at}}, 20_000)
	return encode(c, rq)
}

func TestExplodingSeriesIsRejected(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		c.expectReason(400, "1 of 2 series rejected (1 samples): sample_too_long in 1, first: series 0: one sample with labels takes 10", c.exploding(), by("g", "a"), asV2)
		c.expectSamples("g", fsm.SampleCounters{Accepted: 1, Rejected: map[string]uint64{wire.ReasonSampleTooLong: 1}})
	})
}

// A standby's request is read when it is backfilled. If it cannot be read, it is dropped. Otherwise its bad series and exemplars are
// rejected, and the rest is accepted. All of this is counted.
func TestBadRequestsOfAStandby(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		c.say("a")
		pass(4 * guard)
		c.says("b", 202)
		c.expect(202, []byte("rubbish"), by("g", "b"))
		c.expect(202, bodyV1(t, series(c.now(), "x", "nameless"), series(c.now(), "__name__", "good")), by("g", "b"))
		c.expect(202, bodyV1(t, series(c.now(), "x", "nameless")), by("g", "b"))
		c.expect(202, c.exploding(), by("g", "b"), asV2)
		c.expect(202, c.withExemplars(3, 99), by("g", "b"), asV2)
		c.expect(202, manySeries, by("g", "b")) // takes too much memory to read
		c.expectStandby("g", fsm.StandbyCounters{Buffered: 7})
		c.expectSamples("g", fsm.SampleCounters{Accepted: 1})
		c.promote("b")
		c.expectStandby("g", fsm.StandbyCounters{Backfilled: 5, Discarded: 2})
		rejected := map[string]uint64{"missing_name": 2, wire.ReasonSampleTooLong: 1}
		c.expectSamples("g", fsm.SampleCounters{Accepted: 1 + 1 + 1 + 1 + 3, Rejected: rejected})
		expect.Equal(t, "stored exemplars", c.storedCounts().Exemplars, 2)
		c.leading().idle()
	}, func(o *ingest.Options) { o.MaxBodyBytes, o.MaxInflightBytes = 1<<20, 8<<20 })
}

// Many clients write during elections, reloads and status requests. The log has exactly the samples that were answered as accepted.
func TestAnswersMatchLogUnderLoad(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		var accepted [4]atomic.Int64
		var all sync.WaitGroup
		for client := range 12 {
			all.Go(func() {
				replica, group := string(rune('a'+client%3)), client%4
				for i := range 40 {
					time.Sleep(100 * time.Millisecond)
					labels, named := []string{"__name__", "m", "client", fmt.Sprint(client), "i", fmt.Sprint(i)}, by(fmt.Sprint("g", group), replica)
					if i%2 == 0 {
						labels, named = append(labels, "__replica__", replica, "cluster", fmt.Sprint("g", group)), nil
					}
					switch w := c.leading().post(c.sample(labels...), named); w.Code {
					case 204:
						accepted[group].Add(1)
					case 202:
					default:
						t.Errorf("status %d: %s", w.Code, w.Body)
					}
					c.leading().Sources(fsm.GroupID{Name: "g0"})
					c.leading().Reload(testOptions())
				}
			})
		}
		all.Wait()
		for i := range accepted {
			g := c.group(fmt.Sprint("g", i))
			inLog := int64(g.Samples.Accepted + g.Samples.Deduplicated - g.Standby.Backfilled)
			if n := accepted[i].Load(); n != inLog || g.Standby.Discarded > 0 {
				t.Errorf("g%d: %d requests were answered 204, %d are in the log; standby %+v", i, n, inLog, g.Standby)
			}
		}
		c.leading().idle()
	})
}
