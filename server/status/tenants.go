package status

import (
	"context"
	"maps"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/internal/periodic"
	"github.com/highlander-io/highlander/server/datadir"
)

// TenantChangedAt returns when this node saw a destination get another tenant, in Unix milliseconds, or 0.
func (r *Reporter) TenantChangedAt(destination string) int64 {
	if at := r.tenants.Load()[destination].ChangedAt; at <= r.deps.Now().UnixMilli() { // otherwise a clock was ahead
		return at
	}
	return 0
}

// updateTenants returns known with the tenants of a configuration. A destination that the configuration lacks keeps
// its entry, because it may be put back with another tenant.
func updateTenants(known map[string]datadir.Tenant, c *config.Config, now time.Time) map[string]datadir.Tenant {
	next := map[string]datadir.Tenant{}
	maps.Copy(next, known)
	for i := range c.RemoteWrite {
		name, hash := c.RemoteWrite[i].Name, c.TenantHash(&c.RemoteWrite[i])
		switch before, isKnown := known[name]; {
		case !isKnown:
			next[name] = datadir.Tenant{Hash: hash}
		case before.Hash != hash:
			next[name] = datadir.Tenant{Hash: hash, ChangedAt: now.UnixMilli()}
		}
	}
	return next
}

// rememberTenants keeps the tenants and their file up to date until ctx is done. The replicated state has no tenants,
// so only the file shows a change that was made while the node was stopped.
func (r *Reporter) rememberTenants(ctx context.Context) {
	dir := r.deps.Config().Storage.Path
	saved, err := datadir.ReadTenants(dir)
	if err != nil {
		r.deps.Logger.Warn("cannot read the former tenants of the destinations; this node assumes that none has changed", "err", err)
	}
	r.tenants.Store(saved)
	var seen *config.Config
	var failed error
	for range periodic.PacedTicks(ctx, func() time.Duration { return problemInterval }) {
		if running := r.deps.Config(); running != seen {
			seen = running
			r.tenants.Store(updateTenants(r.tenants.Load(), running, r.deps.Now()))
		}
		tenants := r.tenants.Load()
		if maps.Equal(tenants, saved) {
			continue
		}
		err := datadir.WriteTenants(dir, tenants)
		if err == nil {
			saved = tenants
		} else if failed == nil {
			r.deps.Logger.Warn("cannot save the tenants of the destinations; this node keeps trying", "err", err)
		}
		failed = err
	}
}
