package config_test

import (
	"path/filepath"
	"reflect"
	"testing"

	"github.com/highlander-io/highlander/config"
)

func TestWebFileIsValidated(t *testing.T) {
	const users = "basic_auth_users: {team-a: $2y$10$hash}\n"
	const names = "tls_server_config: {client_allowed_sans: [agent], client_auth_type: "
	for _, tt := range []struct{ file, web, want string }{
		{users, "", ""},
		{users + "rate_limit: {interval: 1s, burst: 5}", "", "line 2: web.config_file: expected no rate_limit in "},
		{"basic_auth_users: [SECRET", "", "web.yml: yaml"},
		{"basic_auth_users: {a: [SECRET]}\nrate_limit: SECRET", "", "web.yml: yaml"},
		{users, "permissions: [{users: [team-a]}, {users: ['team-*', '*']}]", ""},
		{users, "permissions: [{users: [team-a]}, {users: [tema-b]}]", `web.permissions[1].users: expected a user of basic_auth_users in `},
		{users, "permissions: [{certificates: [a]}]", "web.permissions[0].certificates: expected client_auth_type"},
		{"\n", "", "web.yml: the file is empty"},
		{"# basic_auth_users:\n---\n", "", "web.yml: the file is empty"},
		{"{}", "", ""},
		{names + "RequireAndVerifyClientCert}", "", ""},
		{names + "RequireAnyClientCert}", "", "expected client_auth_type RequireAndVerifyClientCert"},
		{names + "RequireClientCert}", "", "expected client_auth_type RequireAndVerifyClientCert"},
		{"", "permissions: [{users: [team-a]}]", ""},
	} {
		path := filepath.Join(t.TempDir(), "web.yml")
		if tt.file != "" {
			write(t, path, tt.file)
		}
		checkErrors(t, [][2]string{{"web:\n  config_file: " + path + "\n  " + tt.web, tt.want}})
	}
}

func TestPermissionsAreParsedAndValidated(t *testing.T) {
	c := mustParse(t, "web: {config_file: /nowhere, permissions: [{users: [a]}, {certificates: [b], tenants: [''], groups: [g]}]}")
	want := []config.Permission{
		{Users: []string{"a"}, Tenants: []string{"*"}, Groups: []string{"*"}},
		{Certificates: []string{"b"}, Tenants: []string{""}, Groups: []string{"g"}},
	}
	if err := c.Validate(); err != nil || !reflect.DeepEqual(c.Web.Permissions, want) {
		t.Errorf("%v, %+v", err, c.Web.Permissions)
	}
	other := mustParse(t, "web: {permissions: [{users: [a]}]}")
	if plain := config.Default(); c.Hash() == plain.Hash() || other.Hash() == c.Hash() {
		t.Error("permissions decide, and are not in the hash")
	}
	checkErrors(t, [][2]string{
		{"web: {permissions: [{users: ['*'], groups: ['a-*']}]}", ""},
		{"web: {permissions: [{groups: [g]}]}", "web.permissions[0].users: expected users or certificates"},
		{"web: {permissions: [{users: [a]}]}", "web.permissions[0].users: expected web.config_file"},
		{"web: {permissions: [{certificates: [a]}]}", "web.permissions[0].users: expected web.config_file"},
		{"web: {permissions: [{users: ['*'], tenants: []}]}", "web.permissions[0].tenants: expected tenants"},
		{"web: {permissions: [{users: ['*'], groups: []}]}", "web.permissions[0].groups: expected groups"},
	})
}
