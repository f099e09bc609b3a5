package server

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/disk"
	"github.com/highlander-io/highlander/test/expect"
)

// The first override in sources.overrides that matches a group applies to it. Settings that are not in the override keep their general
// value.
func TestFirstMatchingOverrideCounts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "highlander.yml")
	expect.NoError(t, os.WriteFile(file, []byte(`
sources:
  max_lag: 2m
  overrides:
    - {tenants: [a], groups: ["edge-*"], failover_timeout: 5m}
    - {groups: ["edge-1", "*-slow"], failover_timeout: 7m, max_lag: 9m, preempt_after: 0s}
    - {tenants: [b], max_lag: 3m, fill: false}
`), 0o600))
	c, _, err := config.Load(file, nil)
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
		want := fsm.Policy{FailoverTimeout: tt.failover, PreemptAfter: tt.preempt, MaxLag: tt.lag, Fill: tt.group != "edge"}
		if got != want {
			t.Errorf("%s/%s: %+v, want %+v", tt.tenant, tt.group, got, want)
		}
	}
	if got := c.Sources.LongestFailoverTimeout().String(); got != "7m" {
		t.Errorf("the longest failover_timeout is %s, want 7m", got)
	}
}

// A reload applies the settings that a running node can change. The others keep the values with which the node was started.
func TestReloadKeepsSettingsOfTheStart(t *testing.T) {
	now, next := config.Default(), config.Default()
	next.Storage.MaxBytes, next.Storage.MinFreeBytes, next.Storage.WhenFull = 1<<26, 1<<20, config.DropOldest
	next.Web.MaxBodyBytes, next.Web.ListenAddress = 1<<20, "127.0.0.1:1"
	next.Web.Permissions = []config.Permission{{Users: []string{"*"}}}
	next.Cluster.Join = []string{"127.0.0.1:1"}
	next.Standby.Margin *= 2
	next.Sources.FailoverTimeout *= 2
	got := applicableConfig(&now, next)
	want := now
	want.Storage.WhenFull, want.Web.MaxBodyBytes, want.Sources.FailoverTimeout = config.DropOldest, 1<<20, next.Sources.FailoverTimeout
	want.Cluster.Join, want.Web.Permissions = next.Cluster.Join, next.Web.Permissions
	if !reflect.DeepEqual(got, want) {
		t.Errorf("in force: %+v, want %+v", got, want)
	}
	if keys := strings.Join(findRestartSections(&got, &next), " "); keys != "storage web standby" {
		t.Errorf("said to need a restart: %s", keys)
	}
	next.Web.ConfigFile = "web.yml"
	expect.Equal(t, "permissions for users that are not in force", len(applicableConfig(&now, next).Web.Permissions), 0)
	next = now
	next.Storage.WhenFull = config.DropOldest
	if got = applicableConfig(&now, next); len(findRestartSections(&got, &next)) > 0 {
		t.Error("said to need a restart: when_full, which does not")
	}
}

// The part of the log that is kept for cutoffs is limited, so that it alone never fills the disk.
func TestMarginNeverFillsTheDisk(t *testing.T) {
	storage := config.Storage{MaxBytes: 20 * config.GiB, MinFreeBytes: config.GiB}
	const gib = int64(config.GiB)
	for _, tt := range []struct {
		name            string
		wal, free, want int64
	}{
		{"a large disk", gib, 100 * gib, 20 * gib / 8},
		{"a small disk", 2 * gib, 7 * gib, gib},
		{"a short disk", 8 * gib, gib, gib},
		{"a disk that others have filled", gib, 0, disk.SegmentBytesMin},
	} {
		if got := cutoffBytes(storage, disk.State{WALBytes: tt.wal, FreeBytes: tt.free}); got != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, got, tt.want)
		}
	}
}
