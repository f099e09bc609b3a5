package server_test

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/test/expect"
)

// A file that is not replaced atomically is empty for a moment, and then has only its first lines.
func TestHalfWrittenFileIsNotReloaded(t *testing.T) {
	lts := newStorage(t)
	n := start(t, withDestination(lts.URL))
	hash := n.Config().Hash()
	for text, want := range map[string]string{
		"":                         "the file is empty",
		"# highlander\n":           "the file is empty",
		"{}":                       "remote_write is missing",
		"sources: {max_lag: 2m}\n": "remote_write is missing",
		"remote_write:\n":          "remote_write is missing",
	} {
		n.configure(text)
		expect.Error(t, n.Reload(), nil, want)
		expect.Equal(t, "hash of the configuration", n.Config().Hash(), hash)
	}
	n.write("?highlander_source=a", time.Now().UnixMilli())
	n.eventually("delivered", func() bool { return lts.samples.Load() == 1 })

	n.configure("remote_write: []\n")
	expect.NoError(t, n.Reload())
	expect.Equal(t, "destinations that are left on purpose", len(n.Config().RemoteWrite), 0)
}
