package config_test

import (
	"strings"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

// CFG-3: each rule has a case here, and its error names the key, the line and the expected value.
func TestValidateErrorsNameKeyAndLine(t *testing.T) {
	lts := func(lines string) string {
		return "remote_write:\n  - name: a\n    url: http://x\n" + lines
	}
	checkErrors(t, [][2]string{
		{"node:\n  id: a/b", `line 2: node.id: expected a name without spaces, slashes and control characters, got "a/b"`},
		{"node:\n  id: " + strings.Repeat("a", 129), `line 2: node.id: expected at most 128 bytes`},
		{"storage:\n  path: ''", `line 2: storage.path: expected a directory, for example /var/lib/highlander`},
		{"storage:\n  when_full: panic", `line 2: storage.when_full: expected reject or drop_oldest, got "panic"`},
		{"web:\n  listen_address: '6745'", `line 2: web.listen_address: expected HOST:PORT or :PORT, for example :6745, got "6745"`},
		{"web:\n  listen_address: ':70000'", `line 2: web.listen_address: expected a port from 0 to 65535, got ":70000"`},
		{"web:\n  max_body_bytes: 2GiB", `line 2: web.max_body_bytes: expected more than 0 and at most 1GiB, got 2GiB`},
		{"web:\n  max_body_bytes: 0", `line 2: web.max_body_bytes: expected more than 0`},
		{"cluster:\n  bind_address: localhost", `line 2: cluster.bind_address: expected HOST:PORT or :PORT, for example :6745, got "localhost"`},
		{"cluster:\n  bind_address: 10.0.0.1:6746", `line 2: cluster.bind_address: other machines can reach "10.0.0.1:6746", so cluster.tls is needed`},
		{"cluster:\n  bind_address: 0.0.0.0:6746\n  insecure: true", `cluster.advertise_address: cluster.bind_address "0.0.0.0:6746" does not say where the other nodes reach this one; for example: advertise_address: 10.0.0.1:6746`},
		{"cluster:\n  bind_address: :6746\n  insecure: true", `cluster.advertise_address: cluster.bind_address ":6746" does not say where`},
		{"cluster:\n  advertise_address: '[::]:6746'", `line 2: cluster.advertise_address: expected an address that the other nodes can dial, got "[::]:6746"`},
		{"cluster:\n  advertise_address: a:0", `line 2: cluster.advertise_address: expected a port from 1 to 65535, got "a:0"`},
		{"cluster:\n  join: [a:1, b]", `line 2: cluster.join: expected HOST:PORT, for example 10.0.0.1:6746, got "b"`},
		{"cluster:\n  join: [a:1, a:1]", `line 2: cluster.join: expected each node once, got "a:1" twice`},
		{"cluster:\n  tls:\n    ca_file: /ca", `cluster.tls.cert_file: file is missing; cluster.tls needs ca_file, cert_file and key_file`},
		{"sources:\n  labels:\n    - {group: '', replica: r}", `line 3: sources.labels[0].group: expected the name of a label, got ""`},
		{"sources:\n  labels:\n    - {group: g, replica: __name__}", `line 3: sources.labels[0].replica: expected the name of a label, got "__name__"`},
		{"sources:\n  labels:\n    - {group: g, replica: g}", `line 3: sources.labels[0]: expected two different labels, got "g" twice`},
		{"sources:\n  labels:\n    - {group: g, replica: r}\n    - {group: g, replica: r}", `line 4: sources.labels[1]: expected every pair once`},
		{"sources:\n  labels:\n    - {group: [], replica: r}", `line 3: sources.labels[0].group: expected the name of a label, got ""`},
		{"sources:\n  labels:\n    - {group: [a, [b]], replica: r}", `line 3: sources.labels[0].group[1]: expected the name of a label, got a list`},
		{"sources:\n  labels:\n    - {group: [a, r], replica: r}", `line 3: sources.labels[0]: expected two different labels, got "r" twice`},
		{"sources:\n  tenant_headers: []", `line 2: sources.tenant_headers: expected at least one header`},
		{"sources:\n  tenant_headers: [Authorization]", `line 2: sources.tenant_headers: expected a header such as THANOS-TENANT`},
		{lts("    tenant_header: a b"), `line 4: remote_write[0].tenant_header: expected the name of a header, got "a b"`},
		{"sources:\n  default_group: ''", `line 2: sources.default_group: expected a name of 1 to 128 bytes`},
		{"sources:\n  unidentified: drop", `line 2: sources.unidentified: expected elect or pass or reject, got "drop"`},
		{"sources:\n  tenant: a", `line 2: sources.tenant: expected accept or ignore, got "a"`},
		{"sources:\n  request_weight: maybe", `line 2: sources.request_weight: expected accept or ignore, got "maybe"`},
		{"sources:\n  failover_timeout: 0s", `line 2: sources.failover_timeout: expected more than 0s, got 0s`},
		{"sources:\n  max_lag: 0s", `line 2: sources.max_lag: expected more than 0s, got 0s`},
		{"sources:\n  forget_after: 10s", `line 2: sources.forget_after: expected more than the longest failover_timeout (15s), got 10s`},
		{"sources:\n  forget_after: 2m\n  overrides: [{failover_timeout: 2m}]", `line 2: sources.forget_after: expected more than the longest failover_timeout (2m), got 2m`},
		{"sources:\n  overrides:\n    - {groups: [a]}", `line 3: sources.overrides[0]: expected failover_timeout, max_lag, preempt_after or fill; for example`},
		{"sources:\n  fill_max_bytes: 0", `line 2: sources.fill_max_bytes: expected at least 1MiB, got 0`},
		{"sources:\n  overrides:\n    - failover_timeout: 0s\n      max_lag: 0s", `line 4: sources.overrides[0].max_lag: expected more than 0s, got 0s`},
		{"standby:\n  margin: 0s", `line 2: standby.margin: expected more than the longest scrape interval and at most 15m, got 0s`},
		{"standby:\n  margin: 16m", `line 2: standby.margin: expected more than the longest scrape interval and at most 15m, got 16m`},
		{lts("  - url: http://y"), `line 4: remote_write[1].name: name is missing: several destinations need names, because ` +
			`each backlog is stored under a name (a single entry is called remote-0); for example: name: y`},
		{"remote_write:\n  - name: a b\n    url: http://x", `line 2: remote_write[0].name: expected a name without spaces`},
		{lts("  - name: a\n    url: http://y"), `line 4: remote_write[1].name: expected a unique name, got "a", which remote_write[0] also has`},
		{"remote_write:\n  - name: a", `line 2: remote_write[0].url: expected a URL such as http://lts.example/api/v1/write, got ""`},
		{"remote_write:\n  - name: a\n    url: ftp://x", `line 3: remote_write[0].url: expected a URL such as http://lts.example/api/v1/write, got "ftp://x"`},
		{lts("    protobuf_message: v2"), `line 4: remote_write[0].protobuf_message: expected prometheus.WriteRequest or io.prometheus.write.v2.Request, got "v2"`},
		{lts("    remote_timeout: 0s"), `line 4: remote_write[0].remote_timeout: expected more than 0s, got 0s`},
		{lts("    headers: {authorization: x}"), `line 4: remote_write[0].headers: expected basic_auth, authorization or oauth2 instead of the header "authorization"`},
		{lts("    sigv4: {region: eu}\n    basic_auth: {username: u}"), `line 2: remote_write[0]: expected only one authentication method, got basic_auth and sigv4`},
		{lts("    headers: {content-type: x}"), `line 4: remote_write[0].headers: expected headers that the protocol does not set itself, got "content-type"`},
		{lts("    headers: {'a b': x}"), `line 4: remote_write[0].headers: expected the name of a header, got "a b"`},
		{lts("    write_relabel_configs:\n      - {action: hashmod, target_label: a}"), `line 4: remote_write[0].write_relabel_configs[0]: relabel configuration for hashmod requires non-zero modulus`},
		{lts("    write_relabel_configs: [null]"), `line 4: remote_write[0].write_relabel_configs[0]: expected a relabelling rule, got nothing`},
		{lts("    queue_config:\n      max_samples_per_send: 0"), `line 5: remote_write[0].queue_config.max_samples_per_send: expected 1 or more, got 0`},
		{lts("    queue_config:\n      max_bytes_per_send: 1"), `line 5: remote_write[0].queue_config.max_bytes_per_send: expected 1KiB or more, got 1B`},
		{lts("    queue_config:\n      max_bytes_per_second: 10"), `line 5: remote_write[0].queue_config.max_bytes_per_second: expected 0 (no limit) or 1KiB or more, got 10B`},
		{lts("    queue_config:\n      max_shards: 0"), `line 5: remote_write[0].queue_config.max_shards: expected 1 to 64, got 0`},
		{"remote_write:\n  - name: a\n    url: http://x/" + strings.Repeat("a", 8<<10), `line 3: remote_write[0].url: expected a URL of at most 8KiB`},
	})
}

func TestValidateAcceptsCorrectFiles(t *testing.T) {
	checkErrors(t, [][2]string{
		{"cluster: {bind_address: 'localhost:1'}"},
		{"cluster: {bind_address: '[::1]:1'}"},
		{"cluster: {bind_address: '10.0.0.1:1', tls: {ca_file: a, cert_file: b, key_file: c}}"},
		{"cluster: {bind_address: '10.0.0.1:1', insecure: true}"},
		{"cluster: {bind_address: ':1', advertise_address: 'n1:1', insecure: true}"},
		{"sources: {labels: [], preempt_after: 0s}\nweb: {listen_address: '127.0.0.1:0'}\nstorage: {dead_letter_max_bytes: 0, min_free_bytes: 0}"},
		{"remote_write: [{name: a, url: http://x, oauth2: {client_id: i, client_secret: s, token_url: http://y, scopes: [z]}}]"},
		{"remote_write: [{name: a, url: http://x, http_headers: {X-A: {values: [b]}}}]"},
	})
}

// A flag can correct a wrong value of the file. If the flag itself is wrong, the error names the flag.
func TestFlagMayCorrectTheFile(t *testing.T) {
	c := mustParse(t, "cluster:\n  bind_address: 10.0.0.1:6746\n")
	before := c
	expect.NoError(t, c.Set("cluster.insecure", "true", "--cluster.insecure"))
	if err := c.Validate(); err != nil {
		t.Errorf("a flag does not mend the file: %v", err)
	}
	expect.NoError(t, c.Set("cluster.bind_address", "x", "--cluster.bind-address"))
	err := c.Validate()
	if want := `--cluster.bind-address: cluster.bind_address: expected HOST:PORT or :PORT, for example :6745, got "x"`; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := before.Validate(); err == nil || !strings.HasPrefix(err.Error(), "line 2:") {
		t.Errorf("a copy was changed: %v", err)
	}
}
