package client_test

import (
	"net/http"
	"testing"

	"github.com/highlander-io/highlander/egress/client"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHeaderOfTheTenant(t *testing.T) {
	var got string
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		got = r.Header.Get("X-Scope-OrgID") + "|" + r.Header.Get("THANOS-TENANT")
	})
	thanos := func(string) []string { return []string{"Thanos-Tenant"} }
	both := func(string) []string { return []string{"X-Scope-Orgid", "Thanos-Tenant"} }
	fixed := map[string]string{"THANOS-TENANT": "ours"}
	for _, tt := range []struct {
		name    string
		options client.Options
		want    string
	}{
		{"as the sender named it", client.Options{SendersHeaders: thanos}, "|team"},
		{"as two senders named it", client.Options{SendersHeaders: both}, "team|team"},
		{"from Thanos to Mimir", client.Options{SendersHeaders: thanos, TenantHeader: "X-Scope-OrgID"}, "team|"},
		{"only to Thanos", client.Options{SendersHeaders: both, TenantHeader: "thanos-tenant"}, "|team"},
		{"the destination sets one of the headers", client.Options{SendersHeaders: both, Headers: fixed}, "team|ours"},
		{"the destination sets its tenant header", client.Options{SendersHeaders: both, Headers: fixed, TenantHeader: "THANOS-TENANT"}, "|ours"},
	} {
		tt.options.URL = url
		r := request()
		r.Tenant = "team"
		expect.Equal(t, tt.name+": outcome", open(t, tt.options).Send(t.Context(), r).Outcome, client.Delivered)
		expect.Equal(t, tt.name, got, tt.want)
	}
}

func TestTenantThatTwoHeadersNameTogether(t *testing.T) {
	var got string
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		got = r.Header.Get("AccountID") + "|" + r.Header.Get("ProjectID") + "|" + r.Header.Get("X-Scope-OrgID")
	})
	for tenantHeader, want := range map[string]string{"": "1|2|", "AccountID": "1|2|", "X-Scope-OrgID": "||1:2"} {
		pair := func(string) []string { return []string{"Accountid:Projectid"} }
		c := open(t, client.Options{URL: url, SendersHeaders: pair, TenantHeader: tenantHeader})
		r := request()
		r.Tenant = "1:2"
		expect.Equal(t, "outcome", c.Send(t.Context(), r).Outcome, client.Delivered)
		expect.Equal(t, "headers with tenant_header: "+tenantHeader, got, want)
	}
}
