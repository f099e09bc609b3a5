package config

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"

	promconfig "github.com/prometheus/common/config"
)

// The checks in this file detect settings that other packages reject when a node starts, so that `config check` rejects
// them too.

// socketPathMax is the length of the longest path of a unix socket.
const socketPathMax = len(syscall.RawSockaddrUnix{}.Path) - 1

// checkDataDirectory checks that storage.path can be a directory, and that the admin socket in it fits the system's
// limit for the path of a unix socket.
func checkDataDirectory(c *checker) {
	path := c.Storage.Path
	if info, err := os.Stat(path); err == nil && !info.IsDir() || errors.Is(err, syscall.ENOTDIR) {
		c.fail("storage.path", "expected a directory, but %s or one of its parents is a file", path)
	}
	if socket := filepath.Join(path, "admin.sock"); len(socket) > socketPathMax {
		c.fail("storage.path", "expected a shorter path: the admin socket's path would have %d bytes, and the limit is %d",
			len(socket), socketPathMax)
	}
}

// checkPortsDiffer rejects a cluster port that collides with the web port: the same number, on the same host or with
// one of them listening on all addresses. Port 0 lets the system choose, and never collides.
func checkPortsDiffer(c *checker) {
	webHost, webPort, _ := net.SplitHostPort(c.Web.ListenAddress) // Validate has checked both addresses
	host, port, _ := net.SplitHostPort(c.Cluster.BindAddress)
	if port == webPort && port != "0" && (host == webHost || isUnspecified(host) || isUnspecified(webHost)) {
		c.fail("cluster.bind_address", "expected another port, got %s, which web.listen_address also uses", port)
	}
}

// checkDestinationClients builds the HTTP client of each destination. That reads its certificates, and sends nothing.
func checkDestinationClients(c *checker) {
	if len(c.errs) > 0 {
		return // the library would report a missing file again
	}
	for i, r := range c.RemoteWrite {
		if _, err := promconfig.NewTLSConfig(&r.HTTP.TLSConfig); err != nil {
			c.fail(destinationKey(i, "tls_config"), "%s", err)
		} else if err := r.Login.Check(); err != nil {
			c.fail(fmt.Sprintf("remote_write[%d]", i), "%s", err)
		}
	}
}

// The maximum numbers of nodes and destinations in a cluster.
const (
	NodesMax        = 9
	DestinationsMax = 256
)

func checkLimits(c *checker) {
	if n := len(c.Cluster.Join); n > NodesMax {
		c.fail("cluster.join", "expected at most %d nodes, got %d", NodesMax, n)
	}
	if n := len(c.RemoteWrite); n > DestinationsMax {
		c.fail("remote_write", "expected at most %d destinations, got %d", DestinationsMax, n)
	}
}
