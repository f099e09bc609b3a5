package server

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// The file has no logins, so a note about a removed destination could give its backlog to another account.
func TestNotesAreOnlyAboutConfiguredDestinations(t *testing.T) {
	c := &config.Config{RemoteWrite: []config.RemoteWrite{{Name: "same", URL: "http://lts/a"}, {Name: "other", URL: "http://lts/b"}}}
	c.Storage.Path = t.TempDir()
	saved := fmt.Sprintf(`{"same": {"account": %q, "current": []}, "other": {"account": %[1]q, "current": null}, "trial": {"account": %[1]q}}`,
		c.AccountHashOf1130(&c.RemoteWrite[0]))
	expect.NoError(t, os.WriteFile(filepath.Join(c.Storage.Path, "rules.json"), []byte(saved), 0o600))
	list := EgressDestinations(c)
	notes := readNotes(c, list, time.Now(), slog.New(slog.DiscardHandler))
	expect.Equal(t, "notes", len(notes), 2)
	expect.Equal(t, "an unchanged entry", notes["same"].Entry, list[0].Entry())
	expect.Equal(t, "a changed account", notes["other"].Account, formerAccount)
}
