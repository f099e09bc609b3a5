package sim

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/highlander-io/highlander/test/expect"
)

// budgetSeeds is how many seeds `make test-integration` runs, from 1 on.
const budgetSeeds = 30

// budget says how many of those worlds need each exception. Lower a number when the product gets better, and never
// raise one, unless the generator changes what the seeds mean.
var budget = map[excuse]int{
	lostShard: 2, lostBuffer: 1, noFills: 4, wrongMajority: 1,
}

// The same for known faults: how many there are, and in how many of those worlds each shows.
const knownFaultsMax, knownOfAccountsMax = 5, 1

var knownBudget = map[string]int{}

// knownSlack is budgetSlack for all known faults together.
const knownSlack = 1

// budgetSlack allows for the order of goroutines, which a seed does not fix.
const budgetSlack = 2

func TestManualNamesEachExcuse(t *testing.T) {
	page, err := os.ReadFile("../../README.md")
	expect.NoError(t, err)
	for _, why := range slices.Concat(exceptions, bounds) {
		if !strings.Contains(string(page), "| `"+string(why)+"` |") {
			t.Errorf("test/README.md has no row for the excuse %s", why)
		}
	}
}

func TestKnownFaultsOnlyGetFewer(t *testing.T) {
	expect.Equal(t, "known faults; fix a new one instead of listing it, and lower the number after a fix", len(known), knownFaultsMax)
	expect.Equal(t, "known faults of accounts", len(knownOfAccounts), knownOfAccountsMax)
}

// tally counts in how many worlds each excuse was needed, and each known fault showed.
type tally struct {
	mu               sync.Mutex
	worlds, ordinary int
	rows             map[string]*row
	failedSeeds      []uint64
}

type row struct {
	worlds, ordinary int
	seed             uint64 // the lowest one, of an ordinary world if there is one
}

const (
	rowAnyException = "any exception"
	rowAnyKnown     = "any known fault"
	rowFailed       = "failed"
	rowFaulty       = "failed, or a known fault"
)

func (t *tally) add(o *outcome, shown []string, hasFailed bool) {
	names := slices.Clone(shown)
	for why := range o.excused {
		names = append(names, string(why))
	}
	if slices.ContainsFunc(exceptions, func(why excuse) bool { return o.excused[why] > 0 }) {
		names = append(names, rowAnyException)
	}
	if len(shown) > 0 {
		names = append(names, rowAnyKnown)
	}
	if hasFailed {
		names = append(names, rowFailed)
	}
	if hasFailed || len(shown) > 0 {
		names = append(names, rowFaulty)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.worlds++
	if o.isOrdinary {
		t.ordinary++
	}
	if hasFailed {
		t.failedSeeds = append(t.failedSeeds, o.seed)
	}
	for _, name := range names {
		t.row(name).add(o)
	}
}

func (t *tally) row(name string) *row {
	if t.rows == nil {
		t.rows = map[string]*row{}
	}
	if t.rows[name] == nil {
		t.rows[name] = &row{}
	}
	return t.rows[name]
}

func (r *row) add(o *outcome) {
	isFirst := r.worlds == 0 || o.isOrdinary && r.ordinary == 0
	if isFirst || o.seed < r.seed && o.isOrdinary == isOrdinarySeed(r.seed) {
		r.seed = o.seed
	}
	r.worlds++
	if o.isOrdinary {
		r.ordinary++
	}
}

func (t *tally) checkBudget(test *testing.T) {
	difference := 0
	for _, k := range slices.Concat(known, knownOfAccounts) {
		if shown := t.row(k.name).worlds; shown != knownBudget[k.name] {
			test.Logf("%d worlds show the known fault %s, and the budget is %d", shown, k.name, knownBudget[k.name])
			difference += max(shown-knownBudget[k.name], knownBudget[k.name]-shown)
		}
	}
	if difference > knownSlack {
		test.Error("the known faults differ from their budget: fix those above it, and lower it for the others")
	}
	for _, why := range exceptions {
		switch needed := t.row(string(why)).worlds; {
		case needed > budget[why]+budgetSlack:
			test.Errorf("%d worlds need the excuse %s, and the budget is %d", needed, why, budget[why])
		case needed < budget[why]-budgetSlack:
			test.Errorf("only %d worlds need the excuse %s: lower its budget from %d", needed, why, budget[why])
		}
	}
}

// table returns the shares of the worlds, as `make sim` prints them.
func (t *tally) table() string {
	var text strings.Builder
	columns := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	section := func(title string, names ...string) {
		fmt.Fprintf(columns, "\t\t\t\t\n%s\tof %d worlds\t\tof %d ordinary ones\tseed\n", title, t.worlds, t.ordinary)
		for _, name := range names {
			r, seed := t.row(name), ""
			if r.worlds > 0 {
				seed = fmt.Sprint(r.seed)
			}
			share := 100 * float64(r.worlds) / float64(max(1, t.worlds))
			fmt.Fprintf(columns, "  %s\t%d\t%.1f %%\t%d\t%s\n", name, r.worlds, share, r.ordinary, seed)
		}
	}
	section("exceptions", append(namesOf(exceptions), rowAnyException)...)
	section("bounds of the promises", namesOf(bounds)...)
	var faults []string
	for _, k := range slices.Concat(known, knownOfAccounts) {
		faults = append(faults, k.name)
	}
	section("known faults", append(faults, rowAnyKnown, rowFailed, rowFaulty)...)
	_ = columns.Flush() // a strings.Builder never fails
	return text.String()
}

func namesOf(list []excuse) (names []string) {
	for _, why := range list {
		names = append(names, string(why))
	}
	return names
}
