package sim

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highlander-io/highlander/test/harness"
)

var (
	seeds     = flag.Uint64("seeds", 30, "number of seeds")
	firstSeed = flag.Uint64("first-seed", 1, "the first seed")
	show      = flag.String("show", "", "print the samples of the series whose labels contain this text, and highlander's log")
)

// simulate runs a seed, and calls judge with its outcome.
func simulate(t *testing.T, seed uint64, judge func(t *testing.T, o *outcome)) {
	inBubble(t, func(t *testing.T) { judge(t, newWorld(t, seed).run()) })
}

func inBubble(t *testing.T, run func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, run)
}

func TestSeeds(t *testing.T) {
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		expectPass(t, seed)
	}
}

// These seeds have each found a fault that the first ones do not show.
func TestSeedsThatFoundFaults(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{2020, 2027, 2041, 2053, 2074, 2103, 2109, 3037, 3087, 3179, 4094, 4130, 4187} {
		expectPass(t, seed)
	}
}

// The same for faults that need several causes at once.
func TestSeedsThatFoundRareFaults(t *testing.T) {
	harness.OnlyForRelease(t)
	t.Parallel()
	for _, seed := range []uint64{
		3056, 3163, 4021, 4053, 4167, 5033, 5038, 5053, 10008, 10023, 10184, 10190, 10413, 10521, 11139, 11239, 11493, 11606, 11771,
		12034, 12177, 12269, 12503, 12708, 12977, 13128, 13210, 20000, 20069, 20106, 20223, 20261, 20335, 20406, 20709, 20766, 21114, 21438,
		21786, 22280, 22602, 23216, 23235, 23784, 50033, 50129, 50256, 50323, 70307, 70320, 70491, 80042, 80073, 80319, 80598, 90039,
		100753, 101890, 110219, 110384, 110821, 111177, 111399, 120160, 121122, 121297,
		11075, 110627, 111060, 121462, 121508, 121553, 131590, 131725, 141268, 150012, 151115, 151266, 160412, 161118, 161693, 170058,
		170061, 170136, 170638, 170832, 171696, 171808, 180153, 180679, 180997, 181743, 190288, 190587, 190677, 200190,
	} {
		expectPass(t, seed)
	}
}

func expectPass(t *testing.T, seed uint64) {
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		simulate(t, seed, func(t *testing.T, o *outcome) {
			unknown := slices.DeleteFunc(o.check(), func(f failure) bool { return known[f.kind] != 0 })
			if len(unknown) > 0 {
				t.Error(o.tell(unknown))
			}
		})
	})
}

func TestKnownFailuresStillOccur(t *testing.T) {
	t.Parallel()
	for _, seed := range slices.Compact(slices.Sorted(maps.Values(known))) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, func(t *testing.T, o *outcome) {
				found := o.check()
				for kind, shownBy := range known {
					if shownBy == seed && !slices.ContainsFunc(found, func(f failure) bool { return f.kind == kind }) {
						t.Errorf("%q no longer occurs with seed %d: remove it from the list, or give it another seed", kind, seed)
					}
				}
			})
		})
	}
}

// tell returns the first failure of each kind, with the story that led to it.
func (o *outcome) tell(failures []failure) string {
	slices.SortStableFunc(failures, func(a, b failure) int { return cmp.Compare(a.at, b.at) })
	var text strings.Builder
	counts, groups := map[string]int{}, map[*group]bool{nil: true}
	for _, f := range failures {
		if counts[f.kind]++; counts[f.kind] == 1 {
			fmt.Fprintf(&text, "\nFAILED %s\n    at %v: %s", f.kind, f.at.Truncate(time.Millisecond), f.text)
			groups[f.group] = true
		}
	}
	story := slices.Clone(o.story)
	for _, g := range o.groups {
		for _, s := range o.switchovers[g.id] {
			story = append(story, event{at: momentOf(s.At), kind: s.To + " becomes current", text: s.Reason, group: g})
		}
	}
	slices.SortStableFunc(story, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	for _, e := range story {
		if groups[e.group] || e.kind == eventClocks {
			fmt.Fprintf(&text, "\n%s", e)
		}
	}
	o.showSeries(&text)
	fmt.Fprintf(&text, "\nrepeat it: make sim SEEDS=1 FIRST_SEED=%d", o.seed)
	return text.String()
}

func (e event) String() string {
	text := fmt.Sprintf("%9v ", e.at.Truncate(100*time.Millisecond))
	if e.group != nil {
		text += e.group.id.Name + ": "
	}
	text += e.kind
	if e.until > e.at {
		text += fmt.Sprint(" for ", (e.until - e.at).Truncate(100*time.Millisecond))
	}
	if e.text != "" {
		text += ": " + e.text
	}
	return text
}

// showSeries lists what each server has of the series that the flag -show names, and what became of it.
func (o *outcome) showSeries(text *strings.Builder) {
	if *show == "" {
		return
	}
	for _, g := range o.groups {
		v := o.newView(g, o.direct)
		for _, s := range v.all {
			for _, m := range s.samples {
				if at := v.loggedAt(m); strings.Contains(s.key, *show) && at <= o.now() {
					fmt.Fprintf(text, "\n%s %v, accepted at %v", s.key, m, at)
				} else if strings.Contains(s.key, *show) {
					fmt.Fprintf(text, "\n%s %v", s.key, m)
				}
			}
		}
	}
	fmt.Fprintf(text, "\n%s", &o.logs)
}
