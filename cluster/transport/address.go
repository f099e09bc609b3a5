package transport

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/hashicorp/raft"
)

// Peer names a node and its cluster. A node sends it to introduce itself. It is also the target of a connection.
type Peer struct {
	Name    string `json:"name"`
	UUID    string `json:"uuid"`
	Cluster string `json:"cluster,omitempty"` // UUID
	Address string `json:"address"`           // the node's last known host:port
}

// RaftAddress returns the node's address in Raft's configuration: "uuid.cluster@host:port".
func (p Peer) RaftAddress() raft.ServerAddress {
	return raft.ServerAddress(p.UUID + "." + p.Cluster + "@" + p.Address)
}

// ParseRaftAddress reads an address that RaftAddress has made.
func ParseRaftAddress(address raft.ServerAddress) (Peer, error) {
	node, hostPort, ok := strings.Cut(string(address), "@")
	uuid, cluster, ok2 := strings.Cut(node, ".")
	if !ok || !ok2 || uuid == "" {
		return Peer{}, fmt.Errorf("raft address %q: want uuid.cluster@host:port", address)
	}
	return Peer{UUID: uuid, Cluster: cluster, Address: hostPort}, nil
}

// Check returns an error if a Raft address cannot hold the UUID, or if no other node can dial the address.
func (p Peer) Check() error {
	var err error
	if p.UUID == "" || strings.ContainsAny(p.UUID, "/.@") {
		err = fmt.Errorf("node UUID %q: want one without slash, dot and at sign", p.UUID)
	}
	return errors.Join(err, CheckAddress("address", p.Address))
}

// CheckAddress returns an error if no other node can dial the address. name is the name of the setting, for the error's text.
func CheckAddress(name, address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%s %q: want host:port: %w", name, address, err)
	}
	if port == "" || port == "0" {
		return fmt.Errorf("%s %q: the port is missing", name, address)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("%s %q: other nodes cannot dial an unspecified address; set cluster.advertise_address to one they can", name, address)
	}
	return nil
}

// advertisedAddress returns the address that this node tells the others. If configured is empty, that is the address on which the port
// listens.
func advertisedAddress(configured, bound string) (string, error) {
	if configured == "" {
		return bound, CheckAddress("cluster.bind_address", bound)
	}
	return configured, CheckAddress("cluster.advertise_address", configured)
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
