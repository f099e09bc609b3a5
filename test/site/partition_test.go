package site

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/badlink"
	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

// scrapingAgent is a vmagent that scrapes an exporter every two seconds.
type scrapingAgent struct {
	t        *testing.T
	process  *harness.Process
	file     string
	exporter string
	scraper  int
}

func startScrapingAgent(t *testing.T, exporter string, scraper int, writeURL string) *scrapingAgent {
	a := &scrapingAgent{t: t, file: filepath.Join(t.TempDir(), "scrape.yml"), exporter: exporter, scraper: scraper}
	a.writeConfig("", "pod-1")
	a.process, _ = harness.StartVMAgent(t, writeURL, "-promscrape.config="+a.file)
	return a
}

func (a *scrapingAgent) writeConfig(externalLabels, pod string) {
	const text = `{global: {scrape_interval: 2s, external_labels: {%s}}, scrape_configs: [{job_name: clock,
  params: {scraper: ["%d"]}, static_configs: [{targets: [%q]}], relabel_configs: [{target_label: instance, replacement: %s}]}]}`
	expect.NoError(a.t, os.WriteFile(a.file, fmt.Appendf(nil, text, externalLabels, a.scraper, a.exporter, pod), 0o644))
}

func (a *scrapingAgent) reload(externalLabels, pod string) {
	a.writeConfig(externalLabels, pod)
	expect.NoError(a.t, a.process.Signal(syscall.SIGHUP))
}

// exportSamples returns the times of all samples that match a selector, repeats included, by the result of sortBy.
func exportSamples(t *testing.T, v *harness.VictoriaMetrics, selector string, sortBy func(value float64) int) map[int][]int64 {
	expect.NoError(t, v.Flush())
	times := map[int][]int64{}
	for line := range strings.Lines(expect.Value(harness.Get("http://" + v.Web + "/api/v1/export?match[]=" + url.QueryEscape(selector)))) {
		var series struct {
			Values     []float64
			Timestamps []int64
		}
		expect.NoError(t, json.Unmarshal([]byte(line), &series))
		for i, value := range series.Values {
			times[sortBy(value)] = append(times[sortBy(value)], series.Timestamps[i])
		}
	}
	return times
}

// The margin is shortened, so that 90 s are a long partition.
func TestBacklogOfACutOffAgentIsNotStoredAgain(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	changes := map[string]func(a, b *scrapingAgent){
		"a gets an external label": func(a, _ *scrapingAgent) { a.reload("region: eu", "pod-1") },
		"the pod is replaced":      func(a, b *scrapingAgent) { a.reload("", "pod-2"); b.reload("", "pod-2") },
	}
	for name, change := range changes {
		for _, takesOver := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, b takes over: %t", name, takesOver), func(t *testing.T) {
				t.Parallel()
				cutOffAgent(t, change, takesOver)
			})
		}
	}
}

func cutOffAgent(t *testing.T, change func(a, b *scrapingAgent), takesOver bool) {
	storage, exporter := harness.StartVictoriaMetrics(t), harness.StartExporter(t, 200)
	n := harness.NewNode(t, "n1", harness.DestinationAt("lts", storage.WriteURL()))
	n.Set("standby", "margin", "5s")
	n.Start().WaitReady()
	const path = "/api/v1/write?highlander_group=g&highlander_source="
	link := badlink.Start(t, n.Web, badlink.Options{BytesPerSecond: 3000}) // about three times what b scrapes
	a := startScrapingAgent(t, exporter.Address, 1, n.URL(path+"a"))
	exporter.WaitScrapes(1, 3)
	b := startScrapingAgent(t, exporter.Address, 2, "http://"+link.Address()+path+"b")
	exporter.WaitScrapes(2, 8)

	link.Down()
	time.Sleep(40 * time.Second)
	change(a, b)
	time.Sleep(50 * time.Second)
	n.Stop() // the table would outlast the partition if it had filled a scrape
	n.Start().WaitReady()
	time.Sleep(10 * time.Second)
	returned := time.Now()
	if takesOver {
		a.process.Kill()
	}
	link.Up()
	expect.EventuallyWithin(t, 5*time.Minute, "b to catch up", func() error {
		metrics, err := n.Metrics()
		newest := metrics.Sum("highlander_source_newest_sample_timestamp_seconds", "source", "b")
		return expect.ErrorUnless(time.Since(time.Unix(int64(newest), 0)) < 10*time.Second, "its newest sample is of %v: %v", newest, err)
	})
	time.Sleep(50 * time.Second) // for a verdict, a switchover and late batches

	times := exportSamples(t, storage, `clock_total{series="0"}`, func(value float64) int { return int(value) % 16 })
	doubled := 0
	for _, at := range times[1][:len(times[1])-1] {
		isNear := func(other int64) bool { return max(at-other, other-at) < 700 }
		if at < slices.Max(times[1]) && slices.ContainsFunc(times[2], isNear) {
			doubled++
		}
	}
	t.Logf("the storage has %d scrapes of a and %d of b", len(times[1]), len(times[2]))
	expect.Equal(t, "scrapes that are stored from both agents", doubled, 0)
	hasGoneOn := slices.Max(slices.Concat(times[1], times[2])) > returned.Add(40*time.Second).UnixMilli()
	expect.Equal(t, "the storage has new scrapes", hasGoneOn, true)
}

// An application pushes to both servers of a pair, which accept samples out of order.
func TestExportsThatAreRetriedAfterASwitchoverAreStored(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	storage := harness.StartVictoriaMetrics(t)
	n := harness.NewNode(t, "n1", harness.DestinationAt("lts", storage.WriteURL())).Start().WaitReady()
	var servers []*harness.Prometheus
	for _, name := range []string{"a", "b"} {
		servers = append(servers, harness.StartPrometheus(t, harness.PrometheusOptions{
			Name: name, OutOfOrderWindow: "30m", WriteURL: n.WriteURL() + "?highlander_group=g&highlander_source=" + name,
		}))
	}
	time.Sleep(2 * time.Second) // a server forwards only samples from after its start
	var failed []harness.Point
	const exports = 45
	for i := range exports {
		p := harness.NewPoint("__name__", "requests_total", "instance", "app", "job", "pushed")
		p.Time, p.Value = time.Now().UnixMilli(), float64(i)
		if i == 24 {
			current := 0
			if g, _ := expect.Value(n.Status()).Group("g"); g.Current == "b" {
				current = 1
			}
			servers[current].Process.Kill()
			servers = slices.Delete(servers, current, current+1)
		}
		for _, s := range servers {
			if i < 24 && i%4 == 1 {
				failed = append(failed, p)
				break
			}
			harness.WriteTo(t, s.ReceiveURL(), p)
		}
		time.Sleep(2 * time.Second)
	}
	for _, p := range failed {
		harness.WriteTo(t, servers[0].ReceiveURL(), p)
	}
	expect.Eventually(t, "each export once", func() error {
		times := exportSamples(t, storage, "requests_total", func(value float64) int { return int(value) })
		for i := range exports {
			if len(times[i]) != 1 {
				return fmt.Errorf("export %d is stored %d times", i, len(times[i]))
			}
		}
		return nil
	})
}
