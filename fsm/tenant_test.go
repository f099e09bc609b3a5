package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

func TestHeadersOfTenants(t *testing.T) {
	const thanos = "Thanos-Tenant"
	m := ready(t)
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level3})
	m.refuses(fsm.ErrFeatureLevel, "header", &fsm.TenantOp{Tenant: "new", Header: thanos})
	m.must(&fsm.ClusterOp{FeatureLevel: fsm.Level4})
	m.must(&fsm.Switchover{Group: fsm.GroupID{Tenant: "old", Name: "g"}, To: "a", Reason: fsm.ReasonFirst})
	for _, tenant := range []string{"new", "new", "old"} {
		m.must(&fsm.TenantOp{Tenant: tenant, Header: thanos})
	}
	for i := range 20 {
		m.must(&fsm.TenantOp{Tenant: "fickle", Header: fmt.Sprint("X-", i)})
	}
	for name, f := range map[string]*fsm.FSM{"built": m.FSM, "restored": restored(t, snapshotBytes(t, m.FSM))} {
		headersOf := func(tenant string) string { return strings.Join(f.TenantHeaders(tenant), " ") }
		expect.Equal(t, name+": a tenant without a command", headersOf("other"), fsm.UsualTenantHeader)
		expect.Equal(t, name+": a new tenant", headersOf("new"), thanos)
		expect.Equal(t, name+": a tenant that had groups before", headersOf("old"), fsm.UsualTenantHeader+" "+thanos)
		expect.Equal(t, name+": a tenant with many headers", headersOf("fickle"), "X-12 X-13 X-14 X-15 X-16 X-17 X-18 X-19")
	}
}
