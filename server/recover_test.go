package server_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server"
	"github.com/highlander-io/highlander/test/expect"
)

// `cluster recover` on a damaged data directory does not advise to get the data from other nodes, since no other node may have it.
func TestRecoverExplainsDamagedDirectory(t *testing.T) {
	c := config.Config{}
	c.Storage.Path = t.TempDir()
	c.Cluster.Join = []string{"10.0.0.1:6746", "10.0.0.2:6746"}
	expect.NoError(t, os.WriteFile(filepath.Join(c.Storage.Path, "node.json"), []byte("{"), 0o600))
	err := server.Recover(t.Context(), c, false, slog.New(slog.DiscardHandler))
	if err == nil || strings.Contains(err.Error(), "from the other nodes") || !strings.Contains(err.Error(), "no other node has") {
		t.Errorf("error %v", err)
	}
}

// `cluster recover` changes nothing in a directory that has no node's data, for instance after a typing error.
func TestRecoverLeavesOtherDirectoriesAlone(t *testing.T) {
	dir := t.TempDir()
	c := config.Default()
	for _, c.Storage.Path = range []string{dir, filepath.Join(dir, "none")} {
		expect.Error(t, server.Recover(t.Context(), c, false, slog.New(slog.DiscardHandler)), nil, "no node data in "+c.Storage.Path)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, error %v", left, err)
	}
}

// If root recovered the node of another user, that user could not open the new files.
func TestRecoverRefusesFilesOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		expect.Missing(t, "only root can give files to another user")
	}
	c := config.Default()
	c.Storage.Path = t.TempDir()
	log := filepath.Join(c.Storage.Path, "wal")
	expect.NoError(t, os.MkdirAll(filepath.Join(log, "segment"), 0o700), os.Chown(log, 54321, 54321))
	expect.Error(t, server.Recover(t.Context(), c, false, slog.New(slog.DiscardHandler)), nil, "sudo -u '#54321'")
}
