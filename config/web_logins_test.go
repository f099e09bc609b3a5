package config_test

import (
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func TestLoginHashesDependOnlyOnWhoGetsIn(t *testing.T) {
	ca := func(name string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte(name)}))
	}
	dir := t.TempDir()
	for name, content := range map[string]string{
		"both.crt": ca("old") + ca("new"), "reversed.crt": "# new\n" + ca("new") + ca("old"), "old.crt": ca("old"),
	} {
		expect.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	const usual = `{basic_auth_users: {a: salt1, b: salt2}, tls_server_config: {cert_file: n1.crt, client_ca_file: both.crt,
  client_auth_type: RequireAndVerifyClientCert, client_allowed_sans: [x, y]}}`
	hashesOf := func(text string) map[string]string {
		return expect.Value(config.ParseWebFile([]byte(text))).LoginHashes(dir)
	}
	for _, tt := range []struct{ old, changed, want string }{
		{"a: salt1, b: salt2", "b: salt3, a: salt4", ""},
		{"n1.crt", "n2.crt", ""},
		{"both.crt", filepath.Join(dir, "reversed.crt"), ""},
		{"client_ca_file: both.crt", fmt.Sprintf("client_ca: %q", ca("old")+ca("new")), ""},
		{"both.crt", "unreadable.crt", ""},
		{"[x, y]", "[y, x, y]", ""},
		{", b: salt2", "", "basic_auth_users"},
		{"both.crt", "old.crt", "client_ca_file"},
		{"RequireAndVerifyClientCert", "VerifyClientCertIfGiven", "client_auth_type"},
		{"[x, y]", "[x]", "client_allowed_sans"},
	} {
		before, after := hashesOf(usual), hashesOf(strings.Replace(usual, tt.old, tt.changed, 1))
		maps.DeleteFunc(after, func(key, hash string) bool { return before[key] == hash })
		expect.Equal(t, "keys that differ with "+tt.changed, strings.Join(slices.Sorted(maps.Keys(after)), " "), tt.want)
	}
	isSame := func(a, b string) bool {
		return maps.Equal(hashesOf("tls_server_config: {"+a+"}"), hashesOf("tls_server_config: {"+b+"}"))
	}
	expect.Equal(t, "the default", isSame("", "client_auth_type: NoClientCert"), true)
	expect.Equal(t, "an old name", isSame("client_auth_type: RequireClientCert", "client_auth_type: RequireAnyClientCert"), true)
	expect.Equal(t, "every name and no name", isSame("", "client_allowed_sans: []"), false)
}
