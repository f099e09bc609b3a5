package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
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
}

func newPast(targets, series int, length time.Duration) past {
	to := time.Now().Truncate(time.Minute)
	return past{targets, series, to.Add(-length), to}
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

// timeCommand runs a command that must succeed, and returns its duration and its peak memory in MB.
func timeCommand(s *harness.Stage, program string, args ...string) (took time.Duration, peak int64) {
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
			return time.Since(began), peak / 1e6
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

func flush(s *harness.Stage, vm *harness.VictoriaMetrics) {
	_, err := harness.Get("http://" + vm.Web + "/internal/force_flush")
	expect.NoError(s, err)
}

func inOwnStage(s *harness.Stage, name string, run func(*harness.Stage)) {
	if harness.OnStage(run) != 0 {
		s.Errorf("%s failed", name)
	}
}

// measureVerify times `verify` for a day of 1,000 targets.
func measureVerify(s *harness.Stage, o options) {
	for _, factor := range o.stretches(s) {
		inOwnStage(s, "verify", func(s *harness.Stage) {
			p := newPast(1000, 2, factor*24*time.Hour)
			vm := harness.StartVictoriaMetrics(s)
			p.write(s, vm.WriteURL(), 0, p.from, p.to)
			args := append(p.startPair(s, vm.WriteURL()), "--query-url", vm.Web, "--since", p.from.Format(time.RFC3339))
			flush(s, vm)
			took, peak := timeCommand(s, harness.Binary(s), append([]string{"verify"}, args...)...)
			fmt.Printf("verify, %3.0f hours of 1,000 targets: %5.1f s (aim: 60 s a day), peak RSS %3d MB (aim: 300)\n",
				p.to.Sub(p.from).Hours(), took.Seconds(), peak)
		})
	}
}

// measureRefill times `refill` for an hour of 100,000 series, to the end of its last comparison, beside vmctl.
func measureRefill(s *harness.Stage, o options) {
	const edge = 5 * time.Minute // that the storage has before and after the gap
	for _, factor := range o.stretches(s) {
		inOwnStage(s, "refill", func(s *harness.Stage) {
			p := newPast(100, 1000, factor*time.Hour+2*edge)
			from, to := p.from.Add(edge), p.to.Add(-edge)
			vm := harness.StartVictoriaMetrics(s)
			c := harness.NewCluster(s, 1, harness.Map{"name": "vm", "url": vm.WriteURL()}).Start().WaitReady()
			write := c.Nodes[0].WriteURL() + sourceAQuery
			servers := p.startPair(s, write)
			p.write(s, write, 0, p.from, from)
			p.write(s, write, 0, to, p.to)
			c.WaitDrained("vm")
			flush(s, vm)

			before := c.Destination("vm").Samples.Delivered
			took, peak := timeCommand(s, harness.Binary(s), append([]string{
				"refill", "--yes", "--storage.path", c.Nodes[0].Dir, "--query-url", vm.Web, "--since", p.from.Format(time.RFC3339),
			}, servers...)...)
			samples := uint64(p.targets*p.series) * uint64(to.Sub(from)/pastInterval)
			expect.Equal(s, "the delivered samples", c.Destination("vm").Samples.Delivered-before, samples)
			fmt.Printf("refill, %2.0f hours of 100,000 series: %5.1f s, %.0f samples/s, peak RSS %3d MB (aim: 300)\n",
				to.Sub(from).Hours(), took.Seconds(), float64(samples)/took.Seconds(), peak)
			if factor == 1 {
				compareWithVMCtl(s, servers[1], from, to, took)
			}
		})
	}
}

func compareWithVMCtl(s *harness.Stage, server string, from, to time.Time, own time.Duration) {
	if exec.Command("vmctl", "remote-read", "--help").Run() != nil {
		fmt.Println("no comparison: the vmctl in PATH has no remote-read, which came with 1.85")
		return
	}
	vm := harness.StartVictoriaMetrics(s)
	took, peak := timeCommand(s, "vmctl", "remote-read", "-s", "--disable-progress-bar", "--remote-read-src-addr="+server,
		"--remote-read-use-stream", "--remote-read-step-interval=hour", "--remote-read-filter-time-start="+from.Format(time.RFC3339),
		"--remote-read-filter-time-end="+to.Format(time.RFC3339), "--vm-addr=http://"+vm.Web)
	fmt.Printf("vmctl remote-read, the same hour:    %5.1f s, peak RSS %3d MB; refill has %.2f of its speed (aim: 0.5)\n",
		took.Seconds(), peak, took.Seconds()/own.Seconds())
}
