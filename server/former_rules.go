package server

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"reflect"

	"github.com/prometheus/common/model"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/server/datadir"
)

// formerRules remembers the write_relabel_configs that this node has run with, also across a restart.
//
// Suppose that the destination rest has a backlog of an hour, and a new file adds the destination shop for team="shop"
// and makes rest drop these series. Rules apply at the time of sending, and shop gets only what arrives from now on. So
// rest must still send them for that hour, see egress.Handover.
type formerRules struct {
	dir    string
	logger *slog.Logger
	known  map[string]datadir.Rules
}

func readFormerRules(dir string, logger *slog.Logger) *formerRules {
	known, err := datadir.ReadRules(dir)
	if err != nil {
		logger.Warn("cannot read the former rules of the destinations; this node assumes that none has changed", "err", err)
	}
	return &formerRules{dir, logger, known}
}

// load gives the destinations of a configuration to egress, with their handovers, and then remembers their rules.
func (f *formerRules) load(c *config.Config, load func([]egress.Destination) error) error {
	list, next := egressDestinations(c), map[string]datadir.Rules{}
	for i := range c.RemoteWrite {
		w := &c.RemoteWrite[i]
		next[w.Name] = f.nextRules(c, w)
		list[i].Handovers = findHandovers(c, w, next[w.Name])
	}
	if err := load(list); err != nil || reflect.DeepEqual(next, f.known) {
		return err
	}
	f.known = next
	if err := datadir.WriteRules(f.dir, next); err != nil { // the next start then finds the same change again
		f.logger.Warn("cannot save the rules of the destinations", "err", err)
	}
	return nil
}

// nextRules returns what is remembered of a destination. Former rules never apply to another account.
func (f *formerRules) nextRules(c *config.Config, w *config.RemoteWrite) datadir.Rules {
	current, _ := json.Marshal(w.WriteRelabelConfigs)
	last, next := f.known[w.Name], datadir.Rules{Account: c.AccountHash(w), Current: current}
	if last.Account != next.Account {
		return next
	}
	for i := range c.RemoteWrite {
		other := c.RemoteWrite[i].Name
		before, isKnown := last.Before[other]
		if !isKnown {
			before = last.Current
		}
		if other == w.Name || bytes.Equal(before, current) {
			continue
		}
		if next.Before == nil {
			next.Before = map[string]json.RawMessage{}
		}
		next.Before[other] = before
	}
	return next
}

// findHandovers lists the destinations that may have taken series from w since they were added.
func findHandovers(c *config.Config, w *config.RemoteWrite, rules datadir.Rules) (found []egress.Handover) {
	for i := range c.RemoteWrite {
		to, before := &c.RemoteWrite[i], config.RemoteWrite{}
		if json.Unmarshal(rules.Before[to.Name], &before.WriteRelabelConfigs) != nil || !mayMoveSeries(&before, w, to) {
			continue
		}
		for _, rule := range before.WriteRelabelConfigs {
			rule.NameValidationScheme = model.UTF8Validation
		}
		found = append(found, egress.Handover{To: to.Name, Former: before.WriteRelabelConfigs, Taken: to.WriteRelabelConfigs})
	}
	return found
}
