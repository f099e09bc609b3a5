package plan

import "fmt"

// comparison checks decide against the rules that it replaces.
type comparison struct {
	observe func() situation
	before  situation
}

// begin is called before the former rules read their facts.
func (c *comparison) begin() { c.before = c.observe() }

// check panics if decide disagrees, unless the facts have changed while the former rules read them.
func (c *comparison) check(what string, agrees func(mode) bool) {
	if m := decide(c.before); c.before == c.observe() && !agrees(m) {
		panic(fmt.Sprintf("the planner's rules disagree about %s: %+v in %+v", what, m, c.before))
	}
}
