package main

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"

	"github.com/highlander-io/highlander/test/expect"
	"github.com/highlander-io/highlander/test/faults"
	"github.com/highlander-io/highlander/test/harness"
)

// The ports within a network namespace.
const webPort, clusterPort, storagePort = 6745, 6746, 8428

// hasNamespaces says whether a scenario can make network namespaces. If not, it says that the scenario is skipped.
func hasNamespaces(scenario string) bool {
	err := faults.CheckSpaces()
	if err != nil {
		fmt.Printf("the scenario %s is skipped, because it may not make network namespaces: %v\n\n", scenario, err)
	}
	return err == nil
}

// newNetwork connects namespaces that have Ethernet's MTU, and a congestion control.
func newNetwork(s *harness.Stage, congestion string, names ...string) *faults.Wire {
	w := faults.NewWire(s, 1, names...)
	for _, name := range names {
		space := w.Space(name)
		expect.NoError(s, space.Run("ip", "link", "set", "wire0", "mtu", "1500"))
		expect.NoError(s, space.Run("ip", "route", "replace", "10.77.0.0/24", "dev", "wire0", "congctl", congestion))
	}
	return w
}

// serveSink starts a storage in a namespace, and returns the URL for its writes.
func serveSink(s *harness.Stage, space *faults.Space, sink *windowSink) string {
	listener, err := space.Listen("tcp", space.AddressOf(storagePort))
	expect.NoError(s, err)
	server := &http.Server{Handler: sink}
	go func() { _ = server.Serve(listener) }()
	s.Cleanup(func() { _ = server.Close() })
	return "http://" + space.AddressOf(storagePort) + "/api/v1/write"
}

// newNodeIn prepares a node in a namespace.
func newNodeIn(s *harness.Stage, space *faults.Space, destination harness.Map) *harness.Node {
	n := harness.NewNode(s, space.Name, destination)
	n.Web = space.AddressOf(webPort)
	n.ClusterAddr = space.AddressOf(clusterPort)
	n.Prefix = space.Prefix()
	n.Client = space.Client()
	n.Set("web", "listen_address", n.Web)
	n.Set("cluster", "bind_address", n.ClusterAddr)
	n.Set("cluster", "insecure", true)
	return n
}

// startVMAgentIn starts vmagent in a namespace.
func startVMAgentIn(s *harness.Stage, space *faults.Space, url string, args ...string) *harness.Process {
	command := append(space.Prefix(), harness.Debian(s, "vmagent", "victoria-metrics"),
		"-httpListenAddr="+space.AddressOf(webPort), "-remoteWrite.url="+url, "-remoteWrite.tmpDataPath="+s.TempDir())
	return harness.Start(s, "vmagent", command[0], append(command[1:], args...)...)
}

// proxyInto passes requests to the web port of a namespace, without using its link.
func proxyInto(space *faults.Space) http.Handler {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: space.AddressOf(webPort)})
	proxy.Transport = &http.Transport{DialContext: space.Dial}
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	return proxy
}

// wireBytes returns the size of all IP packets that the namespace of a process has sent and received over its link.
func wireBytes(s *harness.Stage, p *harness.Process) float64 {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", p.PID()))
	expect.NoError(s, err)
	_, row, _ := strings.Cut(string(table), "wire0:")
	var received, sent, other float64
	_, err = fmt.Sscan(row, &received, &other, &other, &other, &other, &other, &other, &other, &sent)
	expect.NoError(s, err)
	return received + sent
}
