package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/internal/auth"
)

// WitnessFreeBytesMin is the smallest storage.min_free_bytes of a witness. That space takes the writes that arrive
// before the leader learns that the witness is full. If they did not fit, nothing could be committed after them.
const WitnessFreeBytesMin = 64 * MiB

func validateWitness(c *checker) {
	if !c.Node.Witness {
		return
	}
	if len(c.Cluster.Join) == 0 {
		c.fail("node.witness", "a witness cannot run alone: set cluster.join to all nodes")
	}
	if got := c.Storage.MinFreeBytes; got < WitnessFreeBytesMin {
		c.fail("storage.min_free_bytes", "expected at least %s on a witness, which needs that space for a burst of writes, got %s",
			WitnessFreeBytesMin, got)
	}
}

// WithoutUnusedCredentials returns c, unless it is the configuration of a witness. A witness never connects to a
// storage or a Prometheus server, so the result is then a copy without the credentials for them.
func (c *Config) WithoutUnusedCredentials() *Config {
	if !c.Node.Witness {
		return c
	}
	bare := *c
	bare.Verify.PrometheusHTTPConfig, bare.Verify.QueryHTTPConfig = "", ""
	bare.Verify.Prometheus = c.Verify.Prometheus.withPaths(func(string) string { return "" })
	bare.RemoteWrite = slices.Clone(c.RemoteWrite)
	for i := range bare.RemoteWrite {
		r := &bare.RemoteWrite[i]
		r.Login, r.Verify = DefaultRemoteWrite().Login, nil
	}
	return &bare
}

// CredentialKeys returns the keys of a destination that say how to connect and log in, and so may hold secrets.
func CredentialKeys() []string {
	return slices.AppendSeq([]string{"headers", "verify"}, maps.Keys(fieldsOf(reflect.TypeFor[auth.Login]())))
}

// ConcernsWitness reports whether a key of Hashes must have the same value on a witness as on the full nodes.
func ConcernsWitness(key string) bool {
	return !strings.HasPrefix(key, "remote_write ") && !strings.HasPrefix(key, "verify.")
}
