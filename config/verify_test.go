package config_test

import (
	"fmt"
	"os"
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
		`{query_url: "http://me:sesame@lts"}`: `"http://me:xxxxx@lts"; put them in the file that verify.query_http_config names`,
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

func withDestinationSections(first, second, top string) string {
	return fmt.Sprintf("remote_write:\n- {name: first, url: 'http://a', verify: %s}\n- {name: second, url: 'http://b', verify: %s}\nverify: %s",
		first, second, top)
}

func TestEachDestinationHasItsOwnStorage(t *testing.T) {
	c := validConfig(t, withDestinationSections(`{tenant: a}`, `{query_url: "http://b", ignore: [up]}`,
		`{prometheus: [p], every: 1h, destination: first, query_url: "http://a", tenant: a, ignore: [go_info]}`))
	for name, want := range map[string]string{"first": "http://a a [go_info] [p]", "second": "http://b  [up] [p]", "gone": "  [] [p]"} {
		v := c.VerifyOf(name)
		expect.Equal(t, name, fmt.Sprintf("%s %s %v %v", v.QueryURL, v.Tenant, v.Ignore, v.Prometheus.URLs()), want)
	}
	validConfig(t, withDestinationSections(`null`, `{query_url: "http://b"}`, `{prometheus: [p], refill_gaps: true}`))
}

func TestSectionsOfDestinationsAreChecked(t *testing.T) {
	const atA = `{query_url: "http://a"}`
	for _, c := range []struct{ first, top, want string }{
		{`{query_url: "ftp://a"}`, `{}`, "remote_write[0].verify.query_url: expected a URL such as"},
		{`{query_url: "http://me:sesame@a"}`, `{}`, "in the file that remote_write[0].verify.query_http_config names"},
		{`{query_url: "http://a", ignore: ["{"]}`, `{}`, "remote_write[0].verify.ignore: expected a selector"},
		{`{tenant: a}`, `{}`, "remote_write[0].verify.query_url: expected the storage's query API"},
		{atA, `{destination: first, query_url: "http://b"}`, "line 2: remote_write[0].verify.query_url: contradicts verify.query_url (line 4)"},
		{`{query_url: "http://a", ignore: [a]}`, `{destination: first, ignore: [b]}`, "verify.ignore: contradicts verify.ignore"},
		{atA, `{tenant: a}`, "verify.tenant: applies to one destination only; expected verify.destination too, or this key in a " +
			"section such as remote_write[0].verify (line 2)"},
		{`null`, `{prometheus: [p], every: 1h, query_url: "http://a"}`, "expected verify.destination too"},
	} {
		parsed, _, err := config.Parse([]byte(withDestinationSections(c.first, "null", c.top)))
		expect.NoError(t, err)
		expect.Error(t, parsed.Validate(), nil, c.want)
	}
}

func TestFileOfADestinationIsRelativeToTheConfiguration(t *testing.T) {
	file := filepath.Join(t.TempDir(), "highlander.yml")
	text := withDestinationSections(`{query_url: "http://a", query_http_config: query.yml}`, "null", "{}")
	expect.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	c, _, err := config.Load(file, nil)
	expect.NoError(t, err)
	expect.Equal(t, "the file", c.VerifyOf("first").QueryHTTPConfig, filepath.Join(filepath.Dir(file), "query.yml"))
	plain := validConfig(t, withDestinationSections("null", "null", "{}"))
	expect.Equal(t, "the hash", c.Hash(), plain.Hash())
}

func TestServerCanHaveItsOwnHTTPSettings(t *testing.T) {
	dir := t.TempDir()
	file, login := filepath.Join(dir, "highlander.yml"), filepath.Join(dir, "lab.yml")
	write(t, file, "verify: {prometheus: [http://a, {url: http://c, http_config: lab.yml}]}")
	c, _, err := config.Load(file, nil)
	expect.NoError(t, err, c.Validate())
	expect.Equal(t, "the file", c.Files()["verify.prometheus[1].http_config"], login)
	shown := string(expect.Value(c.Marshal()))
	want := "prometheus: ['http://a', {url: 'http://c', http_config: " + login + "}]"
	expect.Equal(t, "whether it shows "+want+" in "+shown, strings.Contains(shown, want), true)
	plain := config.Default()
	expect.Equal(t, "the hash", c.Hash(), plain.Hash())

	for entry, want := range map[string]string{
		"[{http_config: lab.yml}]":                          "expected a URL",
		"[http://a, {url: http://a}]":                       "each server once",
		"[{url: 'http://me:sesame@a'}]":                     "without credentials",
		"[{url: http://a, basic_auth: {password: sesame}}]": `unknown key "verify.prometheus[0].basic_auth"`,
		"http://me:sesame@a":                                "expected a list",
	} {
		c, _, err := config.Parse([]byte("verify: {prometheus: " + entry + "}"))
		if err == nil {
			err = c.Validate()
		}
		expect.Error(t, err, nil, want)
		expect.Equal(t, "whether the error has the password", strings.Contains(err.Error(), "sesame"), false)
	}
}
