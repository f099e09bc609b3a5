package problems

import (
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/cmd/internal/api"
	"github.com/highlander-io/highlander/ingest"
)

// foundAfter has the kinds of problems that a leader finds by watching requests, and how long a new leader needs for
// that with the default settings. Until then, their absence proves nothing.
var foundAfter = map[string]time.Duration{
	"fills_limited":         2 * time.Minute,
	"sender_option_ignored": 2 * time.Minute,
	"series_refused":        2 * time.Minute,
	"source_behind":         time.Minute,
	"tenant_refused":        time.Minute,
	"window_differs":        2 * time.Minute,
	"regrouping_limited":    2 * time.Minute,
	"group_lacks_up":        3 * time.Minute,
	"sources_differ":        4 * time.Minute,
	"standby_withheld":      7 * time.Minute,
	"paths_differ":          5 * time.Minute,
	"source_partial":        6 * time.Minute,
	api.KindSourceTwice:     ingest.NameConflictsAfter,
	api.KindSourceUnnamed:   ingest.NameConflictsAfter,
}

const inheritedNote = "(Found by an earlier leader, and not confirmed yet.)"

// Inherit is called when this node begins to lead. The problems of the last leader stay until this one could have found them.
func (p *List) Inherit(now time.Time) {
	for _, k := range p.known {
		k.inherited = now
	}
}

// WithInherited adds the inherited problems to those that the leader has found. One that it finds is its own from then on.
func (p *List) WithInherited(found []api.Problem, now time.Time) []api.Problem {
	for i := range found {
		if k := p.known[idOf(&found[i])]; k != nil {
			k.inherited = time.Time{}
		}
	}
	all := slices.Clone(found)
	for _, k := range p.known {
		if now.Sub(k.inherited).Abs() >= foundAfter[k.Kind] {
			continue
		}
		inherited := k.Problem
		inherited.Detail = strings.TrimSpace(strings.TrimSuffix(inherited.Detail, inheritedNote))
		inherited.Detail = strings.TrimSpace(inherited.Detail + " " + inheritedNote)
		all = append(all, inherited)
	}
	return all
}
