package egress_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/test/expect"
)

// scrapeBothForms commits a scrape of some histograms, each with ten classic series.
func (c *cluster) scrapeBothForms(histograms, shards int) {
	at, lists, n := time.Now().UnixMilli(), make([][]prompb.TimeSeries, shards), 0
	add := func(s prompb.TimeSeries) { lists[n%shards], n = append(lists[n%shards], s), n+1 }
	for _, name := range names("h", histograms) {
		add(customBuckets(name, at, 1, 2, 3, 4, 5, 6, 7))
		add(floatSample(name+"_count", at, 8))
		add(floatSample(name+"_sum", at, 9))
		for i, le := range []string{"1.0", "2.0", "3.0", "4.0", "5.0", "6.0", "7.0", "+Inf"} {
			bucket := floatSample(name+"_bucket", at, float64(i+1))
			bucket.Labels = append(bucket.Labels, prompb.Label{Name: "le", Value: le})
			add(bucket)
		}
	}
	for _, list := range lists {
		c.writeAs(wire.V2, list...)
	}
}

// A request grows when its histograms are converted, and is then divided into parts that are sent at the same time.
func TestDividedRequestSendsEachSampleOfBothFormsOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		histograms, shards, scrapesInOutage, samplesPerSend int
		isRegrouped                                         bool // the leader begins only after the outage
	}{
		"a regrouped backlog":        {60, 4, 30, 50_000, true},
		"joined batches that fail":   {60, 4, 6, 50_000, false},
		"a short outage":             {400, 4, 6, 50_000, false},
		"one histogram fills a part": {1, 4, 30, 100, true},
	} {
		for _, message := range []string{config.MessageV1, config.MessageV2} {
			run(t, name+", "+message, func(t *testing.T) {
				got, ends := contents{}, time.Now().Add(time.Duration(2+tt.scrapesInOutage)*15*time.Second)
				c, s := newRig(t, func(w *write) answer {
					if left := time.Until(ends); left > 0 && left <= time.Duration(tt.scrapesInOutage)*15*time.Second {
						return answer{status: 503}
					}
					got.accept(w)
					if w.protocol == wire.V2 {
						return ok
					}
					return answer{status: 204, header: map[string]string{"X-Server-Hostname": "vm"}}
				})
				s.latency = 100 * time.Millisecond
				d, scrapes := withDefaults(), 3+tt.scrapesInOutage
				d.QueueConfig.MaxSamplesPerSend = tt.samplesPerSend
				if message == config.MessageV2 {
					d.ProtobufMessage, d.ConvertNHCBToClassic, d.AcceptsRepeats = message, true, config.RepeatsAccepted
				}
				for n := range scrapes {
					if n == map[bool]int{true: scrapes - 1}[tt.isRegrouped] {
						c.lead(c.egress(d))
					}
					c.scrapeBothForms(tt.histograms, tt.shards)
					time.Sleep(15 * time.Second)
				}
				c.drained(t, "lts")
				sent, stored := 0, 0
				for _, list := range got {
					sent, stored = sent+len(list), stored+len(slices.Compact(slices.Sorted(slices.Values(list))))
				}
				expect.Equal(t, "samples", stored, scrapes*tt.histograms*10)
				expect.Equal(t, "samples that were sent twice", sent-stored, 0)
			})
		}
	}
}

// Prometheus attaches exemplars to the native form, whose samples are left out if the classic form came first.
func TestExemplarsOfBothFormsArriveInVersion2(t *testing.T) {
	for hasEnded, want := range map[bool]string{
		false: "[1@1 1@2 1@2 #0.5]",
		true:  "[1@1 1@2 stale@3]", // the storage would refuse the repeat
	} {
		run(t, fmt.Sprint("the bucket has ended: ", hasEnded), func(t *testing.T) {
			got := contents{}
			c, _ := newRig(t, got.accept)
			d := toV2("lts")
			d.ConvertNHCBToClassic = true
			c.lead(c.egress(d))
			native, bucket := customBuckets("h", 2, 1), floatSample("h_bucket", 2, 1)
			native.Exemplars = []prompb.Exemplar{{Value: 0.5, Timestamp: 2}}
			bucket.Labels = append(bucket.Labels, prompb.Label{Name: "le", Value: "1.0"})
			if hasEnded {
				bucket.Samples = append(bucket.Samples, prompb.Sample{Timestamp: 3, Value: staleNaN})
			}
			for _, batch := range [][]prompb.TimeSeries{{customBuckets("h", 1, 1)}, {bucket, floatSample("h_sum", 2, 9)}, {native}} {
				c.writeAs(wire.V2, batch...)
				c.drained(t, "lts")
			}
			expect.Equal(t, "the bucket with the exemplar", fmt.Sprint(got["h_bucket 1.0"]), want)
			expect.Equal(t, "a series without one", fmt.Sprint(got["h_sum"]), "[9@1 9@2]")
		})
	}
}

func TestBothFormsAreSentOnceAfterAClockWasAhead(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got := contents{}
		c, _ := newRig(t, got.accept)
		c.lead(c.egress(to("lts")))
		now := time.Now().UnixMilli()
		for _, at := range []int64{now + 2*time.Hour.Milliseconds(), now, now + 15_000, now + 30_000} {
			c.writeAs(wire.V2, customBuckets("h", at, 1))
			c.writeAs(wire.V2, floatSample("h_sum", at, 9))
			c.drained(t, "lts")
		}
		expect.Equal(t, "samples of h_sum", len(got["h_sum"]), 4)
	})
}

// The storage has been replaced, and the source sends its last 40 minutes again, one form after the other.
func TestBothFormsThatAreSentAgainArrive(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got := contents{}
		c, _ := newRig(t, got.accept)
		c.lead(c.egress(to("lts")))
		const scrapes = 40
		began := time.Now().Add(-scrapes * time.Minute)
		at := func(n int) int64 { return began.Add(time.Duration(n) * time.Minute).UnixMilli() }
		for n := range scrapes {
			c.writeAs(wire.V2, customBuckets("h", at(n), 1))
			c.writeAs(wire.V2, floatSample("h_sum", at(n), 9))
		}
		c.drained(t, "lts")
		expect.Equal(t, "samples of h_sum at first", len(got["h_sum"]), scrapes)
		clear(got)
		for n := range scrapes {
			c.writeAs(wire.V2, floatSample("h_sum", at(n), 9))
		}
		for n := range scrapes {
			c.writeAs(wire.V2, customBuckets("h", at(n), 1))
		}
		c.drained(t, "lts")
		times := map[string]bool{}
		for _, sample := range got["h_sum"] {
			_, at, _ := strings.Cut(sample, "@")
			times[at] = true
		}
		expect.Equal(t, "scrapes of h_sum", len(times), scrapes)
	})
}

func TestFormThatIsFarAheadInABacklogHasItsCopies(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got := contents{}
		c, _ := newRig(t, got.accept)
		c.lead(c.egress(to("lts")))
		const scrapes = 40
		began := time.Now().Add(-scrapes * time.Minute)
		at := func(n int) int64 { return began.Add(time.Duration(n) * time.Minute).UnixMilli() }
		for n := range scrapes {
			c.writeAs(wire.V2, customBuckets("h", at(n), 1))
		}
		for n := range scrapes {
			c.writeAs(wire.V2, floatSample("h_sum", at(n), 9))
		}
		c.drained(t, "lts")
		expect.Equal(t, "samples of h_sum", len(got["h_sum"]), scrapes)
	})
}

func TestBucketsArriveAlthoughAClassicSeriesWasAheadOfTheFirstCustomBuckets(t *testing.T) {
	for _, histograms := range []int{1, 20} { // of 20, single samples show that the whole batch is refused
		run(t, fmt.Sprint(histograms, " histograms"), func(t *testing.T) {
			c, s := newRig(t, likePrometheus)
			c.lead(c.egress(to("lts")))
			scrape := func(form func(name string) prompb.TimeSeries) {
				var list []prompb.TimeSeries
				for _, name := range names("h", histograms) {
					list = append(list, form(name))
				}
				c.writeAs(wire.V2, list...)
				c.drained(t, "lts")
			}
			for _, at := range []int64{1, 2} {
				scrape(func(name string) prompb.TimeSeries { return floatSample(name+"_sum", at, 9) })
			}
			for _, at := range []int64{1, 2} {
				scrape(func(name string) prompb.TimeSeries { return customBuckets(name, at) })
			}
			expect.Equal(t, "samples of _sum, _count and +Inf", s.count(), 2*3*histograms)
		})
	}
}

func TestRepeatedCustomBucketsAreNotOfferedBucketByBucket(t *testing.T) {
	run(t, "", func(t *testing.T) {
		c, s := newRig(t, likePrometheus)
		scrape := func(at int64) {
			var list []prompb.TimeSeries
			for _, name := range names("h", 100) {
				list = append(list, customBuckets(name, at))
			}
			c.writeAs(wire.V2, list...)
			c.drained(t, "lts")
		}
		stop := c.lead(c.egress(to("lts")))
		scrape(1)
		scrape(2)
		stop()
		before := s.requests()
		c.lead(c.egress(to("lts")))
		scrape(1)
		expect.Equal(t, "the batch, 8 probes, and 3 series of 2 histograms", s.requests()-before, 1+8+2*3)
	})
}

// inOrderByBucket is a storage without a window that stores all or nothing, and tells buckets apart.
func inOrderByBucket() func(*write) answer {
	newest := map[string]int{}
	return func(w *write) answer {
		got := contents{}
		got.accept(w)
		next := maps.Clone(newest)
		for series, samples := range got {
			for _, sample := range samples {
				_, text, _ := strings.Cut(sample, "@")
				at := expect.Value(strconv.Atoi(text))
				if at < next[series] {
					return answer{status: http.StatusBadRequest, body: "out of order sample"}
				}
				next[series] = at
			}
		}
		newest = next
		return ok
	}
}

// Prometheus 2 has written le="1", so the storage takes le="1.0" for a new series.
func TestBucketsWithAnotherSpellingAreNotOfferedOneByOne(t *testing.T) {
	run(t, "", func(t *testing.T) {
		c, s := newRig(t, inOrderByBucket())
		c.lead(c.egress(to("lts")))
		var classic, custom []prompb.TimeSeries
		for _, name := range names("h", 100) {
			all := floatSample(name+"_bucket", 2, 1)
			all.Labels = append(all.Labels, prompb.Label{Name: "le", Value: "+Inf"})
			classic = append(classic, floatSample(name+"_sum", 2, 9), floatSample(name+"_count", 2, 1), all)
			custom = append(custom, customBuckets(name, 1, 1))
		}
		c.writeAs(wire.V2, classic...)
		c.drained(t, "lts")
		before := s.requests()
		c.writeAs(wire.V2, custom...)
		c.drained(t, "lts")
		expect.Equal(t, "the batch, 8 probes, and 4 series of 16 histograms", s.requests()-before, 1+8+16*4)
	})
}

func TestClassicFormIsSentOnceIfItIsPlannedBeforeTheFirstCustomBuckets(t *testing.T) {
	run(t, "", func(t *testing.T) {
		got := contents{}
		c, _ := newRig(t, got.accept)
		c.writeAs(wire.V2, floatSample("h_sum", 1, 9))
		c.writeAs(wire.V2, customBuckets("h", 1))
		c.deliver(t, to("lts"))
		expect.Equal(t, "h_sum", fmt.Sprint(got["h_sum"]), "[9@1]")
	})
}

func TestLateBatchesOfBothForms(t *testing.T) {
	for name, tt := range map[string]struct {
		source  string
		samples int
	}{
		"a standby's are sent once": {"b", 2},
		"a refill's are all sent":   {"", 3},
	} {
		run(t, name, func(t *testing.T) {
			got := contents{}
			c, _ := newRig(t, got.accept)
			c.operate(&fsm.Retention{MaxBytes: 1 << 30})
			now := time.Now().UnixMilli()
			c.writeAs(wire.V2, floatSample("up", now, 1))
			d := to("lts")
			d.ConvertNHCBToClassic = true
			c.deliver(t, d)
			for _, s := range []prompb.TimeSeries{
				customBuckets("h", now-3000, 1), floatSample("h_count", now-3000, 2), floatSample("h_count", now-2000, 2),
			} {
				raw := expect.Value((&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{s}}).Marshal())
				c.operate(&fsm.LateBatch{Batch: fsm.Batch{
					Group: fsm.GroupID{Name: "g"}, Source: tt.source, Part: 1, Parts: 1, Protocol: wire.V1, Time: now,
					Counts: expect.Value(scan(raw, wire.V1, wire.DefaultMaxStored)), Body: wire.Compress(nil, raw),
				}})
			}
			c.drained(t, "lts")
			expect.Equal(t, "samples of h_count", len(got["h_count"]), tt.samples)
		})
	}
}
