package status

import (
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/server/datadir"
	"github.com/highlander-io/highlander/test/expect"
)

func TestAnotherTenantIsNoticedAfterARestartButAnotherKeyIsNot(t *testing.T) {
	dir, url := t.TempDir(), "http://lts/push"
	startWith := func(at int64, headers map[string]string) int64 {
		c := &config.Config{RemoteWrite: []config.RemoteWrite{{Name: "lts", URL: url, Headers: headers}}}
		tenants := updateTenants(expect.Value(datadir.ReadTenants(dir)), c, time.UnixMilli(at))
		expect.NoError(t, datadir.WriteTenants(dir, tenants))
		return tenants["lts"].ChangedAt
	}
	expect.Equal(t, "first start", startWith(1, map[string]string{"X-Scope-OrgID": "trial", "X-Key": "1"}), 0)
	expect.Equal(t, "another key", startWith(2, map[string]string{"x-scope-orgid": "trial", "X-Key": "2"}), 0)
	expect.Equal(t, "another tenant", startWith(3, map[string]string{"X-Scope-OrgID": "prod"}), 3)
	expect.Equal(t, "the same again", startWith(4, map[string]string{"X-Scope-OrgID": "prod"}), 3)
	url = "http://proxy/push"
	expect.Equal(t, "another way to the storage", startWith(5, map[string]string{"X-Scope-OrgID": "prod"}), 3)
	url = "http://proxy/insert/7/prometheus/api/v1/write"
	expect.Equal(t, "another account", startWith(6, map[string]string{"X-Scope-OrgID": "prod"}), 6)
}
