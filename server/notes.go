package server

import (
	"encoding/json"
	"log/slog"
	"time"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/egress/moved"
	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/server/datadir"
)

// readNotes reads what earlier releases have saved about the destinations, by their names.
func readNotes(c *config.Config, list []egress.Destination, now time.Time, logger *slog.Logger) map[string]egress.Note {
	rules, err := datadir.ReadRules(c.Storage.Path)
	if err != nil {
		logger.Warn("cannot read the former rules of the destinations; this node assumes that none has changed", "err", err)
	}
	tenants, err := datadir.ReadTenants(c.Storage.Path)
	if err != nil {
		logger.Warn("cannot read the former tenants of the destinations; this node assumes that none has changed", "err", err)
	}
	notes, logins := map[string]egress.Note{}, map[string]string{}
	for _, d := range list {
		logins[c.LoginHashOf1130(&d.RemoteWrite)] = d.Identity.Login
		saved, isSaved := tenants[d.Name]
		if !isSaved {
			continue
		}
		if saved.Hash != d.Identity.Tenant {
			saved.ChangedAt = now.UnixMilli()
		}
		notes[d.Name] = egress.Note{Entry: d.Entry(), TenantChanged: saved.ChangedAt}
	}
	for name, saved := range rules {
		note := notes[name]
		note.Account = saved.Account
		note.IsFlag = saved.Login == ""
		if saved.Account != "" { // otherwise it had been removed
			note.Rules = readRules(saved.Current)
		}
		if note.Login = logins[saved.Login]; note.Login == "" {
			note.Login = unknownLogin
		}
		note.Before = map[string]string{}
		for other, before := range saved.Before {
			note.Before[other] = readRules(before)
		}
		notes[name] = note
	}
	return notes
}

// unknownLogin stands for a login that the configuration no longer has.
const unknownLogin = "unknown"

func readRules(saved json.RawMessage) string {
	if rules := moved.Decode(string(saved)); rules != nil {
		return moved.Encode(rules.Configs)
	}
	return ""
}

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
