package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	seeds          = flag.Uint64("seeds", budgetSeeds, "number of seeds")
	firstSeed      = flag.Uint64("first-seed", 1, "the first seed")
	onlyOrdinary   = flag.Bool("ordinary", false, "run only worlds with no fault, or one")
	onlyKubernetes = flag.Bool("kubernetes", false, "replace the groups of each ordinary world by one pair in Kubernetes")
	show           = flag.String("show", "", "print the samples of the series whose labels contain this text, and highlander's log")
	wanted         = flag.String("find", "", "fail only for a kind of failure that contains this text, and stop at the first")
	showKnown      = flag.String("known", "", "let the known fault of this name fail, to get its story")
)

func inBubble(t *testing.T, run func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, run)
}

// ofSeeds counts the worlds of TestSeeds.
var ofSeeds tally

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // a world needs little memory, so rare collections save CPU time
	status := m.Run()
	if ofSeeds.worlds > 0 {
		fmt.Print(ofSeeds.table(), ofSeeds.failedSeedsText())
	}
	os.Exit(status)
}

func TestSeeds(t *testing.T) {
	t.Parallel()
	if *byRate && !*onlyOrdinary {
		t.Fatal("-by-rate needs -ordinary, because only ordinary worlds have a published rate")
	}
	if *wanted != "" {
		searchSeeds(t)
		return
	}
	ofSeeds = tally{}
	t.Cleanup(func() {
		if ofSeeds.worlds == budgetSeeds && *firstSeed == 1 && !*onlyOrdinary {
			ofSeeds.checkBudget(t)
		}
		if *byRate {
			ofSeeds.checkRate(t)
		}
	})
	for _, seed := range chosenSeeds() {
		runSeed(t, seed)
	}
}

func chosenSeeds() (list []uint64) {
	for seed := *firstSeed; uint64(len(list)) < *seeds; seed++ {
		if !*onlyOrdinary || isOrdinarySeed(seed) {
			list = append(list, seed)
		}
	}
	return list
}

// searchSeeds runs one world after the other, and fails at the first that has a failure of the wanted kind.
func searchSeeds(t *testing.T) {
	for n, seed := range chosenSeeds() {
		synctest.Test(t, func(t *testing.T) {
			o := drawWorld(t, seed).run()
			unknown, _ := o.sortOut(o.check())
			if slices.ContainsFunc(unknown, func(f failure) bool { return strings.Contains(f.kind, *wanted) }) {
				t.Fatalf("found in %d worlds, by seed %d:%s", n+1, seed, o.tell(unknown))
			}
			if len(unknown) > 0 {
				t.Logf("seed %d has another failure: %s", seed, unknown[0].kind)
			}
		})
	}
}

func runSeed(t *testing.T, seed uint64) {
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			o := drawWorld(t, seed).run()
			unknown, shown := o.sortOut(o.check())
			if *printsFindings {
				o.printFindings()
				return
			}
			ofSeeds.add(o, shown, len(unknown) > 0)
			if len(unknown) == 0 {
				return
			}
			story := fmt.Sprintf("%s\nrepeat it: make sim SEEDS=1 FIRST_SEED=%d", o.tell(unknown), seed)
			if *onlyKubernetes {
				story += " KUBERNETES=1"
			}
			if *byRate && !slices.ContainsFunc(unknown, losesSample) {
				fmt.Println(story)
				return
			}
			t.Error(story)
		})
	})
}

// tell returns the first failure of each kind, with the story that led to it.
func (o *outcome) tell(failures []failure) string {
	slices.SortStableFunc(failures, func(a, b failure) int { return cmp.Compare(a.at, b.at) })
	var text strings.Builder
	counts, groups := map[string]int{}, map[*group]bool{nil: true}
	for _, f := range failures {
		if counts[f.kind]++; counts[f.kind] == 1 {
			fmt.Fprintf(&text, "\nFAILED %s\n    at %v: %s", f.kind, f.at.Truncate(time.Millisecond), f.text)
			if f.withheld != noExcuse {
				fmt.Fprintf(&text, "\n    only a world with several faults has the excuse %s", f.withheld)
			}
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
	for a, list := range o.accounts.arrivals {
		for _, m := range list {
			if strings.Contains(a.key, *show) {
				fmt.Fprintf(text, "\n%v gets %.6g at %v, at %v with a 2xx: %t", a, m.value, momentOf(m.time), m.at, m.accepted)
			}
		}
	}
	fmt.Fprintf(text, "\n%s", &o.logs)
}
