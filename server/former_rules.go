package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/config"
	"github.com/highlander-io/highlander/egress"
	"github.com/highlander-io/highlander/internal/humanize"
	"github.com/highlander-io/highlander/internal/periodic"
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
	shared periodic.Latest[map[string]datadir.Rules] // known, for other goroutines
}

func readFormerRules(dir string, logger *slog.Logger) *formerRules {
	known, err := datadir.ReadRules(dir)
	if err != nil {
		logger.Warn("cannot read the former rules of the destinations; this node assumes that none has changed", "err", err)
	}
	f := &formerRules{dir: dir, logger: logger, known: known}
	f.shared.Store(known)
	return f
}

// loginOf returns the last LoginHash of a destination, even of a removed one, or "" if it is unknown.
func (f *formerRules) loginOf(name string) string { return f.shared.Load()[name].Login }

// load gives the destinations of a configuration to egress, with their handovers, and then remembers their rules.
func (f *formerRules) load(c *config.Config, load func([]egress.Destination) error) error {
	list, next := egressDestinations(c), map[string]datadir.Rules{}
	for name, last := range f.known { // the backlog of a removed destination must not go to another account
		next[name] = datadir.Rules{Login: last.Login}
	}
	for i := range c.RemoteWrite {
		w := &c.RemoteWrite[i]
		next[w.Name] = f.nextRules(c, w)
		list[i].LoginHash = next[w.Name].Login
		list[i].Handovers = findHandovers(c, w, next[w.Name])
	}
	if err := load(list); err != nil || reflect.DeepEqual(next, f.known) {
		return err
	}
	f.known = next
	f.shared.Store(next)
	if err := datadir.WriteRules(f.dir, next); err != nil { // the next start then finds the same change again
		f.logger.Warn("cannot save the rules of the destinations", "err", err)
	}
	return nil
}

// nextRules returns what is remembered of a destination. Former rules never apply to another account.
func (f *formerRules) nextRules(c *config.Config, w *config.RemoteWrite) datadir.Rules {
	current, _ := json.Marshal(w.WriteRelabelConfigs)
	last, next := f.known[w.Name], datadir.Rules{Account: c.AccountHash(w), Current: current, Login: c.LoginHash(w)}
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

// transitMax is the age up to which a backlog is only what a healthy destination has in transit.
const transitMax = 5 * time.Second

// checkMovedSeries refuses a reload that would drop series from a backlog although their own destination is too new to
// get it. That happens if the former rules do not apply, see formerRules: the backlog's destination gets another
// account at the same time, or the newer destination loses its name.
func (r *Delivery) checkMovedSeries(running, next *config.Config) error {
	for _, before := range running.RemoteWrite {
		i := slices.IndexFunc(next.RemoteWrite, func(w config.RemoteWrite) bool { return w.Name == before.Name })
		if i < 0 {
			continue
		}
		if err := r.checkHandovers(&before, &next.RemoteWrite[i], running, next); err != nil {
			return err
		}
		if running.AccountHash(&before) == next.AccountHash(&next.RemoteWrite[i]) {
			continue
		}
		for k := range next.RemoteWrite {
			from, to := &next.RemoteWrite[i], &next.RemoteWrite[k]
			if k == i || !mayMoveSeries(&before, from, to) {
				continue
			}
			if missed := r.backlogMissedBy(to.Name, from.Name); missed > transitMax {
				return fmt.Errorf("%[1]s has a backlog of %[3]s that %[2]s will not get, and the changed write_relabel_configs "+
					"of %[1]s could drop the series of %[2]s from it: keep the tenant, user and path of %[1]s until it has "+
					"delivered that backlog", humanize.Name(from.Name), humanize.Name(to.Name), humanize.Duration(missed))
			}
		}
	}
	return nil
}

// checkHandovers refuses to remove or rename a destination while another one still delivers its earlier series, or to
// give that one another account, unless its rules keep these series again.
func (r *Delivery) checkHandovers(before, after *config.RemoteWrite, running, next *config.Config) error {
	for _, h := range findHandovers(running, before, r.rules.known[before.Name]) {
		advice := "keep %[2]s until %[1]s has delivered that backlog"
		if running.AccountHash(before) != next.AccountHash(after) {
			// The present login may be the cause of the outage.
			advice = "keep the tenant, user and path of %[1]s until it has delivered that backlog, " +
				"or first let it keep these series again, in a reload of its own"
		} else if slices.ContainsFunc(next.RemoteWrite, func(w config.RemoteWrite) bool { return w.Name == h.To }) {
			continue
		}
		former, to := config.RemoteWrite{WriteRelabelConfigs: h.Former}, config.RemoteWrite{URL: after.URL, WriteRelabelConfigs: h.Taken}
		if missed := r.backlogMissedBy(h.To, before.Name); missed > transitMax && mayMoveSeries(&former, after, &to) {
			return fmt.Errorf("%[1]s has a backlog of %[3]s from before %[2]s was added, and would drop the series of %[2]s "+
				"from it: "+advice, humanize.Name(before.Name), humanize.Name(h.To), humanize.Duration(missed))
		}
	}
	return nil
}

// backlogMissedBy returns the length of the part of from's backlog that is older than the destination to.
func (r *Delivery) backlogMissedBy(to, from string) (missed time.Duration) {
	all := r.Egress.Status()
	if i := slices.IndexFunc(all, func(s egress.Status) bool { return s.Name == from }); i >= 0 {
		missed = all[i].Oldest
	}
	d, isKnown := r.state.Destination(to)
	if !isKnown {
		return missed
	}
	return missed - max(r.now().Sub(time.UnixMilli(d.Added)), 0)
}

// mayMoveSeries reports whether a destination's change from before to after concerns the series of another destination
// of the same storage: it changes a filter on a label by which the other one chooses its series.
func mayMoveSeries(before, after, other *config.RemoteWrite) bool {
	return hostOf(other) == hostOf(after) && slices.ContainsFunc(other.WriteRelabelConfigs, func(chooses *relabel.Config) bool {
		return chooses.Action == relabel.Keep && !slices.Equal(filtersOn(before, chooses), filtersOn(after, chooses))
	})
}

// hostOf identifies a destination's storage. Its tenants may differ in the path.
func hostOf(destination *config.RemoteWrite) string {
	address, err := url.Parse(destination.URL)
	if err != nil {
		return destination.URL
	}
	return address.Host
}

// filtersOn describes the keep and drop rules of a destination that read a label which the rule like reads too.
func filtersOn(destination *config.RemoteWrite, like *relabel.Config) (filters []string) {
	for _, rule := range destination.WriteRelabelConfigs {
		isFilter := rule.Action == relabel.Keep || rule.Action == relabel.Drop
		if isFilter && slices.ContainsFunc(rule.SourceLabels, func(name model.LabelName) bool { return slices.Contains(like.SourceLabels, name) }) {
			filters = append(filters, fmt.Sprint(rule.Action, rule.SourceLabels, rule.Regex.String()))
		}
	}
	return filters
}
