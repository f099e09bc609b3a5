package config_test

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// secretsAll is a configuration file with a secret in every place that may have one.
const secretsAll = `
remote_write:
  - name: a
    url: http://u:SECRET@x/w?token=SECRET&extra_label=visible
    headers: {X-Api-Thing: SECRET, X-Scope-OrgID: tenant}
    http_headers: {X-B: {values: [SECRET], secrets: [SECRET]}}
    basic_auth: {username: u, password: SECRET}
    tls_config: {cert: visible, key: SECRET}
    proxy_url: http://u:SECRET@proxy
    proxy_connect_header: {X-C: [SECRET]}
  - name: b
    url: http://x
    authorization: {credentials: SECRET}
  - name: c
    url: http://x
    bearer_token: SECRET
  - name: d
    url: http://x
    oauth2: {client_id: i, client_secret: SECRET, token_url: 'http://u:SECRET@t', endpoint_params: {password: SECRET}, claims: {a: SECRET}}
  - name: e
    url: http://x
    sigv4: {region: visible, access_key: k, secret_key: SECRET}
`

// CFG-4: the printed configuration shows no secret.
func TestMarshalMasksSecrets(t *testing.T) {
	c := mustParse(t, secretsAll)
	out, err := c.Marshal()
	expect.NoError(t, err)
	if strings.Contains(string(out), "SECRET") {
		t.Errorf("a secret is shown:\n%s", out)
	}
	for _, want := range []string{"X-Scope-OrgID: tenant", "extra_label=visible", "client_id: i", "username: u"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("%q is not shown:\n%s", want, out)
		}
	}
	// The configuration itself still has them.
	r := c.RemoteWrite[0]
	if !strings.Contains(r.URL, "SECRET") || r.Headers["X-Api-Thing"] != "SECRET" || r.HTTP.BasicAuth.Password != "SECRET" ||
		r.HTTP.HTTPHeaders.Headers["X-B"].Values[0] != "SECRET" || c.RemoteWrite[3].HTTP.OAuth2.EndpointParams["password"] != "SECRET" {
		t.Error("masking changed the configuration")
	}
}

// CFG-4: no error repeats a secret, even if the secret stands in a wrong place or YAML reads it as another type.
func TestErrorsShowNoSecret(t *testing.T) {
	tests := [][2]string{
		{"proxy_url: http://u:SECRET%zz@proxy", "line 3: remote_write[0].proxy_url: expected a proxy_url such as http://proxy.example:3128"},
		{"proxy_url: http://u:SECRET/x@proxy", "expected a proxy_url such as"},
		{"oauth2: {client_id: i, proxy_url: 'http://u:SECRET%zz@proxy'}", "remote_write[0].oauth2: expected a proxy_url such as"},
		{"oauth2: SECRET", "line 3: remote_write[0].oauth2"},
		{"basic_auth: u:SECRET", "line 3: remote_write[0].basic_auth"},
		{"basic_auth: [SECRET]", "line 3: remote_write[0].basic_auth"},
		{"basic_auth: {username: u, password: {SECRET: SECRET}}", "line 3: remote_write[0].basic_auth"},
		{"basic_auth: {username: u, password: *SECRET}", "unknown anchor"},
		{"headers: SECRET", "line 3: remote_write[0].headers: expected a map of strings, got a string"},
		{"http_headers: {X-A: SECRET}", "line 3: remote_write[0].http_headers"},
		{"http_headers: {X-A: {values: SECRET}}", "line 3: remote_write[0].http_headers"},
		{"queue_config: SECRET", "expected keys with values, got a string"},
		{"url: http://u:SECRET%zz@x", "remote_write[0].url"},
		{"url: http://u:SECRET/x@x", "remote_write[0].url"},
		{"url: u:SECRET@x/w", "remote_write[0].url"},
		{"basic_auth: {username: u, password:SECRET}", "password:<secret>"},
		{"headers: {X-Key:SECRET}", "X-Key:<secret>"},
		{`headers: {X-Key: "SECRET\n"}`, "expected a single-line value"},
		{"url: gopher://u:SECRET@x", "remote_write[0].url"},
		{"url: http://u:SECRET@x:port", "remote_write[0].url"},
		{"url: ftp://x?token=SECRET", "remote_write[0].url"},
		{"headers: {authorization: SECRET}", "remote_write[0].headers"},
		{"basic_auth: {password: SECRET, password_file: f}", "remote_write[0]: at most one of"},
		{"url: http://x\n- http://u:SECRET@x", "remote_write[1]: expected keys with values, got a string"},
	}
	for i := range tests {
		tests[i][0] = "remote_write:\n- name: a\n  " + tests[i][0]
	}
	checkErrors(t, tests)
}

func TestRedactURLMasksSecrets(t *testing.T) {
	for raw, want := range map[string]string{
		"http://x/w":                  "http://x/w",
		"http://u:p@x/w":              "http://u:xxxxx@x/w",
		"http://u@x/w":                "http://xxxxx@x/w",
		"http://x/w?db=a&p=1":         "http://x/w?db=a&p=xxxxx",
		"http://x/w?b=2&a=1":          "http://x/w?b=2&a=1",
		"http://x/w?api_key=1&a=2":    "http://x/w?a=2&api_key=xxxxx",
		"http://x/w?Access_Token=abc": "http://x/w?Access_Token=xxxxx",
		"http://u:p@x:port/":          "<secret>",
	} {
		if got := config.RedactURL(raw); got != want {
			t.Errorf("%s: got %s, want %s", raw, got, want)
		}
	}
}

func TestShownConfigurationHasNoKeyAndNoProxyUser(t *testing.T) {
	const key = "9f86d081884c7d659a2feaa0c55ad015"
	c := mustParse(t, strings.ReplaceAll(`
remote_write:
  - name: a
    url: http://lts/KEY/write
    proxy_url: http://SECRET@proxy:3128
    oauth2: {client_id: i, client_secret: s, token_url: 'http://t/?code=KEY', proxy_url: 'http://SECRET:@proxy:3128'}
verify: {prometheus: ['http://a/KEY', 'http://b/KEY'], query_url: 'http://lts/KEY'}
`, "KEY", key))
	out := string(expect.Value(c.Marshal()))
	expect.Equal(t, "keys that doctor and verify can read", strings.Count(out, key), 5)
	shown := config.HideKeys(out)
	if strings.Contains(shown, key) || strings.Contains(shown, "SECRET") {
		t.Errorf("a secret is shown:\n%s", shown)
	}
	expect.Equal(t, "the URL", mustParse(t, shown).RemoteWrite[0].URL, config.ShowURL(c.RemoteWrite[0].URL))
	expect.Equal(t, "the proxy's user in the configuration", c.RemoteWrite[0].HTTP.ProxyURL.User.Username(), "SECRET")
	expect.Equal(t, "the URL that is committed and hashed", config.RedactURL(c.RemoteWrite[0].URL), c.RemoteWrite[0].URL)
}
