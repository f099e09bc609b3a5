package problems

import (
	"slices"
	"strings"
	"time"

	"github.com/highlander-io/highlander/api"
)

const inheritedNote = "(Found by an earlier leader, and not confirmed yet.)"

// Inherit is called when this node becomes the leader. It keeps the previous leader's problems until this node has had
// time to detect them itself.
func (p *List) Inherit(now time.Time) {
	for _, k := range p.known {
		k.inherited = now
	}
}

// WithInherited returns found plus the inherited problems. A problem that this leader has found itself no longer counts
// as inherited. An inherited problem stays for its kind's FoundAfter, and gets a note that it is not confirmed.
func (p *List) WithInherited(found []api.Problem, now time.Time) []api.Problem {
	for i := range found {
		if k := p.known[idOf(&found[i])]; k != nil {
			k.inherited = time.Time{}
		}
	}
	all := slices.Clone(found)
	for _, k := range p.known {
		if !k.isUnconfirmed(now) {
			continue
		}
		inherited := k.Problem
		inherited.Detail = strings.TrimSpace(strings.TrimSuffix(inherited.Detail, inheritedNote))
		inherited.Detail = strings.TrimSpace(inherited.Detail + " " + inheritedNote)
		all = append(all, inherited)
	}
	return all
}

// isUnconfirmed reports whether a problem is in the list only because an earlier leader has found it.
func (k *knownProblem) isUnconfirmed(now time.Time) bool {
	return now.Sub(k.inherited).Abs() < k.Traits().FoundAfter
}
