package server

import (
	"log/slog"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
)

// readNotes reads what earlier releases have saved about the configured destinations, by their names.
func readNotes(c *config.Config, list []egress.Destination, now time.Time, logger *slog.Logger) map[string]egress.Note {
	rules, err := datadir.ReadRules(c.Storage.Path)
	if err != nil {
		logger.Warn("cannot read the former rules of the destinations; this node assumes that none has changed", "err", err)
	}
	tenants, err := datadir.ReadTenants(c.Storage.Path)
	if err != nil {
		logger.Warn("cannot read the former tenants of the destinations; this node assumes that none has changed", "err", err)
	}
	notes := map[string]egress.Note{}
	for _, d := range list {
		note := egress.Note{Entry: d.Entry(), Before: map[string]string{}}
		tenant, hasTenant := tenants[d.Name]
		note.TenantChanged = tenant.ChangedAt
		if hasTenant && tenant.Hash != note.Tenant {
			note.TenantChanged = now.UnixMilli()
		}
		saved, hasRules := rules[d.Name]
		if hasRules {
			note.Rules = egress.NotedRules(saved.Current)
			if saved.Account != c.AccountHashOf1130(&d.RemoteWrite) {
				note.Account = formerAccount
			}
		}
		for other, before := range saved.Before {
			note.Before[other] = egress.NotedRules(before)
		}
		if hasTenant || hasRules {
			notes[d.Name] = note
		}
	}
	return notes
}

// formerAccount stands for an account that the configuration no longer has.
const formerAccount = "former"

// tenantChangedAt returns when a destination got another tenant, in Unix milliseconds, or 0.
func tenantChangedAt(state *fsm.FSM, notes map[string]egress.Note, now func() time.Time) func(string) int64 {
	return func(name string) int64 {
		d, _ := state.Destination(name)
		if d.Entry.IsZero() {
			d.TenantChanged = notes[name].TenantChanged
		}
		if d.TenantChanged > now().UnixMilli() { // a clock was ahead
			return 0
		}
		return d.TenantChanged
	}
}
