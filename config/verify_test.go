package config_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestVerifySectionIsChecked(t *testing.T) {
	for section, want := range map[string]string{
		`{prometheus: ["ftp://a"]}`:           "expected a URL such as http://a:9090",
		`{prometheus: ["a:9090", "a:9090"]}`:  "each server once",
		`{every: 5s}`:                         "1m or more",
		`{refill_gaps: true}`:                 "expected verify.prometheus and verify.query_url too",
		`{ignore: ["{"]}`:                     "verify.ignore: expected a selector",
		`{query_url: "http://me:sesame@lts"}`: `"http://me:xxxxx@lts"; they belong in the file of verify.query_http_config`,
		`{destination: lts}`:                  "the name of an entry of remote_write",
	} {
		c, _, err := config.Parse([]byte("remote_write: [{name: other, url: 'http://lts'}]\nverify: " + section))
		expect.NoError(t, err)
		expect.Error(t, c.Validate(), nil, want)
	}
}

func TestCommandsAreShownTheTenantAndTheFiles(t *testing.T) {
	const destination = `remote_write: [{name: lts, url: "http://lts", headers: {THANOS-TENANT: trial, X-Key: sesame}}]`
	plain, _, err := config.Parse([]byte(destination))
	expect.NoError(t, err)
	c, _, err := config.Parse([]byte(destination + "\nverify: {query_http_config: query.yml}"))
	expect.NoError(t, err)
	expect.Equal(t, "the hash", c.Hash(), plain.Hash())
	shown := string(expect.Value(c.Marshal()))
	for part, isShown := range map[string]bool{"trial": true, "sesame": false, expect.Value(filepath.Abs("query.yml")): true} {
		expect.Equal(t, "whether it shows "+part, strings.Contains(shown, part), isShown)
	}
}

func TestIgnoredSelectorsKeepTheirCommas(t *testing.T) {
	want := []string{"go_info", `up{job="a}, b", env=~"x{1,2}"}`, `{job="db"}`}
	c := config.Default()
	expect.NoError(t, c.Set("verify.ignore", strings.Join(want, ","), "flag"))
	expect.Equal(t, "the selectors", strings.Join(c.Verify.Ignore, " | "), strings.Join(want, " | "))
}
