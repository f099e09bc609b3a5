package main

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

var (
	fillSeconds  = flag.Int("fill-seconds", 15, "seconds of each run in the scenarios fills and single")
	olderRelease = flag.String("older", "", "the binary of an older release, for the scenario single")
)

// fleetPace is the number of requests in which a server sends 100,000 samples.
const fleetPace = 100_000 / seriesPerRequest

// fleet makes the requests of a server that scrapes many targets at 100,000 samples a second, in real time. A request
// has two targets, each with its `up`.
type fleet struct {
	traffic
	instances []int // positions of the target's number in the template
	requests  int   // requests of one scrape of all targets
	phase     int   // the request with which the server begins
}

const instanceMark = "########"

func newFleet(series, phase int, replica string) *fleet {
	f := &fleet{requests: series / seriesPerRequest, phase: phase}
	var req prompb.WriteRequest
	for i := range seriesPerRequest {
		labels := seriesLabels(i, replica)
		for k := range labels {
			switch l := &labels[k]; {
			case l.Name == "instance":
				l.Value = fmt.Sprintf("%s:%d", instanceMark, 9100+2*i/seriesPerRequest)
			case l.Name == "job":
				l.Value = "kubernetes-pods"
			case l.Name == "__name__" && i%(seriesPerRequest/2) == 0:
				l.Value = "up"
			}
		}
		sample := prompb.Sample{Value: marker(i), Timestamp: time.Now().UnixMilli()}
		req.Timeseries = append(req.Timeseries, prompb.TimeSeries{Labels: labels, Samples: []prompb.Sample{sample}})
	}
	var err error
	if f.template, err = req.Marshal(); err != nil {
		panic("BUG: " + err.Error())
	}
	for i, at := 0, 0; i < seriesPerRequest; i++ {
		at += bytes.Index(f.template[at:], []byte(instanceMark))
		f.instances = append(f.instances, at)
		at += bytes.Index(f.template[at:], binary.LittleEndian.AppendUint64(nil, math.Float64bits(marker(i))))
		f.values = append(f.values, at)
	}
	return f
}

// request returns request i of a server that began at start.
func (f *fleet) request(start time.Time, i int) []byte {
	raw, target := bytes.Clone(f.template), fmt.Sprintf("%08d", (i+f.phase)%f.requests)
	at := start.Add(time.Duration(i) * time.Second / fleetPace).UnixMilli()
	for k, value := range f.values {
		copy(raw[f.instances[k]:], target)
		binary.LittleEndian.PutUint64(raw[value:], math.Float64bits(float64(1000*k+i+1)+float64(k*i%997)/8))
		binary.PutUvarint(raw[value+timestampOffset:], uint64(at))
	}
	return snappy.Encode(nil, raw)
}

// fleetResult has the costs of a run, without its warm-up.
type fleetResult struct {
	cpu float64 // cores
	p99 time.Duration
}

// sendFleets lets the named servers write for a warm-up, and then for the time that is measured.
func sendFleets(s *harness.Stage, sys system, series int, warmUp time.Duration, names ...string) fleetResult {
	return sendNamedFleets(s, sys, series, warmUp, false, names)
}

// sendNamedFleets is sendFleets for servers that name themselves by labels, or by URL.
func sendNamedFleets(s *harness.Stage, sys system, series int, warmUp time.Duration, byLabels bool, names []string) fleetResult {
	var (
		all    sync.WaitGroup
		mu     sync.Mutex
		waited []time.Duration
	)
	lasts := time.Duration(*fillSeconds) * time.Second
	start, skipped := time.Now().Add(time.Second), int(warmUp.Seconds()*fleetPace)
	for n, name := range names {
		url, replica := sys.write+"?highlander_group=bench&highlander_source="+name, ""
		if byLabels {
			url, replica = sys.write, name
		}
		f := newFleet(series, n*series/seriesPerRequest/3, replica)
		all.Go(func() {
			start := start.Add(time.Duration(n) * 510 * time.Millisecond) // so that the first one is current
			time.Sleep(time.Until(start))
			runAtPace(8, int((warmUp+lasts).Seconds()*fleetPace), fleetPace, func(i int) {
				body, began := f.request(start, i), time.Now()
				sendUntilTaken(s, url, body)
				mu.Lock()
				defer mu.Unlock()
				if i >= skipped {
					waited = append(waited, time.Since(began))
				}
			})
		})
	}
	time.Sleep(time.Until(start.Add(warmUp)))
	before := cpuSeconds(s, sys.processes)
	time.Sleep(lasts)
	used := cpuSeconds(s, sys.processes) - before
	all.Wait()
	slices.Sort(waited)
	return fleetResult{cpu: used / lasts.Seconds(), p99: waited[len(waited)*99/100]}
}

// startOneNode starts a single node that change has configured, with a sink that only counts.
func startOneNode(s *harness.Stage, change func(*harness.Node)) (*harness.Node, system) {
	to := newSink(s)
	to.counting = true
	n := harness.NewNode(s, "n1", harness.Map{"name": "sink", "url": to.url()})
	change(n)
	n.Start().WaitReady()
	return n, system{write: n.WriteURL(), processes: []*harness.Process{n.Process}}
}

func onOwnStage(s *harness.Stage, run func(*harness.Stage)) {
	if harness.OnStage(run) != 0 {
		s.Fatal("a run failed")
	}
}

func withFills(on bool) func(*harness.Node) {
	return func(n *harness.Node) {
		n.Set("sources", "fill", on)
		n.Set("standby", "buffer_bytes", "2GiB")
	}
}

// measureFills compares a healthy pair with and without fills, and with a vmagent that takes both servers.
func measureFills(s *harness.Stage, _ options) {
	for _, series := range []int{100_000, 1_000_000} {
		warmUp := 3*time.Duration(series/100_000)*time.Second + 2*time.Second
		var agent, off, on fleetResult
		var table, rssOff, rssOn, filled float64
		onOwnStage(s, func(s *harness.Stage) {
			to := newSink(s)
			to.counting = true
			agent = sendFleets(s, startVMAgent(false)(s, to), series, 2*time.Second, "a", "b")
		})
		onOwnStage(s, func(s *harness.Stage) {
			n, sys := startOneNode(s, withFills(false))
			off = sendFleets(s, sys, series, 5*time.Second, "a", "b")
			rssOff = float64(peakRSS(s, sys.processes))
			n.Kill()
		})
		onOwnStage(s, func(s *harness.Stage) {
			n, sys := startOneNode(s, withFills(true))
			on = sendFleets(s, sys, series, warmUp, "a", "b")
			m, err := n.Metrics()
			expect.NoError(s, err)
			table, filled = m.Sum("highlander_fill_table_bytes"), m.Sum("highlander_source_samples_filled_total")
			rssOn = float64(peakRSS(s, sys.processes))
		})
		fmt.Printf("a pair at 2 × 100,000 samples/s with %d series, one node: %.0f fills\n", series, filled)
		fmt.Printf("  CPU against vmagent (%.3f cores): %.2f, aim 0.75; without fills %.2f\n", agent.cpu, on.cpu/agent.cpu, off.cpu/agent.cpu)
		fmt.Printf("  p99 of a response: %v against %v without fills: %.2f, aim 1.5\n",
			on.p99.Round(10*time.Microsecond), off.p99.Round(10*time.Microsecond), on.p99.Seconds()/off.p99.Seconds())
		fmt.Printf("  bytes for each series: %.0f in the table, aim 100; %.0f more peak RSS\n\n", table/float64(series), (rssOn-rssOff)/float64(series))
	}
}

// measureSingleSource compares the CPU time for a group without a standby with that of the release that -older names,
// or else with fills switched off.
func measureSingleSource(s *harness.Stage, o options) {
	base, name := withFills(false), "sources.fill: false"
	if *olderRelease != "" {
		base, name = func(n *harness.Node) { n.Program = *olderRelease }, *olderRelease
	}
	for range o.rounds {
		var cpu [2]float64
		for i, change := range []func(*harness.Node){base, withFills(true)} {
			onOwnStage(s, func(s *harness.Stage) {
				_, sys := startOneNode(s, change)
				cpu[i] = sendFleets(s, sys, 100_000, 2*time.Second, "a").cpu
			})
		}
		fmt.Printf("a single source at 100,000 samples/s: CPU against %s (%.3f cores): %.2f, aim 1.0\n", name, cpu[0], cpu[1]/cpu[0])
	}
}
