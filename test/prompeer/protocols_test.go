package prompeer

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	remoteapi "github.com/prometheus/client_golang/exp/api/remote"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

const (
	v1 = remoteapi.WriteV1MessageType
	v2 = remoteapi.WriteV2MessageType
)

// waitEqualContent waits until the receiver's database equals the wanted one, which must have the given number of entries.
func waitEqualContent(t *testing.T, entries int, want func() databaseContent, r *receiver) {
	t.Helper()
	expect.Eventually(t, "equal databases", func() error {
		want := want()
		if len(want) != entries {
			return fmt.Errorf("%d entries to compare with, want %d", len(want), entries)
		}
		if diff := differences(want, readDatabase(t, r.db)); diff != "" {
			return errors.New(diff)
		}
		return nil
	})
}

// Samples pass highlander unchanged, in each protocol, and whether the source names itself by URL or labels. The same sender also writes
// directly to a second receiver, and both receivers must have the same samples. So data that Prometheus itself does not transfer is not
// expected. Where highlander converts 2.0 to 1.0, the receiver must have what the sender has, with custom buckets as classic series.
func TestReceiverGetsWhatTheSenderHas(t *testing.T) {
	t.Parallel()
	both := []remoteapi.WriteMessageType{v1, v2}
	only1 := []remoteapi.WriteMessageType{v1}
	tests := []struct {
		name         string
		in, out      remoteapi.WriteMessageType
		receives     []remoteapi.WriteMessageType
		byLabels     bool
		converted    bool
		requestsOf20 bool
	}{
		{"1.0 to 1.0", v1, v1, only1, false, false, false},
		{"1.0 to 1.0, replica label removed", v1, v1, only1, true, false, false},
		{"2.0 to 2.0", v2, v2, both, false, false, true},
		{"2.0 to 2.0, replica label removed", v2, v2, both, true, false, true},
		{"2.0 to a destination of 1.0", v2, v1, only1, false, true, false},
		{"2.0 to a receiver without 2.0", v2, v2, only1, false, true, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			r := newReceiver(t, tt.receives...)
			c := harness.NewCluster(t, 1, r.destination(tt.out)).Start().WaitReady()
			n := c.Nodes[0]
			external, address := labels.EmptyLabels(), n.WriteURL()+"?highlander_group=g&highlander_source=a"
			if tt.byLabels {
				external, address = labels.FromStrings("__replica__", "a", "cluster", "prod"), n.WriteURL()
			}
			entries := 5000 // Prometheus does not send the 400 histograms with custom buckets by 1.0
			var s *sender
			var want func() databaseContent
			if tt.converted {
				s = newSender(t, tt.in, external, address)
				entries += 400 * (len(tsdbutil.GenerateTestCustomBucketsHistogram(0).CustomValues) + 3) // +Inf, sum, count
				want = func() databaseContent { return withClassicBuckets(t, s) }
			} else {
				direct := newReceiver(t, tt.receives...)
				s = newSender(t, tt.in, external, address, direct.url())
				want = func() databaseContent { return readDatabase(t, direct.db).withoutText(`__replica__="a", `) }
				if tt.out == v2 {
					entries += 400
				}
			}
			s.appendSamples(t, time.Now().Add(time.Second), 0, 200)
			waitEqualContent(t, entries, want, r)
			if got := len(r.requestsOf20()) > 0; got != tt.requestsOf20 {
				t.Errorf("the receiver got requests of 2.0: %v, want %v", got, tt.requestsOf20)
			}
			if tt.requestsOf20 {
				checkMetadataArrived(t, r)
			}
			c.WaitDrained("lts")
			if dropped := c.Destination("lts").Samples.Dropped; tt.converted && len(dropped) > 0 {
				t.Errorf("samples count as dropped: %v", dropped)
			}
		})
	}
}

// withClassicBuckets returns the sender's database, with its custom buckets as Prometheus converts them.
func withClassicBuckets(t *testing.T, s *sender) databaseContent {
	t.Helper()
	sent := readDatabase(t, s.db)
	maps.DeleteFunc(sent, func(key, _ string) bool { return strings.Contains(key, `custom`) })
	q := expect.Value(s.db.Querier(math.MinInt64, math.MaxInt64))
	defer q.Close()
	set := q.Select(t.Context(), true, nil, labels.MustNewMatcher(labels.MatchRegexp, "__name__", "custom.*"))
	for set.Next() {
		for it := set.At().Iterator(nil); it.Next() != chunkenc.ValNone; {
			at, h := it.AtFloatHistogram(nil)
			add := func(name labels.Labels, v float64) error {
				sent[entryKey(name.String(), at)] = "float " + formatBits(v)
				return nil
			}
			expect.NoError(t, histogram.ConvertNHCBToClassic(h, set.At().Labels(), labels.NewBuilder(labels.New()), "", nil, add))
		}
	}
	return sent
}

func TestSenderOfVersion1ReachesAReceiverOfOnlyVersion2(t *testing.T) {
	t.Parallel()
	r, direct := newReceiver(t, v2), newReceiver(t, v1)
	c := harness.NewCluster(t, 1, r.destination(v2)).Start().WaitReady()
	address := c.Nodes[0].WriteURL() + "?highlander_group=g&highlander_source=a"
	s := newSender(t, v1, labels.EmptyLabels(), address, direct.url())
	s.appendSamples(t, time.Now().Add(time.Second), 0, 200)
	waitEqualContent(t, 5000, func() databaseContent { return readDatabase(t, direct.db) }, r)
}

// checkMetadataArrived requires that the type, help and unit of the counters arrived with their series.
func checkMetadataArrived(t *testing.T, r *receiver) {
	t.Helper()
	for _, req := range r.requestsOf20() {
		for _, ts := range req.Timeseries {
			m := ts.Metadata
			if m.Type == writev2.Metadata_METRIC_TYPE_COUNTER && req.Symbols[m.HelpRef] == "Requests so far." && req.Symbols[m.UnitRef] == "requests" {
				return
			}
		}
	}
	t.Error("no metadata arrived")
}

// The storage is a TSDB that refuses samples which are out of order. The leader dies while samples are delivered. No sample is missing, and
// repeated samples that the TSDB refuses do not become dead letters.
func TestLeaderDeathLeavesTSDBComplete(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, v1, v2)
	c := harness.NewCluster(t, 3, r.destination(v2)).Start().WaitReady()
	followers := c.Followers()
	direct := newReceiver(t, v1, v2)
	s := newSender(t, v2, labels.EmptyLabels(), followers[0].WriteURL()+"?highlander_group=g&highlander_source=a", direct.url())
	base := time.Now().Add(time.Second)
	s.appendSamples(t, base, 0, 200)
	leader := c.Leader()
	leader.Kill()
	s.appendSamples(t, base, 200, 200)
	c.Leader()
	s.appendSamples(t, base, 400, 200)
	leader.Start().WaitReady()
	waitEqualContent(t, 16200, func() databaseContent { return readDatabase(t, direct.db) }, r)
	c.WaitDrained("lts")
	c.WaitCounters()
	d := c.Destination("lts")
	if d.Samples.DeadLetter != 0 {
		t.Errorf("%d dead letters: %+v", d.Samples.DeadLetter, d)
	}
}
