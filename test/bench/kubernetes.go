package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
)

// scrapeInterval makes 1,250 samples a second of 20,000 series.
const scrapeInterval = 16 * time.Second

// kubernetes makes the requests of a Prometheus that scrapes a Kubernetes cluster: cAdvisor, kube-state-metrics, node
// exporters and applications with histograms. Unlike traffic it has more series than fit into a request, and values
// that change as real ones do, so that compression and regrouping gain what they would gain there.
type kubernetes struct {
	series []kubernetesSeries
	random *rand.Rand
	start  int64 // time of the first scrape
	sent   int   // samples in the requests so far
}

type kubernetesSeries struct {
	labels []prompb.Label
	target []string // names and values of the labels that it has from its target
	offset int64    // of its target's scrapes within the interval, in milliseconds
	change change
	value  float64
}

// change returns the value of a series at the next scrape.
type change func(r *rand.Rand, value float64) float64

func constant(_ *rand.Rand, v float64) float64 { return v }
func seconds(r *rand.Rand, v float64) float64  { return math.Round((v+r.Float64())*1e6) / 1e6 }
func memory(r *rand.Rand, v float64) float64   { return math.Abs(v + float64(4096*(r.IntN(65)-32))) }
func busy(r *rand.Rand, v float64) float64     { return v + float64(r.IntN(2000)) }
func rare(r *rand.Rand, v float64) float64     { return v + float64(r.IntN(10)/8) }

// family is a metric whose series begin with a value below valueMax.
type family struct {
	name     string
	change   change
	valueMax int
}

var containerFamilies = []family{
	{"container_cpu_usage_seconds_total", seconds, 1e5}, {"container_cpu_cfs_periods_total", busy, 1e7},
	{"container_cpu_cfs_throttled_periods_total", rare, 1e3}, {"container_fs_reads_bytes_total", constant, 1e8},
	{"container_fs_writes_total", rare, 1e4}, {"container_memory_cache", constant, 1e8},
	{"container_memory_failcnt", constant, 1}, {"container_memory_rss", memory, 1e9},
	{"container_memory_working_set_bytes", memory, 1e9}, {"container_network_receive_bytes_total", busy, 1e9},
	{"container_network_receive_errors_total", constant, 1}, {"container_oom_events_total", constant, 1},
	{"container_start_time_seconds", constant, 2e9}, {"container_threads", constant, 50},
}

var stateFamilies = []family{
	{"kube_pod_container_status_ready", constant, 2}, {"kube_pod_container_status_restarts_total", constant, 3},
	{"kube_pod_container_status_running", constant, 2}, {"kube_pod_container_resource_requests", constant, 8},
	{"kube_pod_container_resource_limits", constant, 8}, {"kube_pod_created", constant, 2e9},
	{"kube_pod_status_scheduled", constant, 2}, {"kube_pod_status_ready", constant, 2},
}

// pod has the label values of one pod.
type pod struct{ name, namespace, container, uid, id, image, address string }

// newKubernetes prepares a number of series, whose first scrape is at start.
func newKubernetes(series int, start time.Time) *kubernetes {
	k := &kubernetes{random: rand.New(rand.NewPCG(1, 2)), start: start.UnixMilli()}
	for node := 0; len(k.series) < series; node++ {
		k.addNode(node, int64(series))
	}
	k.series = k.series[:series]
	return k
}

func (k *kubernetes) hex(digits int) (text string) {
	for len(text) < digits {
		text += fmt.Sprintf("%016x", k.random.Uint64())
	}
	return text[:digits]
}

func (k *kubernetes) newPod(node int) pod {
	app := k.random.IntN(60)
	name := fmt.Sprintf("%s-%d", []string{"checkout", "search", "gateway", "billing", "worker"}[app%5], app)
	return pod{
		name: name + "-" + k.hex(10) + "-" + k.hex(5), namespace: fmt.Sprintf("team-%d", app%17), container: name,
		uid: strings.Join([]string{k.hex(8), k.hex(4), k.hex(4), k.hex(4), k.hex(12)}, "-"), id: k.hex(64),
		image:   fmt.Sprintf("registry.example/shop/%s:v1.%d.%d", name, app%23, app%7),
		address: fmt.Sprintf("10.%d.%d.%d:8080", 64+node/256, node%256, k.random.IntN(250)),
	}
}

// addNode adds the targets of one node. Like an exporter, each lists its series family by family.
func (k *kubernetes) addNode(n int, all int64) {
	node, address := fmt.Sprintf("ip-10-0-%d-%d.eu-west-1.compute.internal", n/200, n%200), fmt.Sprintf("10.0.%d.%d", n/200, n%200)
	pods := make([]pod, podsPerNode)
	for i := range pods {
		pods[i] = k.newPod(n)
	}
	add := k.newTarget(all, "job", "kubelet", "instance", address+":10250", "metrics_path", "/metrics/cadvisor", "node", node)
	for _, f := range containerFamilies {
		for _, p := range pods {
			cgroup := "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod" + strings.ReplaceAll(p.uid, "-", "_")
			add(f, "container", p.container, "id", cgroup+".slice/cri-containerd-"+p.id+".scope", "image", p.image,
				"name", p.id, "namespace", p.namespace, "pod", p.name)
		}
	}
	add = k.newTarget(all, "job", "kube-state-metrics", "instance", "10.64.0.9:8080")
	for _, f := range stateFamilies {
		for _, p := range pods {
			add(f, "container", p.container, "namespace", p.namespace, "pod", p.name, "uid", p.uid, "node", node)
		}
	}
	add = k.newTarget(all, "job", "node-exporter", "instance", address+":9100", "namespace", "monitoring",
		"pod", "node-exporter-"+k.hex(5))
	for cpu := range 8 {
		for i, mode := range []string{"idle", "system", "user", "iowait", "irq", "nice", "softirq", "steal"} {
			f := family{"node_cpu_seconds_total", []change{seconds, constant}[min(i/3, 1)], 1e6}
			add(f, "cpu", fmt.Sprint(cpu), "mode", mode)
		}
	}
	for _, p := range pods[:applicationsPerNode] {
		add = k.newTarget(all, "job", p.container, "instance", p.address, "namespace", p.namespace, "pod", p.name)
		for _, handler := range []string{"/api/v1/items", "/api/v1/orders", "/healthz"} {
			for le := range strings.FieldsSeq("0.005 0.01 0.025 0.05 0.1 0.25 0.5 1 2.5 5 10 +Inf") {
				add(family{"http_request_duration_seconds_bucket", rare, 1e3}, "code", "200", "handler", handler, "le", le)
			}
			add(family{"http_request_duration_seconds_sum", seconds, 1e4}, "code", "200", "handler", handler)
		}
	}
}

// These two are chosen so that a sample takes about 58 bytes in a request.
const podsPerNode, applicationsPerNode = 30, 9

// newTarget returns a function that adds a series to a new target. Labels are given as names and values in turn.
func (k *kubernetes) newTarget(all int64, ofTarget ...string) func(f family, labels ...string) {
	offset := scrapeInterval.Milliseconds() * int64(len(k.series)) / all
	return func(f family, labels ...string) {
		s := kubernetesSeries{target: ofTarget, offset: offset, change: f.change, value: float64(k.random.IntN(f.valueMax))}
		external := []string{"__name__", f.name, "cluster", "production-eu-west-1", "prometheus", "monitoring/k8s"}
		for pair := range slices.Chunk(slices.Concat(external, ofTarget, labels), 2) {
			s.labels = append(s.labels, prompb.Label{Name: pair[0], Value: pair[1]})
		}
		slices.SortFunc(s.labels, func(a, b prompb.Label) int { return strings.Compare(a.Name, b.Name) })
		k.series = append(k.series, s)
	}
}

// nextBody returns the next request, compressed as Prometheus does it.
func (k *kubernetes) nextBody() []byte {
	request := prompb.WriteRequest{Timeseries: make([]prompb.TimeSeries, seriesPerRequest)}
	for i := range request.Timeseries {
		s, scrape := &k.series[k.sent%len(k.series)], int64(k.sent/len(k.series))
		s.value = s.change(k.random, s.value)
		sample := prompb.Sample{Value: s.value, Timestamp: k.start + scrape*scrapeInterval.Milliseconds() + s.offset}
		request.Timeseries[i] = prompb.TimeSeries{Labels: s.labels, Samples: []prompb.Sample{sample}}
		k.sent++
	}
	raw, err := request.Marshal()
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return slices.Clone(snappy.Encode(nil, raw)) // the encoder leaves room for ten times as much
}
