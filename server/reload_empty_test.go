package server_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/api"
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

func TestReloadReportsWhetherASettingChanged(t *testing.T) {
	file := "remote_write:\n- name: lts\n  url: " + newStorage(t).URL + "\n  basic_auth: {username: u, password: old}\n" +
		"  write_relabel_configs: [{action: drop, source_labels: [team], regex: shop|search}]\n"
	n := start(t, file)
	for _, step := range []struct{ old, edit, want string }{
		{"", "", "false"},
		{"remote_write:", "# a comment\nremote_write:", "false"},
		{"password: old", "password: new", "true"},
		{"shop|search", "shop", "true"},
		{"", "", "false"},
	} {
		file = strings.Replace(file, step.old, step.edit, 1)
		n.configure(file)
		_, answer := n.admin(http.MethodPost, api.ReloadPath, struct{}{})
		expect.Equal(t, step.edit+": "+answer, strings.Contains(answer, `"changed": `+step.want), true)
	}
}
