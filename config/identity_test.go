package config_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/test/expect"
)

func identityOf(t *testing.T, keys string) config.Identity {
	file := filepath.Join(t.TempDir(), "highlander.yml")
	expect.NoError(t, os.WriteFile(file, []byte("remote_write: [{name: lts, "+keys+"}]"), 0o600))
	c, _, err := config.Load(file, nil)
	expect.NoError(t, err)
	return c.Identities()[0]
}

func TestWhatChangesTheIdentityOfADestination(t *testing.T) {
	const url, user = "url: 'http://lts/push', ", "basic_auth: {username: a, password: p}"
	oauth := func(id, secret string) string {
		return url + "oauth2: {token_url: 'http://sso', client_id: " + id + ", client_secret: " + secret + "}"
	}
	for name, c := range map[string]struct{ before, after, changes string }{
		"tenant":          {url + "headers: {X-Scope-OrgID: a}", url + "headers: {X-Scope-OrgID: b}", "tenant"},
		"tenant in a URL": {"url: 'http://lts/insert/1/write'", "url: 'http://lts/insert/2/write'", "tenant"},
		"case of a name":  {url + "headers: {X-Scope-OrgID: a}", url + "headers: {x-scope-orgid: a}", ""},
		"host":            {url + user, "url: 'http://proxy/push', " + user, ""},
		"path":            {url + user, "url: 'http://lts/other', " + user, "account"},
		"user":            {url + user, url + "basic_auth: {username: b, password: p}", "account"},
		"query":           {"url: 'http://lts/push?db=a'", "url: 'http://lts/push?db=b'", "account"},
		"password":        {url + user, url + "basic_auth: {username: a, password: q}", ""},
		"password in URL": {"url: 'http://a:p@lts/push'", "url: 'http://a:q@lts/push'", ""},
		"token":           {url + "bearer_token: a", url + "bearer_token: b", "login"},
		"form of a token": {url + "bearer_token: a", url + "authorization: {credentials: a}", ""},
		"key in a header": {url + "headers: {X-Key: a}", url + "headers: {X-Key: b}", "login"},
		"secret header":   {url + "http_headers: {X-Key: {secrets: [a]}}", url + "http_headers: {X-Key: {secrets: [b]}}", "login"},
		"client":          {oauth("a", "s"), oauth("b", "s"), "login"},
		"client secret":   {oauth("a", "s"), oauth("a", "t"), ""},
	} {
		t.Run(name, func(t *testing.T) {
			before, after, changes := identityOf(t, c.before), identityOf(t, c.after), ""
			switch {
			case before.Tenant != after.Tenant:
				changes = "tenant"
			case before.Account != after.Account:
				changes = "account"
			case before.Login != after.Login:
				changes = "login"
			}
			expect.Equal(t, "what changes", changes, c.changes)
		})
	}
}

// After an upgrade, other hashes would look like another account.
func TestIdentityIsPartOfTheFormat(t *testing.T) {
	got := identityOf(t, "url: 'http://lts/push?p=s', headers: {X-Scope-OrgID: a, X-Key: k}, bearer_token: t")
	expect.Equal(t, "identity", got, config.Identity{Tenant: "6d870e29a1a32d43", Account: "084e2b3463c4be0b", Login: "45d6aee4031baecc"})
}

func TestTokensDifferInFIPSMode(t *testing.T) {
	cmd := exec.Command(os.Args[0], "-test.run=^Test(WhatChangesTheIdentityOfADestination|IdentityIsPartOfTheFormat)$")
	cmd.Env = append(os.Environ(), "GODEBUG=fips140=only")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
