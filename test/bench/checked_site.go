package main

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"github.com/zeebo/xxh3"

	"github.com/highlander-io/highlander/test/expect"
)

const (
	checkedInterval = 15 * time.Second
	// standbyDelay is how much later the second server scrapes each target. It reads the same values.
	standbyDelay = 2 * time.Second
)

// checkedSite has the series of a Kubernetes cluster, with `up`. Each sample follows from its series and the number of
// its scrape, so a storage can check a hundred million of them without keeping any.
type checkedSite struct {
	series  []checkedSeries
	numbers map[uint64]int32 // by the hash of the labels
	start   time.Time
}

type checkedSeries struct {
	labels []byte // encoded
	hash   uint64
	offset int64 // as in kubernetesSeries
	change change
	first  float64
}

func newCheckedSite(series int) *checkedSite {
	site := &checkedSite{numbers: make(map[uint64]int32, series)}
	k := &kubernetes{random: rand.New(rand.NewPCG(1, 2))}
	for node := 0; len(site.series) < series; node++ {
		k.series = k.series[:0]
		k.addNode(node, int64(series))
		var offset int64
		for i, s := range k.series {
			if i == 0 || !slices.Equal(s.target, k.series[i-1].target) {
				offset = checkedInterval.Milliseconds() * int64(len(site.series)) / int64(series)
				site.add(upOf(s), node, offset)
			}
			site.add(s, node, offset)
		}
	}
	site.series = site.series[:series]
	return site
}

func upOf(s kubernetesSeries) kubernetesSeries {
	up := kubernetesSeries{labels: []prompb.Label{{Name: "__name__", Value: "up"}}, change: constant, value: 1}
	for _, l := range s.labels {
		if slices.Contains(s.target, l.Name) || l.Name == "cluster" || l.Name == "prometheus" {
			up.labels = append(up.labels, l)
		}
	}
	return up
}

func (site *checkedSite) add(s kubernetesSeries, node int, offset int64) {
	// A target has one time, so each node gets a kube-state-metrics of its own.
	if slices.ContainsFunc(s.labels, func(l prompb.Label) bool { return l.Value == "kube-state-metrics" }) {
		instance := &s.labels[slices.IndexFunc(s.labels, func(l prompb.Label) bool { return l.Name == "instance" })]
		instance.Value = strings.Replace(instance.Value, "8080", fmt.Sprint(1000+node), 1)
	}
	labels := expect.Value((&prompb.TimeSeries{Labels: s.labels}).Marshal())
	hash := xxh3.Hash(labels)
	site.numbers[hash] = int32(len(site.series))
	site.series = append(site.series, checkedSeries{labels, hash, offset, s.change, s.value})
}

// siteValues computes the values of a site. That is quick if each series is asked for in the order of its scrapes.
type siteValues struct {
	site   *checkedSite
	last   []scrapedValue
	source rand.PCG
	random *rand.Rand
}

type scrapedValue struct {
	scrape int
	value  float64
}

func (site *checkedSite) newValues() *siteValues {
	v := &siteValues{site: site, last: make([]scrapedValue, len(site.series))}
	v.random = rand.New(&v.source)
	return v
}

func (v *siteValues) at(series, scrape int) float64 {
	s, last := &v.site.series[series], &v.last[series]
	if last.scrape == 0 || last.scrape > scrape {
		*last = scrapedValue{0, s.first}
	}
	for ; last.scrape < scrape; last.scrape++ {
		v.source.Seed(s.hash, uint64(last.scrape))
		last.value = s.change(v.random, last.value)
	}
	return last.value
}

// requests lists what a server sends while goesOn allows its next scrape: the time of each request's last sample, and its
// body. Like Prometheus, it divides the series among its shards by hash.
func (site *checkedSite) requests(shards int, delay time.Duration, goesOn func(scrape int) bool) iter.Seq2[time.Time, []byte] {
	return func(yield func(time.Time, []byte) bool) {
		values, raw, samples := site.newValues(), make([][]byte, shards), make([]int, shards)
		var at int64
		var packed []byte
		flush := func(shard int) bool {
			packed = snappy.Encode(packed[:cap(packed)], raw[shard])
			raw[shard] = raw[shard][:0]
			samples[shard] = 0
			return yield(time.UnixMilli(at), slices.Clone(packed))
		}
		for scrape := 0; goesOn(scrape); scrape++ {
			began := site.start.Add(time.Duration(scrape)*checkedInterval + delay).UnixMilli()
			for i := range site.series {
				s := &site.series[i]
				shard := int(s.hash % uint64(shards))
				at = began + s.offset
				raw[shard] = appendSeries(raw[shard], s.labels, values.at(i, scrape), at)
				samples[shard]++
				if samples[shard] == seriesPerRequest && !flush(shard) {
					return
				}
			}
		}
		for shard := range shards {
			if samples[shard] > 0 && !flush(shard) {
				return
			}
		}
	}
}

// appendSeries encodes a series with one sample as prompb does, at a fraction of the cost.
func appendSeries(dst, labels []byte, value float64, at int64) []byte {
	const tagSeries, tagSample, tagValue, tagTime = 0x0a, 0x12, 0x09, 0x10
	sample := make([]byte, 0, 32)
	if value != 0 {
		sample = binary.LittleEndian.AppendUint64(append(sample, tagValue), math.Float64bits(value))
	}
	sample = binary.AppendUvarint(append(sample, tagTime), uint64(at))
	dst = binary.AppendUvarint(append(dst, tagSeries), uint64(len(labels)+2+len(sample)))
	return append(append(append(dst, labels...), tagSample, byte(len(sample))), sample...)
}
