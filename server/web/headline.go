package web

import (
	"cmp"
	"math"
	"regexp"
	"slices"

	"github.com/highlander-io/highlander/api"
)

// headlineMax is about how many characters fit into three lines of a phone.
const headlineMax = 80

// worstFirst sorts problems by severity, and warnings by urgency. Otherwise they keep their order.
func worstFirst(list []api.Problem) []api.Problem {
	rank := func(p *api.Problem) int {
		if p.Severity == api.Critical {
			return math.MaxInt
		}
		return p.Traits().Urgency
	}
	return slices.SortedStableFunc(slices.Values(list), func(a, b api.Problem) int { return cmp.Compare(rank(&b), rank(&a)) })
}

var clauseEnd = regexp.MustCompile(`[:;.] `)

// Headline returns the text of the worst problem, or the summary if there is none. A long text is cut after its first
// clause.
func (d *pageData) Headline() string {
	// Without a leader, the list of problems is out of date, except that writes are rejected.
	if len(d.First) == 0 || d.Stale && d.First[0].Effect != api.WritesRejected {
		return d.Summary()
	}
	worst := d.First[0].Text
	if end := clauseEnd.FindStringIndex(worst); end != nil && len(worst) > headlineMax {
		return worst[:end[0]]
	}
	return worst
}
