package server

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/test/expect"
)

// The first override in sources.overrides that matches a group applies to it. Settings that are not in the override keep their general
// value.
func TestFirstMatchingOverrideCounts(t *testing.T) {
	c, _, err := config.Load(writeFile(t, filepath.Join(t.TempDir(), "highlander.yml"), `
sources:
  max_lag: 2m
  overrides:
    - {tenants: [a], groups: ["edge-*"], failover_timeout: 5m}
    - {groups: ["edge-1", "*-slow"], failover_timeout: 7m, max_lag: 9m, preempt_after: 0s}
    - {tenants: [b], max_lag: 3m}
`))
	expect.NoError(t, err)
	o := ingestOptions(&c)
	for _, tt := range []struct {
		tenant, group          string
		failover, lag, preempt time.Duration
	}{
		{"a", "edge-1", 5 * time.Minute, 2 * time.Minute, 10 * time.Second},
		{"b", "edge-1", 7 * time.Minute, 9 * time.Minute, 0},
		{"", "a-slow", 7 * time.Minute, 9 * time.Minute, 0},
		{"b", "edge", 15 * time.Second, 3 * time.Minute, 10 * time.Second},
		{"", "prod", 15 * time.Second, 2 * time.Minute, 10 * time.Second},
	} {
		got := o.Override(fsm.GroupID{Tenant: tt.tenant, Name: tt.group}, o.Policy)
		if want := (fsm.Policy{FailoverTimeout: tt.failover, PreemptAfter: tt.preempt, MaxLag: tt.lag}); got != want {
			t.Errorf("%s/%s: %+v, want %+v", tt.tenant, tt.group, got, want)
		}
	}
	if got := c.Sources.LongestFailoverTimeout().String(); got != "7m" {
		t.Errorf("the longest failover_timeout is %s, want 7m", got)
	}
}
