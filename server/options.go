package server

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest"
	"github.com/highlander-io/highlander/internal/wire"
	"github.com/highlander-io/highlander/server/disk"
)

const (
	snapshotBytesMax = 128 << 20
	segmentBytesMax  = 64 << 20
)

// segmentBytes returns the size of a segment. snapshotBytes returns how many bytes are applied between two snapshots. Both are small
// against storage.max_bytes, because the log holds up to that much more than the backlog.
func segmentBytes(storage config.Storage) int64 {
	return min(segmentBytesMax, max(disk.SegmentBytesMin, int64(storage.MaxBytes)/64))
}

func snapshotBytes(storage config.Storage) int64 {
	return min(snapshotBytesMax, max(2*disk.SegmentBytesMin, int64(storage.MaxBytes)/32))
}

// cutoffBytes bounds the part of the log that is kept for cutoffs, even if standby.margin asks for more. Otherwise a full disk could stay
// full: without writes, no entry becomes older than the margin.
func cutoffBytes(storage config.Storage, state disk.State) int64 {
	room := min(int64(storage.MaxBytes), state.WALBytes+state.FreeBytes-int64(storage.MinFreeBytes))
	return max(disk.SegmentBytesMin, room/8)
}

// logMargin returns how long the log keeps delivered entries for cutoffs. A switchover may come as late as twice standby.margin and
// failover_timeout after the last sample of the old source. The entries of one more margin must still exist then.
func logMargin(c *config.Config) time.Duration {
	return min(3*time.Duration(c.Standby.Margin)+time.Duration(c.Sources.LongestFailoverTimeout()), fsm.MarginMax)
}

func ingestOptions(c *config.Config) ingest.Options {
	o := ingest.Options{
		DefaultGroup:  c.Sources.DefaultGroup,
		Unidentified:  c.Sources.Unidentified,
		IgnoreTenant:  c.Sources.Tenant == config.TenantIgnore,
		TenantHeaders: c.Sources.TenantHeaders,
		RequestWeight: c.Sources.RequestWeight == config.WeightAccept,
		Policy: fsm.Policy{
			FailoverTimeout: time.Duration(c.Sources.FailoverTimeout),
			PreemptAfter:    time.Duration(c.Sources.PreemptAfter),
			MaxLag:          time.Duration(c.Sources.MaxLag),
			Fill:            c.Sources.Fill,
		},
		Override:       overridePolicy(c.Sources.Overrides),
		Margin:         time.Duration(c.Standby.Margin),
		ClockSkewGuard: time.Duration(c.Standby.ClockSkewGuard),
		StandbyBytes:   cmp.Or(int64(c.Standby.BufferBytes), int64(c.Storage.MaxBytes)/10),
		ForgetAfter:    time.Duration(c.Sources.ForgetAfter),
		FillBytes:      int64(c.Sources.FillMaxBytes),
		MaxBodyBytes:   int64(c.Web.MaxBodyBytes),
	}
	for _, p := range c.Web.Permissions {
		o.Permissions = append(o.Permissions, ingest.Permission(p))
	}
	for _, pair := range c.Sources.Labels {
		o.Pairs = append(o.Pairs, wire.Pair(pair))
	}
	return o
}

// overridePolicy returns a function that changes the policy of a group as the first matching override says. It returns nil if there are no
// overrides.
func overridePolicy(overrides []config.Override) func(fsm.GroupID, fsm.Policy) fsm.Policy {
	if len(overrides) == 0 {
		return nil
	}
	matches := func(patterns []string, name string) bool {
		return len(patterns) == 0 || ingest.MatchesAny(patterns, name)
	}
	return func(id fsm.GroupID, p fsm.Policy) fsm.Policy {
		i := slices.IndexFunc(overrides, func(o config.Override) bool { return matches(o.Tenants, id.Tenant) && matches(o.Groups, id.Name) })
		if i < 0 {
			return p
		}
		set := func(to *time.Duration, from *config.Duration) {
			if from != nil {
				*to = time.Duration(*from)
			}
		}
		set(&p.FailoverTimeout, overrides[i].FailoverTimeout)
		set(&p.PreemptAfter, overrides[i].PreemptAfter)
		set(&p.MaxLag, overrides[i].MaxLag)
		if fill := overrides[i].Fill; fill != nil {
			p.Fill = *fill
		}
		return p
	}
}

// EgressDestinations returns the destinations of a configuration. It is exported for the simulator, see DataPath.
func EgressDestinations(c *config.Config) []egress.Destination {
	c = c.WithoutUnusedCredentials()
	list := make([]egress.Destination, len(c.RemoteWrite))
	for i, identity := range c.Identities() {
		list[i] = egress.Destination{RemoteWrite: c.RemoteWrite[i], Identity: identity}
	}
	return list
}

// applicableConfig returns the configuration after a reload: now, with those values of next that a running node can change. The other
// values stay as they are until a restart, for example the size of a segment.
func applicableConfig(now *config.Config, next config.Config) config.Config {
	running := *now
	running.Sources, running.RemoteWrite, running.Storage.WhenFull = next.Sources, next.RemoteWrite, next.Storage.WhenFull
	running.Web.MaxBodyBytes, running.Storage.Retention = next.Web.MaxBodyBytes, next.Storage.Retention
	if next.Web.ConfigFile == now.Web.ConfigFile { // the users of another file are unknown until a restart, so all of them would get 403
		running.Web.Permissions = next.Web.Permissions
	}
	running.Cluster.MaxFeatureLevel = next.Cluster.MaxFeatureLevel
	running.Verify = next.Verify
	running.Cluster.Join = next.Cluster.Join // a running node uses cluster.join to report missing nodes
	return running
}

// findRestartSections returns the sections of the configuration file with changes that need a restart.
func findRestartSections(old, next *config.Config) []string {
	var changed []string
	for _, section := range []struct {
		key       string
		old, next any
	}{
		{"node", old.Node, next.Node}, {"storage", old.Storage, next.Storage}, {"web", old.Web, next.Web},
		{"cluster", old.Cluster, next.Cluster}, {"standby", old.Standby, next.Standby},
	} {
		if !reflect.DeepEqual(section.old, section.next) {
			changed = append(changed, section.key)
		}
	}
	return changed
}
