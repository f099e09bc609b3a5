package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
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

func TestReloadReportsTheBacklogOfAChangedURL(t *testing.T) {
	var status atomic.Int64
	status.Store(http.StatusBadGateway)
	down, up := newFailingStorage(t, &status), newStorage(t)
	host := strings.TrimPrefix(up.URL, "http://")
	file := func(name, url string) string {
		return "remote_write: [{name: " + name + ", url: '" + url + "'}, {name: other, url: '" + down + "/other'}]"
	}
	n := start(t, file("lts", down))
	now := time.Now().UnixMilli()
	n.write("?highlander_source=a", now-2, now-1, now)
	for _, step := range []struct{ what, file, want string }{
		{"no change", file("lts", down), "[]"},
		{"a new path", file("lts", down+"/v2"), "[{lts " + down + "/v2 3 false}]"},
		{"the same file again", file("lts", down+"/v2"), "[]"},
		{"another name and URL", file("trial", down+"/trial"), "[]"},
		{"put back with a new URL", file("lts", "http://u:secret@"+host), "[{lts http://u:xxxxx@" + host + " 3 false}]"},
	} {
		n.configure(step.file)
		_, answer := n.admin(http.MethodPost, api.ReloadPath, struct{}{})
		var result api.Reload
		expect.NoError(t, json.Unmarshal([]byte(answer), &result))
		expect.Equal(t, step.what+" is reloaded: "+answer, result.File, n.file)
		expect.Equal(t, step.what, fmt.Sprint(result.NewURLs), step.want)
	}
	n.eventually("delivered", func() bool { return up.samples.Load() == 3 })
}
