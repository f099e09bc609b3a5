package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestOnlyAChosenStoragePathCountsAsOverridden(t *testing.T) {
	dir := t.TempDir()
	o := Options{ConfigFile: filepath.Join(dir, "highlander.yml"), Overrides: func(c *config.Config) error {
		c.Storage.Path = dir
		return nil
	}}
	for path, want := range map[string]string{"/mnt/disk": "/mnt/disk", "./data": "", "/var/lib/highlander": "", dir: ""} {
		expect.NoError(t, os.WriteFile(o.ConfigFile, []byte("storage: {path: '"+path+"'}\n"), 0o600))
		expect.Equal(t, path, o.findOverriddenPath(), want)
	}
}
