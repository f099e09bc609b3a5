package main

import (
	"fmt"
	"net/http"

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
