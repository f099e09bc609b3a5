package main

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// stretches are the factors by which the scenarios verify and refill lengthen their periods.
func (o options) stretches(s *harness.Stage) (factors []time.Duration) {
	for factor := range strings.SplitSeq(o.stretch, ",") {
		n, err := strconv.Atoi(factor)
		expect.NoError(s, err)
		factors = append(factors, time.Duration(n))
	}
	return factors
}

const pastInterval = 15 * time.Second

// past is what a pair of servers has scraped. Each target has `up`, and counters that grow at their own rates.
type past struct {
	targets, series int
	from, to        time.Time
	// rename changes the labels of the nth series, which is no `up`. It may be nil.
	rename func(n int, name, path *string)
}

func newPast(targets, series int, length time.Duration) past {
	to := time.Now().Truncate(time.Minute)
	return past{targets: targets, series: series, from: to.Add(-length), to: to}
}

// write sends the scrapes of a period to a receiver. The second server scrapes 6 s after the first.
func (p past) write(s *harness.Stage, url string, server int, from, to time.Time) {
	const piece, seriesPerBody = 30 * time.Minute, 1000
	for ; from.Before(to); from = from.Add(piece) {
		var request prompb.WriteRequest
		for n := range p.targets * p.series {
			request.Timeseries = append(request.Timeseries, p.seriesOf(n, server, from, min(piece, to.Sub(from))))
			if len(request.Timeseries) == seriesPerBody || n == p.targets*p.series-1 {
				sendUntilTakenBy(s, http.DefaultClient, url, snappy.Encode(nil, expect.Value(request.Marshal())))
				request.Timeseries = request.Timeseries[:0]
			}
		}
	}
}

func (p past) seriesOf(n, server int, from time.Time, length time.Duration) prompb.TimeSeries {
	target, metric := n/p.series, n%p.series
	name := fmt.Sprintf("app_work_%d_total", metric/10)
	set := []prompb.Label{
		{Name: "__name__", Value: name}, {Name: "instance", Value: fmt.Sprintf("10.0.%d.%d:8080", target/250, target%250)},
		{Name: "job", Value: fmt.Sprint("app-", target%20)}, {Name: "path", Value: fmt.Sprint("/api/v1/things/", metric%10)},
	}
	if metric == 0 {
		set[0].Value, set = "up", set[:3]
	} else if p.rename != nil {
		p.rename(n, &set[0].Value, &set[3].Value)
	}
	series := prompb.TimeSeries{Labels: set}
	offset := (time.Duration(target)*7*time.Millisecond + time.Duration(server)*6*time.Second) % pastInterval
	noise := rand.New(rand.NewPCG(uint64(n), uint64(from.Unix())))
	for at := from.Add(offset); at.Before(from.Add(length)); at = at.Add(pastInterval) {
		value := float64(int(at.Sub(p.from).Seconds())*(metric%7) + noise.IntN(1+5*(metric%7)))
		if metric == 0 {
			value = 1
		}
		series.Samples = append(series.Samples, prompb.Sample{Timestamp: at.UnixMilli(), Value: value})
	}
	return series
}

// startPair returns the flags that name two real servers with this past.
func (p past) startPair(s *harness.Stage, writeURL string) (flags []string) {
	for server, name := range []string{"a", "b"} {
		prometheus := harness.StartPrometheus(s, harness.PrometheusOptions{
			Name: name, Labels: map[string]string{"__replica__": name}, WriteURL: writeURL,
		})
		p.write(s, prometheus.ReceiveURL(), server, p.from, p.to)
		flags = append(flags, "--prometheus", "http://"+prometheus.Web)
	}
	return flags
}

// commandCost is what one run of a command has taken.
type commandCost struct {
	took, cpu time.Duration
	peakMB    int64
}

func (c commandCost) String() string {
	return fmt.Sprintf("%.1f s, %.1f s of CPU, peak RSS %d MB", c.took.Seconds(), c.cpu.Seconds(), c.peakMB)
}

// timeCommand runs a command that must succeed.
func timeCommand(s *harness.Stage, program string, args ...string) commandCost {
	var peak int64
	var output bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &output, &output
	began := time.Now()
	expect.NoError(s, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for { // the peak that the kernel reports at the end would include this process, from before the exec
		select {
		case err := <-ended:
			if err != nil {
				s.Fatalf("%s %s: %v\n%s", program, args[0], err, output.Bytes())
			}
			return commandCost{time.Since(began), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), peak / 1e6}
		case <-time.After(50 * time.Millisecond):
			peak = max(peak, highWaterMark(cmd.Process.Pid))
		}
	}
}

// highWaterMark returns the peak resident memory of a process in bytes, or 0 once it has exited.
func highWaterMark(pid int) (bytes int64) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes << 10
}

func inOwnStage(s *harness.Stage, name string, run func(*harness.Stage)) {
	if harness.OnStage(run) != 0 {
		s.Errorf("%s failed", name)
	}
}

// queryMeter is a proxy that counts what a command reads from a storage, as it is on the wire.
type queryMeter struct {
	url            string
	queries, bytes atomic.Int64
}

func startQueryMeter(s *harness.Stage, vm *harness.VictoriaMetrics) *queryMeter {
	m := &queryMeter{}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: vm.Web})
	proxy.ModifyResponse = func(response *http.Response) error {
		m.queries.Add(1)
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(response.Body, m), response.Body}
		return nil
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise a quick response closes the request's body while the proxy still reads it.
		expect.NoError(s, http.NewResponseController(w).EnableFullDuplex())
		proxy.ServeHTTP(w, r)
	}))
	s.Cleanup(server.Close)
	m.url = server.URL
	return m
}

func (m *queryMeter) Write(p []byte) (int, error) {
	m.bytes.Add(int64(len(p)))
	return len(p), nil
}

func (m *queryMeter) String() string {
	megabytes := float64(m.bytes.Load()) / 1e6
	return fmt.Sprintf("%d queries with %.1f MB, which take %.0f s at 2 Mbit/s", m.queries.Load(), megabytes, 8*megabytes/2)
}

// measureVerify times `verify` for a day of 1,000 targets in 20 jobs, with one metric in each job and with a hundred.
func measureVerify(s *harness.Stage, o options) {
	for _, factor := range o.stretches(s) {
		many := newPast(1000, 3, factor*24*time.Hour)
		many.rename = func(n int, name, _ *string) { *name = fmt.Sprintf("app_work_%d_%d_total", n/3/20, n%3) }
		inOwnStage(s, "verify", func(s *harness.Stage) { timeVerify(s, many, "2,000") })
		inOwnStage(s, "verify", func(s *harness.Stage) { timeVerify(s, newPast(1000, 2, factor*24*time.Hour), "20") })
	}
}

func timeVerify(s *harness.Stage, p past, pairs string) {
	vm := harness.StartVictoriaMetrics(s)
	p.write(s, vm.WriteURL(), 0, p.from, p.to)
	meter := startQueryMeter(s, vm)
	args := append(p.startPair(s, vm.WriteURL()), "--query-url", meter.url, "--since", p.from.Format(time.RFC3339))
	expect.NoError(s, vm.Flush())
	cost := timeCommand(s, harness.Binary(s), append([]string{"verify"}, args...)...)
	fmt.Printf("verify, %.0f hours of 1,000 targets with %s pairs of job and metric: %s (aims: 120 s a day, 300 MB); %s\n",
		p.to.Sub(p.from).Hours(), pairs, cost, meter)
}

// measureRefill times `refill` to the end of its last comparison: for an hour of 100,000 series beside vmctl, and for one
// instance as large as the kube-state-metrics of a large cluster.
func measureRefill(s *harness.Stage, o options) {
	const edge = 5 * time.Minute
	for _, factor := range o.stretches(s) {
		inOwnStage(s, "refill", func(s *harness.Stage) {
			p := newPast(100, 1000, factor*time.Hour+2*edge)
			if server, took := timeRefill(s, p, edge); factor == 1 {
				compareWithVMCtl(s, server, p.from.Add(edge), p.to.Add(-edge), took)
			}
		})
	}
	inOwnStage(s, "refill", func(s *harness.Stage) {
		p := newPast(1, 300_000, 11*time.Minute)
		p.rename = func(n int, name, path *string) { // one metric has a tenth of all series
			*name, *path = fmt.Sprint("kube_state_", max(n%100, 9)), fmt.Sprintf("pod-%08x", uint32(n)*2654435761)
		}
		timeRefill(s, p, 3*time.Minute)
	})
}

// timeRefill refills all of a past but its edges, which the storage has. It returns the URL of a server.
func timeRefill(s *harness.Stage, p past, edge time.Duration) (server string, took time.Duration) {
	from, to := p.from.Add(edge), p.to.Add(-edge)
	vm := harness.StartVictoriaMetrics(s)
	c := harness.NewCluster(s, 1, harness.Map{"name": "vm", "url": vm.WriteURL()}).Start().WaitReady()
	write := c.Nodes[0].WriteURL() + sourceAQuery
	servers := p.startPair(s, write)
	p.write(s, write, 0, p.from, from)
	p.write(s, write, 0, to, p.to)
	c.WaitDrained("vm")
	expect.NoError(s, vm.Flush())

	meter := startQueryMeter(s, vm)
	before := c.Destination("vm").Samples.Delivered
	cost := timeCommand(s, harness.Binary(s), append([]string{
		"refill", "--yes", "--storage.path", c.Nodes[0].Dir, "--query-url", meter.url, "--since", p.from.Format(time.RFC3339),
	}, servers...)...)
	samples := uint64(p.targets*p.series) * uint64(to.Sub(from)/pastInterval)
	expect.Equal(s, "the delivered samples", c.Destination("vm").Samples.Delivered-before, samples)
	fmt.Printf("refill, %s of %d series in each of %d instances: %s (aim: 300 MB), %.0f samples/s; %s\n",
		to.Sub(from), p.series, p.targets, cost, float64(samples)/cost.took.Seconds(), meter)
	return servers[1], cost.took
}

func compareWithVMCtl(s *harness.Stage, server string, from, to time.Time, own time.Duration) {
	if exec.Command("vmctl", "remote-read", "--help").Run() != nil {
		fmt.Println("no comparison: the vmctl in PATH has no remote-read, which came with 1.85")
		return
	}
	vm := harness.StartVictoriaMetrics(s)
	cost := timeCommand(s, "vmctl", "remote-read", "-s", "--disable-progress-bar", "--remote-read-src-addr="+server,
		"--remote-read-use-stream", "--remote-read-step-interval=hour", "--remote-read-filter-time-start="+from.Format(time.RFC3339),
		"--remote-read-filter-time-end="+to.Format(time.RFC3339), "--vm-addr=http://"+vm.Web)
	fmt.Printf("vmctl remote-read, the same hour: %s; refill has %.2f of its speed (aim: 0.5)\n",
		cost, cost.took.Seconds()/own.Seconds())
}
