package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

// destination returns a file with one destination that has these keys too.
func destination(keys string) string {
	return "remote_write: [{name: lts, url: 'http://lts.example/w', " + keys + "}]\n"
}

// checkFile does what `config check` does with a file in dir. It returns the warnings and the error as one text.
func checkFile(t *testing.T, dir, text string, getenv func(string) string) (config.Config, string) {
	t.Helper()
	c, warnings, err := config.Load(write(t, filepath.Join(dir, "h.yml"), text), getenv)
	if err == nil {
		var more []config.Warning
		more, err = c.Check(time.Now())
		warnings = append(warnings, more...)
	}
	said := ""
	for _, w := range warnings {
		said += "warning: " + w.String() + "\n"
	}
	if err != nil {
		said += "error: " + err.Error()
	}
	return c, strings.ReplaceAll(said, dir+"/", "")
}

// CFG-7: another spelling gives the same configuration, in the file and as a flag.
func TestSpellingsOfSettings(t *testing.T) {
	for _, tt := range []struct{ key, usual, typed string }{
		{"storage.max_bytes", "10GiB", "10Gi|10gib|10 GIB|10240Mi"},
		{"storage.max_bytes", "500MB", "500M|500m|500mb|500Mb|0.5G|500000k|500000000b"},
		{"sources.forget_after", "1h30m", "1.5h|1.5H|90 min|1h 30m|30m1h|5400 Seconds|0.0625d|1h30m0.0s"},
		{"standby.clock_skew_guard", "500ms", "0.5s|.5s|500MS"},
		{"storage.when_full", "drop_oldest", "DROP_OLDEST|Drop-Oldest"},
		{"sources.unidentified", "pass", "Pass"},
		{"sources.tenant", "ignore", "IGNORE"},
		{"sources.request_weight", "ignore", "Ignore"},
		{"cluster.insecure", "true", "true|True|YES|on|1"},
		{"cluster.insecure", "false", "false|No|0"},
	} {
		section, name, _ := strings.Cut(tt.key, ".")
		want := mustParse(t, fmt.Sprintf("%s: {%s: %s}", section, name, tt.usual))
		for typed := range strings.SplitSeq(tt.typed, "|") {
			byFlag := config.Default()
			expect.NoError(t, byFlag.Set(tt.key, typed, "flag"))
			plain := validConfig(t, fmt.Sprintf("%s: {%s: %s}", section, name, typed))
			quoted := validConfig(t, fmt.Sprintf("%s: {%s: %q}", section, name, typed))
			if !sameValues(plain, want) || !sameValues(quoted, want) || !sameValues(byFlag, want) {
				t.Errorf("%s: %q is not read as %s", tt.key, typed, tt.usual)
			}
		}
	}
}

func TestSpellingsInDestinations(t *testing.T) {
	got := validConfig(t, destination(`protobuf_message: IO.prometheus.write.v2.request, remote_timeout: 0.5min, `+
		`tls_config: {insecure_skip_verify: "true"}, queue_config: {max_shards: "8"}, headers: {A: "010", B: "on"}, `+
		`write_relabel_configs: [{action: hashmod, modulus: "4", target_label: a, source_labels: [b]}]`)).RemoteWrite[0]
	expect.Equal(t, "message", got.ProtobufMessage, config.MessageV2)
	expect.Equal(t, "timeout", got.RemoteTimeout.String(), "30s")
	expect.Equal(t, "insecure_skip_verify", got.HTTP.TLSConfig.InsecureSkipVerify, true)
	expect.Equal(t, "shards", got.QueueConfig.MaxShards, 8)
	expect.Equal(t, "modulus", got.WriteRelabelConfigs[0].Modulus, 4)
	expect.Equal(t, "texts", got.Headers["A"]+got.Headers["B"], "010on")
}

func TestAmbiguousSpellingsAreRefused(t *testing.T) {
	checkErrors(t, [][2]string{
		{"sources: {forget_after: 1M}", `expected a duration such as 500ms, 15s, 1m or 1d, got "1M"`},
		{"sources: {forget_after: '1,5h'}", `got "1,5h"`},
		{"sources: {forget_after: -1.5h}", `got "-1.5h"`},
		{"sources: {forget_after: 9999.5y}", `got "9999.5y"`},
		{destination("queue_config: {sample_age_limit: 0.1ms}"), `got "0.1ms"`},
		{destination("queue_config: {max_bytes_per_second: 100Mb}"), `got "100Mb", which may mean bits`},
		{"storage: {max_bytes: '1,5G'}", `got "1,5G"`},
	})
}

func TestCheckOfFilesAsPeopleTypeThem(t *testing.T) {
	dir := t.TempDir()
	const hash = "$2y$10$SECxm4zwKSRKzo3Dw3nB8OGKCWjYTQvUDcHDxKxOQkpJ9YHq2lT2y"
	for name, content := range map[string]string{
		"bom": "\ufeffSEC\n", "utf16": "\xff\xfeS\x00", "empty": "\n", "good": "SEC\r\n",
		"pasted.yml": "basic_auth_users:\n  alice:" + hash, "twice.yml": "basic_auth_users:\n  alice: alice:" + hash,
		"alone.yml": "alice:" + hash, "md5.yml": "basic_auth_users: {alice: $apr1$SEC$x}",
		"comment.yml": "# alice:" + hash + "\nbasic_auth_users: {alice: " + hash + "}",
	} {
		write(t, filepath.Join(dir, name), content)
	}
	const two = "remote_write: [{name: old, url: 'http://x/w'}, {name: new, url: 'http://x/w', %s}]"
	const teams = "web: {config_file: comment.yml, permissions: [{users: [alice], tenants: ['%s']}]}\nremote_write:\n" +
		"- {name: a, url: 'http://x/w', headers: {X-Scope-OrgID: a}, write_relabel_configs: [{action: keep, source_labels: [team], regex: a}]}\n" +
		"- {name: b, url: 'http://x/w', headers: {X-Scope-OrgID: b}, write_relabel_configs: [{action: drop, source_labels: [team], regex: a}]}"
	for _, tt := range [][2]string{
		{fmt.Sprintf(teams, "a"), "h.yml:4: remote_write[1].headers: labels decide whether a series goes to a or to b"},
		{fmt.Sprintf(teams, "*"), ""},
		{"storage: {max_bytes: 30}", "warning: h.yml:1: storage.max_bytes: 30 bytes cannot hold a log; is a unit missing"},
		{fmt.Sprintf(two, ""), "url: new has the same URL as old, so the storage gets each sample twice"},
		{fmt.Sprintf(two, "headers: {X-Scope-OrgID: b}"), ""},
		{destination("write_relabel_configs: [{action: keep, source_labels: [prometheus_replica], regex: '.*-0'}]"),
			"h.yml:1: remote_write[0].write_relabel_configs[0]: the rule reads prometheus_replica, which is always empty"},
		{destination("write_relabel_configs: [{target_label: __replica__, replacement: a}, {action: keep, source_labels: [__replica__]}]"), ""},
		{destination("write_relabel_configs: [{action: labeldrop, regex: prometheus_replica}]"), ""},
		{destination("failed_request_logging: true"), "warning: h.yml:1: these keys of Prometheus have no effect here"},
		{destination("queue_config: {min_backoff: 0s}"), "min_backoff: 0s is out of range, using 1ms instead"},
		{destination("basic_auth: {username: u, password_file: bom}"), "password_file: bom begins with a byte order mark"},
		{destination("bearer_token_file: utf16"), "utf16 begins with a byte order mark"},
		{destination("authorization: {credentials_file: empty}"), "credentials_file: empty is empty"},
		{destination("basic_auth: {username: u, password_file: good}"), ""},
		{"storage:\n  when_full: reject\n\u00a0\u00a0max_bytes: 1GiB", "error: h.yml:3: the line has a no-break space"},
		{destination("headers: {A: b\u00a0}"), "warning: h.yml:1: the line has a no-break space"},
		{"# a\u00a0comment\nnode: {} # and\u00a0another", ""},
		{"web: {config_file: pasted.yml}", "line 2 is in htpasswd format"},
		{"web: {config_file: twice.yml}", "line 2 is in htpasswd format"},
		{"web: {config_file: alone.yml}", "line 1 is in htpasswd format"},
		{"web: {config_file: md5.yml}", `expected a bcrypt hash as the password of user "alice"`},
		{"web: {config_file: comment.yml}", ""},
		{"web: {external_url: ops.example/h}", "error: h.yml:1: web.external_url: expected a URL such as"},
		{"web: {route_prefix: 'http://x/h'}", "error: h.yml:1: web.route_prefix: expected a path such as"},
	} {
		_, said := checkFile(t, dir, tt[0], nil)
		if !strings.Contains(said, tt[1]) || (said == "") != (tt[1] == "") || strings.Contains(said, "SEC") {
			t.Errorf("%s\ngot  %s\nwant %s", tt[0], said, tt[1])
		}
	}
}

func TestVariablesInTheFile(t *testing.T) {
	env := map[string]string{"PASSWORD": `a: "b" #${SIZE}`, "SIZE": "2Gi", "SHARDS": "3", "ON": "true"}
	getenv := func(name string) string { return env[name] }
	const text = `# ${IN_A_COMMENT}
storage:
  max_bytes: ${SIZE}
remote_write:
  - name: lts
    url: http://${HOST:-lts.example}/w
    basic_auth: {username: "$${USER} $USER", password: "${PASSWORD}"}
    tls_config: {insecure_skip_verify: "${ON}"}
    queue_config: {max_shards: "${SHARDS}"}
    write_relabel_configs: [{regex: "(?P<zone>.*)", target_label: a, replacement: "${1}${zone}${SHARDS}"}]
`
	c, said := checkFile(t, t.TempDir(), text, getenv)
	if said != "" {
		t.Fatal(said)
	}
	r := c.RemoteWrite[0]
	expect.Equal(t, "size", c.Storage.MaxBytes, 2*config.GiB)
	expect.Equal(t, "default", r.URL, "http://lts.example/w")
	expect.Equal(t, "no variables", r.HTTP.BasicAuth.Username, "${USER} $USER")
	expect.Equal(t, "password", string(r.HTTP.BasicAuth.Password), env["PASSWORD"])
	expect.Equal(t, "boolean", r.HTTP.TLSConfig.InsecureSkipVerify, true)
	expect.Equal(t, "number", r.QueueConfig.MaxShards, 3)
	expect.Equal(t, "replacement", r.WriteRelabelConfigs[0].Replacement, "${1}${zone}3")

	delete(env, "SIZE")
	_, said = checkFile(t, t.TempDir(), text, getenv)
	expect.Equal(t, "unset", said,
		"error: h.yml:3: the environment variable SIZE is not set or is empty; to give a default, write ${SIZE:-TEXT}")

	c, said = checkFile(t, t.TempDir(), destination(`bearer_token: "$${A}${B}"`), nil)
	expect.Equal(t, "literal", string(c.RemoteWrite[0].HTTP.Authorization.Credentials), "$${A}${B}")
	expect.Equal(t, "without the flag", said,
		"warning: h.yml:1: a value with ${…} is taken literally; --config.expand-env enables environment variables\n")
}

// ~ is the home directory, unless a node has been using a directory of that name.
func TestTildeInPaths(t *testing.T) {
	home, dir := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	write(t, filepath.Join(home, "token"), "x")
	text := "storage: {path: ~/h}\n" + destination("bearer_token_file: ~/token")
	c, said := checkFile(t, dir, text, nil)
	expect.Equal(t, "check", said, "")
	expect.Equal(t, "data", c.Storage.Path, home+"/h")
	expect.Equal(t, "token", c.RemoteWrite[0].HTTP.Authorization.CredentialsFile, home+"/token")
	expect.NoError(t, c.Set("storage.path", "~/other", "flag"))
	expect.Equal(t, "data by flag", c.Storage.Path, home+"/other")

	expect.NoError(t, os.MkdirAll("~/h/wal", 0o700))
	expect.NoError(t, os.Mkdir(dir+"/~", 0o700))
	write(t, dir+"/~/token", "x")
	c, said = checkFile(t, dir, text, nil)
	expect.Equal(t, "data in use", c.Storage.Path, "~/h")
	expect.Equal(t, "token in use", c.RemoteWrite[0].HTTP.Authorization.CredentialsFile, dir+"/~/token")
	expect.Equal(t, said, strings.Contains(said, "warning: h.yml:1: storage.path: ./~/h stays in use"), true)
}

func TestPathsOfTheWebPort(t *testing.T) {
	for _, tt := range []struct{ url, prefix, wantExternal, wantPrefix string }{
		{"", "", "", ""},
		{"https://ops.example", "", "", ""},
		{"https://ops.example/a/b/", "", "/a/b", "/a/b"},
		{"https://ops.example/a", "/", "/a", ""},
		{"https://ops.example/", "b", "", "/b"},
		{"", "b c/", "/b%20c", "/b c"},
	} {
		web := config.Web{ExternalURL: tt.url, RoutePrefix: tt.prefix}
		expect.Equal(t, fmt.Sprint("external path of ", tt), web.ExternalPath(), tt.wantExternal)
		expect.Equal(t, fmt.Sprint("prefix of ", tt), web.PathPrefix(), tt.wantPrefix)
	}
}

// A ~ alone is YAML's empty value, and not the home directory.
func TestTildeAloneIsEmpty(t *testing.T) {
	c := validConfig(t, "storage: {path: ~}\n"+destination("basic_auth: {username: u, password_file: ~}"))
	expect.Equal(t, "data", c.Storage.Path, config.Default().Storage.Path)
	expect.Equal(t, "password_file", c.RemoteWrite[0].HTTP.BasicAuth.PasswordFile, "")
}

func TestLimitOfTheLogAsAPercentage(t *testing.T) {
	c, said := checkFile(t, t.TempDir(), "storage: {max_bytes: 50%}", nil)
	expect.Equal(t, "in the file", fmt.Sprint(c.Storage.MaxBytes, c.Storage.ShareOfDisk(), said), "0 50%")
	expect.NoError(t, c.Set("storage.max_bytes", "1GiB", "--storage.max-bytes"))
	expect.Equal(t, "a size in a flag", c.Storage.MaxBytes, config.GiB)
	expect.NoError(t, c.Set("storage.max_bytes", "30 %", "--storage.max-bytes"))
	expect.Equal(t, "a percentage in a flag", fmt.Sprint(c.Storage.MaxBytes, c.Storage.ShareOfDisk()), "0 30%")
	_, said = checkFile(t, t.TempDir(), "storage: {max_bytes: 120%}", nil)
	expect.Equal(t, "too much", said, `error: h.yml:1: storage.max_bytes: expected a percentage from 1% to 100%, such as 50%, got "120%"`)
}

func TestServiceDiscoveryInAURLIsRefused(t *testing.T) {
	for _, url := range []string{"dns+http://lts/w", "srv+http://lts/w", "http://dns+lts/w", "http://srv+lts/w", "https://dnssrv+_w._tcp.lts/w"} {
		_, said := checkFile(t, t.TempDir(), "remote_write: [{name: lts, url: '"+url+"'}]", nil)
		if !strings.HasPrefix(said, "error: ") || !strings.Contains(said, "highlander does no service discovery") {
			t.Errorf("%s: %q", url, said)
		}
	}
}

func TestSizeIsShownAndHashedInWholeUnits(t *testing.T) {
	c, _ := checkFile(t, t.TempDir(), destination("queue_config: {max_bytes_per_second: 1500kbit}")+"web: {max_body_bytes: 1.5MiB}", nil)
	expect.Equal(t, "1500kbit", c.RemoteWrite[0].QueueConfig.MaxBytesPerSecond.String(), "183KiB108B")
	expect.Equal(t, "1.5MiB", c.Web.MaxBodyBytes.String(), "1MiB512KiB")
	expect.Equal(t, "hash, as 1.2.0 computes it", c.Hash(), "656ac742cfb04231")
}
