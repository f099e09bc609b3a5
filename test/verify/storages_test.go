package verify

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// storage is a real one, with an out-of-order window of two hours.
type storage struct {
	write, query  string
	flush         func() error // makes it show all that it has, if it needs that
	hasHistograms bool
	isSplitting   bool // it keeps a native histogram as its count, its sum and its buckets
}

// forEachStorage runs a test for each storage, and skips those that this machine does not have.
func forEachStorage(t *testing.T, test func(*testing.T, storage)) {
	starts := map[string]func(*testing.T) storage{
		"prometheus": startPrometheusStorage, "victoria-metrics": startVictoriaMetrics,
		"cortex": startCortex, "thanos": startThanos, "new-victoria-metrics": startNewVictoriaMetrics,
	}
	for name, start := range starts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

// queryableAs returns a destination that writes to the storage, and has its query URL.
func (s storage) queryableAs(name string) harness.Map {
	destination := harness.DestinationAt(name, s.write)
	destination["send_native_histograms"] = s.hasHistograms
	destination["verify"] = harness.Map{"query_url": s.query}
	return destination
}

func startPrometheusStorage(t *testing.T) storage { return startStorageServer(t).asStorage() }

func startStorageServer(t *testing.T) *server {
	return startServer(t, "storage", "", harness.Map{"storage": harness.Map{"tsdb": harness.Map{"out_of_order_time_window": "2h"}}})
}

func (s *server) asStorage() storage {
	return storage{write: s.url + "/api/v1/write", query: s.url} // 2.42 takes no native histogram out of order
}

func startVictoriaMetrics(t *testing.T) storage { return startVictoriaMetricsWith(t) }

func startVictoriaMetricsWith(t *testing.T, args ...string) storage {
	vm := harness.StartVictoriaMetrics(t, args...)
	return storage{write: vm.WriteURL(), query: "http://" + vm.Web, flush: vm.Flush}
}

// startNewVictoriaMetrics starts a version that takes native histograms.
func startNewVictoriaMetrics(t *testing.T) storage {
	vm := harness.StartVictoriaMetricsAt(t, expect.OptionalProgram(t, "HIGHLANDER_VERIFY_VICTORIAMETRICS"), "-search.latencyOffset=1ms")
	return storage{write: vm.WriteURL(), query: "http://" + vm.Web, flush: vm.Flush, hasHistograms: true, isSplitting: true}
}

func startCortex(t *testing.T) storage { return startCortexWith(t) }

func startCortexWith(t *testing.T, args ...string) storage {
	home, port := t.TempDir(), harness.FreePort()
	ring := harness.Map{"kvstore": harness.Map{"store": "inmemory"}, "replication_factor": 1}
	file := writeJSON(t, home, "cortex.yml", harness.Map{
		"target": "distributor,ingester,querier",
		"server": harness.Map{
			"http_listen_address": "127.0.0.1", "http_listen_port": port,
			"grpc_listen_address": "127.0.0.1", "grpc_listen_port": harness.FreePort(),
		},
		"ingester": harness.Map{"lifecycler": harness.Map{
			"address": "127.0.0.1", "ring": ring, "min_ready_duration": "0s", "final_sleep": "0s",
		}},
		"store_gateway": harness.Map{"sharding_enabled": true, "sharding_ring": ring},
		"limits":        harness.Map{"out_of_order_time_window": "2h", "enable_native_histograms": true},
		"blocks_storage": harness.Map{
			"backend": "filesystem", "filesystem": harness.Map{"dir": home + "/blocks"},
			"tsdb": harness.Map{"dir": home + "/tsdb"}, "bucket_store": harness.Map{"sync_dir": home + "/sync"},
		},
		"querier": harness.Map{"active_query_tracker_dir": home + "/queries"},
	})
	url := "http://127.0.0.1:" + strconv.Itoa(port)
	harness.StartServer(t, "cortex", url+"/ready", nil, expect.OptionalProgram(t, "HIGHLANDER_VERIFY_CORTEX"),
		append(args, "-config.file="+file)...)
	return storage{write: url + "/api/v1/push", query: url + "/prometheus", hasHistograms: true}
}

func freeAddress() string { return harness.Address(harness.FreePort()) }

// startThanosPart returns the URL of a component, and the address of its Store API.
func startThanosPart(t *testing.T, part string, args ...string) (url, store string) {
	web, store := freeAddress(), freeAddress()
	harness.StartServer(t, "thanos-"+part, "http://"+web+"/-/ready", nil, expect.OptionalProgram(t, "HIGHLANDER_VERIFY_THANOS"),
		append([]string{part, "--http-address=" + web, "--grpc-address=" + store}, args...)...)
	return "http://" + web, store
}

// startReceiver returns a storage that still needs a Querier, and the address of its Store API.
func startReceiver(t *testing.T, tenantHeader, defaultTenant string) (_ storage, store string) {
	write := freeAddress()
	_, store = startThanosPart(t, "receive", "--remote-write.address="+write, "--receive.capnproto-address="+freeAddress(),
		"--tsdb.path="+t.TempDir(), "--label=receive="+strconv.Quote(write), "--tsdb.out-of-order.time-window=2h",
		"--receive.tenant-header="+tenantHeader, "--receive.default-tenant-id="+defaultTenant)
	return storage{write: "http://" + write + "/api/v1/receive", hasHistograms: true}, store
}

func startQuerier(t *testing.T, stores ...string) (url string) {
	args := []string{"--query.replica-label=__replica__", "--query.replica-label=receive"}
	for _, store := range stores {
		args = append(args, "--endpoint="+store)
	}
	url, _ = startThanosPart(t, "query", args...)
	return url
}

func startThanos(t *testing.T) storage {
	to, store := startReceiver(t, "X-Scope-OrgID", tenant) // Debian's Prometheus does not send the headers of its remote_write
	to.query = startQuerier(t, store)
	return to
}

// server is a Prometheus that also takes remote write, so that a test can give it a past.
type server struct {
	t               *testing.T
	name, home, url string
	command         []string
	process         *harness.Process
}

// startServer starts Debian's Prometheus, unless program names another one.
func startServer(t *testing.T, name, program string, config harness.Map, args ...string) *server {
	web := harness.Address(harness.FreePort())
	s := &server{t: t, name: name, home: t.TempDir(), url: "http://" + web}
	s.command = append([]string{
		cmp.Or(program, harness.Debian(t, "prometheus", "prometheus")), "--config.file=" + writeJSON(t, s.home, "prometheus.yml", config),
		"--storage.tsdb.path=" + filepath.Join(s.home, "data"), "--web.listen-address=" + web, "--web.enable-lifecycle",
		"--web.enable-remote-write-receiver", "--enable-feature=native-histograms", "--storage.remote.flush-deadline=1s",
	}, args...)
	s.start()
	return s
}

func (s *server) start() {
	s.process = harness.StartServer(s.t, s.name, s.url+"/-/ready", nil, s.command[0], s.command[1:]...)
}

func (s *server) reload(config harness.Map) {
	writeJSON(s.t, s.home, "prometheus.yml", config)
	post(s.t, s.url+"/-/reload", nil)
}

// writeJSON writes a configuration file, and returns its path. JSON is YAML too.
func writeJSON(t *testing.T, dir, name string, content harness.Map) string {
	file := filepath.Join(dir, name)
	expect.NoError(t, os.WriteFile(file, expect.Value(json.Marshal(content)), 0o600))
	return file
}
