package ingest_test

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// both returns a body that a source writes to two groups. If bad is true, it also has metadata and a bad series.
func (c *cluster) both(source string, bad bool) []byte {
	rq := prompb.WriteRequest{Timeseries: []prompb.TimeSeries{
		series(c.now(), "__name__", "one", "cluster", "g1", "__replica__", source, "zone", "z"),
		series(c.now(), "__name__", "two", "cluster", "g2", "__replica__", source),
	}}
	if bad {
		rq.Timeseries = append(rq.Timeseries, series(c.now(), "x", "nameless", "cluster", "g2", "__replica__", source))
		rq.Metadata = []prompb.MetricMetadata{{MetricFamilyName: "one", Help: "helps"}}
	}
	return encode(c, &rq)
}

func TestMixedRequestIsDivided(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		c.expect(204, c.sample("__name__", "first", "__replica__", "a", "cluster", "g1"))
		c.expect(204, c.sample("__name__", "first", "__replica__", "b", "cluster", "g2"))
		c.expect(204, c.sample("__name__", "first"), from("10.0.0.7:1234"))
		w := c.expect(204, labelled(t, wire.V2, c.now(),
			[]string{"__name__", "one", "__replica__", "a", "cluster", "g1"},
			[]string{"__name__", "two", "__replica__", "a", "cluster", "g2"}, // a standby's
			[]string{"__name__", "three", "__replica__", "b", "cluster", "g2"},
			[]string{"__name__", "four", "cluster", "g2"}, // has a cluster label, but no replica label that names a source
			[]string{"__name__", "five", "__replica__", "c"},
			[]string{"__name__", "six", "__replica__", "a", "cluster", "g1"},
			[]string{"__name__", "seven", "__replica__", "b", "cluster", "g1"}, // a standby's
		), asV2, from("10.0.0.7:1234"))
		expect.Equal(t, "written", written(w), "7 0 0") // a standby's series count as well: Prometheus compares the sums
		c.expectStored(map[string][]string{
			"g1/a":             {"first", "one", "six"},
			"g2/b":             {"first", "three"},
			"default/10.0.0.7": {"first", "four"}, // five names no group either: c is a standby in this one
		})
		expect.Equal(t, "ING-2: confirmations for the series of three standbys", c.confirms.Load(), 3)
		for _, name := range []string{"g1", "g2", "default"} {
			c.expectStandby(name, fsm.StandbyCounters{Buffered: 1})
		}
	})
}

func TestManySourcesInOneRequest(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		var good, bad []prompb.TimeSeries
		for i := range 300 {
			good = append(good, series(c.now(), "__name__", "m", "__replica__", "r", "cluster", fmt.Sprint("g", i)))
		}
		c.expect(204, bodyV1(t, good...))
		expect.Equal(t, "sources", len(c.batches()), 300)
		// A bad series of each of very many invented sources does not fill the counters, nor the log, with their names.
		for i := range 5000 {
			bad = append(bad, series(c.now(), "x", "nameless", "__replica__", fmt.Sprint("invented-", i), "cluster", "g"))
		}
		c.expect(400, bodyV1(t, bad...))
		g := c.group("g")
		if n := g.Samples.Rejected["missing_name"] + c.group("default").Samples.Rejected["missing_name"]; n != 5000 || len(g.Sources) > 100 {
			t.Errorf("%d samples of %d sources are counted as rejected, want 5000 of at most 100", n, len(g.Sources))
		}
	})
}

// ING-3: a request for several groups is answered 503 and comes again. Its series are counted once, also if the second copy is divided or
// encoded in another way.
func TestRetryOfADividedRequest(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		body := c.both("a", true)
		c.fail(isBatchOf("g2"), errLost)
		c.expect(503, body)
		c.heal()
		c.expect(400, body)
		o := testOptions()
		o.Pairs = append(o.Pairs, wire.Pair{Group: "region", Replica: "zone"}) // from now on this label is removed too
		c.leading().Reload(o)
		c.expect(400, body)
		c.expectSamples("g1", fsm.SampleCounters{Accepted: 1, Duplicate: 2})
		c.expectSamples("g2", fsm.SampleCounters{Accepted: 1, Duplicate: 1, Rejected: map[string]uint64{"missing_name": 2}})
		expect.Equal(t, "stored metadata", c.storedCounts().Metadata, 1)
	})
}

// A panic while one part of a divided body is handled closes the connection, and does not end the process.
func TestPanicInOnePartEndsOnlyItsConnection(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		c.interfere(isA(fsm.KindBatch), func() error { panic("BUG: for this test") })
		defer func() {
			if recover() == nil {
				t.Error("the panic was lost")
			}
			c.heal()
			c.leading().idle()
		}()
		c.leading().post(c.both("a", false))
	})
}

// Two replicas send the same metadata without a name, in any order. One copy is stored.
func TestMetadataWithoutSourceIsStoredOnce(t *testing.T) {
	t.Parallel()
	run(t, 1, func(c *cluster) {
		one, other := metadataV1(t, "m1", "m2", "m3"), metadataV1(t, "m3", "m1", "m2")
		c.expect(204, one, from("10.0.0.1:1"))
		c.expect(204, other, from("10.0.0.2:1"))
		if list := c.batches(); len(list) != 1 || list[0].Flags&fsm.FlagWithoutSource == 0 || !bytes.Equal(list[0].Body, one) {
			t.Fatalf("%d batches", len(list))
		}
		c.expect(204, metadataV1(t, "m4"))
		c.expect(204, one, set("X-Scope-OrgID", "t"))
		raw, err := snappy.Decode(nil, metadataV1(t, "m5"))
		expect.NoError(t, err)
		c.expect(204, snappy.Encode(nil, append([]byte{12 << 3, 7}, raw...))) // behind an unknown field
		expect.Equal(t, "batches: other content and other tenants pass", len(c.batches()), 4)
		c.current("default", "")
	})
}

// Prometheus sends its metadata about once a minute. highlander passes one copy every five minutes, also after an election, so a storage
// that forgets metadata after ten minutes keeps it.
func TestMetadataPassesEveryFiveMinutes(t *testing.T) {
	t.Parallel()
	one, other := metadataV1(t, "m1", "m2"), metadataV1(t, "m2", "m1")
	for name, tt := range map[string]struct {
		source func(*http.Request)
		bodies [][]byte
	}{"two replicas": {query(""), [][]byte{one, other}}, "one server that the URL names": {by("g", "a"), [][]byte{one}}} {
		runCase(t, name, 3, func(c *cluster) {
			const minutes = 60
			var passed []time.Time
			for minute := range minutes {
				for _, body := range tt.bodies {
					before := len(c.batches())
					c.expect(204, body, tt.source)
					if len(c.batches()) > before {
						passed = append(passed, c.now())
					}
				}
				pass(time.Minute + time.Second - 2*time.Second*time.Duration(minute%2))
				if minute%7 == 6 {
					c.elect(minute % 3)
				}
			}
			for i := 1; i < len(passed); i++ {
				if pause := passed[i].Sub(passed[i-1]); pause > 5*time.Minute+time.Second {
					c.Errorf("it passes %v after the last time", pause)
				}
			}
			if n := len(passed); n < minutes/5 || n > minutes/4+1 {
				c.Errorf("it passes %d times in %d minutes", n, minutes)
			}
		})
	}
}

// A source is forgotten to make room for another one. A node that does not know this yet sends the source's buffered requests back to the
// leader. They are dropped after a while.
func TestReturnedRequestsOfForgottenSourceAreDropped(t *testing.T) {
	t.Parallel()
	run(t, 2, func(c *cluster) {
		c.live(20*time.Second, "a", "b", "c")
		c.live(20*time.Second, "a", "c")
		c.nodes[1].down.Store(true)
		c.say("d")
		c.nodes[1].down.Store(false)
		c.live(5*time.Second, "a", "c", "d")
		buffered := func() int64 { return c.group("g").Sources[1].Standby.Buffered }
		if buffered() == 0 {
			t.Fatal("nothing has returned")
		}
		c.live(2*time.Minute, "a", "c", "d")
		expect.Equal(t, "buffered requests of b", buffered(), 0)
	}, func(o *ingest.Options) { o.MaxSources, o.ForgetAfter = 3, time.Minute })
}
