package fsm

import (
	"fmt"
	"testing"

	"github.com/highlander-io/highlander/test/expect"
)

func TestLogUsageByTenantAndGroup(t *testing.T) {
	var u usage
	index := uint64(0)
	for range 30_000 { // 3 GB
		for tenant, bytes := range map[string]uint64{"large": 90_000, "small": 10_000} {
			index++
			u.addBatch(index, GroupID{Tenant: tenant, Name: fmt.Sprint(index % 500)}, bytes)
		}
	}
	f := &FSM{state: state{usage: u, applied: index, destinations: map[string]*Destination{"lts": {}}}}
	share := func() (share float64) {
		var large, all float64
		for id, bytes := range f.LogUsage() {
			all += float64(bytes)
			if id.Tenant == "large" {
				large += float64(bytes)
			}
		}
		return large / all
	}
	if got := share(); got < 0.89 || got > 0.91 {
		t.Errorf("the large tenant has %.2f of the log, want 0.90", got)
	}
	if n := len(f.state.usage.periods); n > 3*usagePrecision {
		t.Errorf("%d periods", n)
	}
	f.state.usage.forgetUpTo(index / 2)
	if got := f.state.usage.bytes; got < 1.45e9 || got > 1.55e9 {
		t.Errorf("%d bytes are left of the second half, want 1.5 GB", got)
	}
	f.state.usage.forgetUpTo(index)
	if len(f.LogUsage()) != 0 || f.state.usage.bytes != 0 {
		t.Errorf("%d bytes are left when all is delivered", f.state.usage.bytes)
	}
}

// The log cannot be cut above the cursor of a refused tenant, so all later batches count for that tenant.
func TestLogUsageOfATenantBehind(t *testing.T) {
	var u usage
	for index := uint64(1); index <= 100; index++ {
		u.addBatch(index, GroupID{Tenant: fmt.Sprint(index % 10), Name: "prod"}, usageBytesMin)
	}
	lts := &Destination{Cursor: 80, Tenants: map[string]TenantCursor{"3": {Cursor: 20}}}
	f := &FSM{state: state{usage: u, applied: 100, destinations: map[string]*Destination{"lts": lts}}}
	usage := f.LogUsage()
	expect.Equal(t, "batches of the tenant behind, from 21 to 80", usage[GroupID{Tenant: "3"}]/usageBytesMin, 60)
	expect.Equal(t, "batches of another tenant, above 80", usage[GroupID{Tenant: "4", Name: "prod"}]/usageBytesMin, 2)
}
