package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// histogramBounds are the default buckets of Prometheus' client libraries.
var histogramBounds = []float64{.005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

// measureHistograms measures what it costs to deliver native histograms with custom buckets as classic series.
func measureHistograms(s *harness.Stage, o options) {
	const steady, flood, scrapes = 4000, 100_000, 8
	programs := []string{"", harness.ReleaseBinary(s, lastReleaseCommit)} // the first is the binary under test
	onOwnStage(s, func(s *harness.Stage) {
		site, nodes, cpu := newKubernetes(steady, time.Now()), [4]histogramNode{}, [4][]float64{}
		for i := range nodes { // each program gets both forms
			nodes[i] = startHistogramNode(s, programs[i/2])
		}
		for range o.rounds + 1 {
			var all sync.WaitGroup
			for i, n := range nodes {
				all.Go(func() { cpu[i] = append(cpu[i], n.deliver(s, site, scrapes, i%2 == 1)) })
			}
			all.Wait()
		}
		fmt.Printf("CPU for %d histograms that become classic, against the same classic series: %s, aim 1.2; %s: %s\n",
			steady, describeRatios(cpu[0][1:], cpu[1][1:]), lastRelease, describeRatios(cpu[2][1:], cpu[3][1:]))
	})
	site, peaks := newKubernetes(flood, time.Now()), make([]int64, len(programs))
	for i, program := range programs {
		onOwnStage(s, func(s *harness.Stage) {
			n := startHistogramNode(s, program)
			n.deliver(s, site, 1, false)
			peaks[i] = peakRSS(s, []*harness.Process{n.Process}) >> 20
		})
	}
	fmt.Printf("peak RSS for a flood of %d of them: %d MiB, aim 250; %s: %d MiB\n", flood, peaks[0], lastRelease, peaks[1])
}

// histogramNode is a node that receives remote write 2.0, and delivers 1.0.
type histogramNode struct {
	*harness.Node
	write string
}

func startHistogramNode(s *harness.Stage, program string) histogramNode {
	n, sys := startOneNode(s, func(n *harness.Node) { n.Program = program })
	return histogramNode{n, startConverter(s, sys.write+sourceAQuery)}
}

// deliver sends a histogram for each series of the site, at most once a second. It returns the node's CPU time.
func (n histogramNode) deliver(s *harness.Stage, site *kubernetes, scrapes int, isClassic bool) (cpuTime float64) {
	before := cpuSeconds(s, []*harness.Process{n.Process})
	for range scrapes {
		began := time.Now()
		var all []prompb.TimeSeries
		for i := range site.series {
			all = appendHistogram(all, site.series[i].labels, began.UnixMilli(), int64(i), isClassic)
		}
		requests := slices.Collect(slices.Chunk(all, seriesPerRequest))
		sendRequests(s, n.write, 4, len(requests), 0, func(i int) []byte {
			return snappy.Encode(nil, expect.Value((&prompb.WriteRequest{Timeseries: requests[i]}).Marshal()))
		})
		time.Sleep(time.Until(began.Add(time.Second)))
	}
	expect.Eventually(s, "the delivery", func() error {
		time.Sleep(time.Second) // each look costs the node CPU time
		d, err := n.Destination("sink")
		return errorUnless(err == nil && d.Samples.Delivered == d.Samples.Accepted, "samples are not delivered")
	})
	return cpuSeconds(s, []*harness.Process{n.Process}) - before
}

// appendHistogram appends histogram number id in one of its two forms. Its buckets grow with the time.
func appendHistogram(to []prompb.TimeSeries, labels []prompb.Label, at, id int64, isClassic bool) []prompb.TimeSeries {
	labels = slices.DeleteFunc(slices.Clone(labels), func(l prompb.Label) bool { return l.Name == "le" })
	labels = append(labels, prompb.Label{Name: "zone", Value: strconv.FormatInt(id, 10)})
	each, buckets := at/1000%100_000+id%1000, len(histogramBounds)+1
	h := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, CustomValues: histogramBounds, Count: uint64(each) * uint64(buckets),
		Sum: float64(each) * 1.7, PositiveSpans: []histogram.Span{{Length: uint32(buckets)}},
		PositiveBuckets: append([]int64{each}, make([]int64, buckets-1)...),
	}
	if !isClassic {
		return append(to, prompb.TimeSeries{Labels: labels, Histograms: []prompb.Histogram{prompb.FromIntHistogram(at, h)}})
	}
	add := func(suffix string, value float64, le ...prompb.Label) {
		position, _ := slices.BinarySearchFunc(labels, "le", func(l prompb.Label, name string) int {
			return strings.Compare(l.Name, name)
		})
		own := slices.Concat(labels[:position], le, labels[position:])
		own[0].Value += suffix
		to = append(to, prompb.TimeSeries{Labels: own, Samples: []prompb.Sample{{Timestamp: at, Value: value}}})
	}
	for i, bound := range slices.Concat(histogramBounds, []float64{math.Inf(1)}) {
		add("_bucket", float64(each)*float64(i+1), prompb.Label{Name: "le", Value: fmt.Sprint(bound)})
	}
	add("_sum", h.Sum)
	add("_count", float64(h.Count))
	return to
}
