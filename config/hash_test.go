package config_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
)

// The hash of the default configuration is the same in every version, since nodes of two versions compare it during an upgrade.
func TestHashOfDefaultsNeverChanges(t *testing.T) {
	c := config.Default()
	if got, want := c.Hash(), "e3b0c44298fc1c14"; got != want {
		t.Errorf("defaults: got %s, want %s", got, want)
	}
	c = mustParse(t, full) // with the keys that every version knows
	c.Sources.Fill, c.Sources.FillMaxBytes, c.Sources.Overrides[0].Fill = true, config.Default().Sources.FillMaxBytes, nil
	if got, want := c.Hash(), "8ef9a0669e6608ec"; got != want {
		t.Errorf("full: got %s, want %s", got, want)
	}
}

// CFG-5: the hash changes with the settings that must be equal on all nodes, and not with others, such as a node's name and addresses.
func TestHashCoversSharedSettingsOnly(t *testing.T) {
	c := mustParse(t, full) // every key has another value than the default
	want := []string{
		"remote_write lts",
		"sources.default_group", "sources.failover_timeout", "sources.fill", "sources.fill_max_bytes",
		"sources.forget_after", "sources.labels", "sources.max_lag", "sources.overrides",
		"sources.preempt_after", "sources.request_weight", "sources.tenant", "sources.unidentified",
		"standby.buffer_bytes", "standby.clock_skew_guard", "standby.margin",
		"storage.dead_letter_max_bytes", "storage.max_share", "storage.when_full",
		"web.max_body_bytes",
	}
	if got := slices.Sorted(maps.Keys(c.Hashes())); !slices.Equal(got, want) {
		t.Errorf("the hash covers\n%q, want\n%q", got, want)
	}
	seen := map[string]string{c.Hash(): "full"}
	for _, change := range [][2]string{
		{"max_lag: 2m", "max_lag: 3m"},
		{"{group: a, replica: b}", "{group: a, replica: c}"},
		{"[{group: a, replica: b}]", "[]"},
		{"name: lts", "name: ltt"},
		{"lts.example/write", "lts.example/push"},
		{"protobuf_message: io.prometheus.write.v2.Request", "protobuf_message: prometheus.WriteRequest"},
		{"X-Scope-OrgID: t", "X-Scope-OrgID: u"},
		{"X-Scope-OrgID: t", "X-Scope-OrgID: t, X-B: c"},
		{"headers: {X-Scope-OrgID: t}", "http_headers: {X-Scope-OrgID: {values: [v]}}"},
		{"headers: {X-Scope-OrgID: t}", "http_headers: {X-Scope-OrgID: {values: [w]}}"},
		{"username: u", "username: v"},
		{"regex: x", "regex: y"},
		{"max_backlog_bytes: 1GiB", "max_backlog_bytes: 2GiB"},
		{"max_shards: 4", "max_shards: 5"},
		{"basic_auth: {username: u, password: p}", "sigv4: {region: eu-west-1}"},
		{"basic_auth: {username: u, password: p}", "sigv4: {region: eu-west-2}"},
	} {
		other := mustParse(t, strings.ReplaceAll(full, change[0], change[1]))
		if before, ok := seen[other.Hash()]; ok {
			t.Errorf("%s: the same hash as %s", change[1], before)
		}
		seen[other.Hash()] = change[1]
	}
	own := strings.NewReplacer("password: p", "password_file: /p", "proxy.example", "proxy2.example", "backlog_bytes: 1GiB", "backlog_bytes: 1024MiB")
	if same := mustParse(t, own.Replace(full)); same.Hash() != c.Hash() {
		t.Error("a secret, a proxy or the spelling of a size changes the hash")
	}
}

func TestHashIgnoresOrderOfDestinations(t *testing.T) {
	a := mustParse(t, "remote_write: [{name: a, url: http://x}, {name: b, url: http://y}]")
	b := mustParse(t, "remote_write: [{name: b, url: http://y}, {name: a, url: http://x}]")
	if a.Hash() != b.Hash() {
		t.Error("the order of destinations decides")
	}
}
