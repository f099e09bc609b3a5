package api

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/internal/humanize"
)

const kindDestinationGap = "destination_gap"

// namedDestinationsMax is how many destinations a merged problem names.
const namedDestinationsMax = 4

// cause is what the problems of several destinations must share to be shown as one.
type cause struct{ kind, effect, storage, node, wording, advice string }

// destinationProblem is a problem with the destination that it is about.
type destinationProblem struct {
	Problem
	destination string
}

// MergedProblems returns the problems for people to read. Those that differ only in their destination at one storage,
// and in figures outside their advice, become one problem at the position of the first.
func (d *Document) MergedProblems() []Problem {
	var merged []Problem
	positions, alike := map[cause]int{}, map[cause][]destinationProblem{}
	for _, p := range d.Problems {
		c, destination := d.causeOf(&p)
		if destination == "" {
			merged = append(merged, p)
			continue
		}
		if alike[c] == nil {
			positions[c] = len(merged)
			merged = append(merged, p)
		}
		alike[c] = append(alike[c], destinationProblem{p, destination})
	}
	for c, list := range alike {
		if len(list) > 1 {
			merged[positions[c]] = mergeProblems(list, c.storage)
		}
	}
	return merged
}

// causeOf returns the cause of a problem, and its destination. That is empty if the problem is never merged.
func (d *Document) causeOf(p *Problem) (_ cause, destination string) {
	name, node, _ := strings.Cut(p.Subject, " on ")
	i := slices.IndexFunc(d.Destinations, func(to DestinationStatus) bool { return to.Name == name })
	if i < 0 || !p.Traits().IsPerStorage {
		return cause{}, ""
	}
	address, err := url.Parse(d.Destinations[i].URL)
	if err != nil || address.Host == "" {
		return cause{}, ""
	}
	wording := p.Text
	if node != "" { // the error is in the detail
		wording += "\n" + p.Detail
	}
	anonymous := func(s string) string {
		return replaceName(strings.ReplaceAll(s, d.Destinations[i].URL, ""), name, "", -1)
	}
	advice := anonymous(p.Action)     // its figures count: a window that is enough for one tenant may be too short for another
	if p.Kind == kindDestinationGap { // they are only the IDs of gaps
		advice = ids.ReplaceAllString(advice, "")
	}
	return cause{p.Kind, p.Effect, address.Host, node, figures.ReplaceAllString(anonymous(wording), "$1"), advice}, name
}

var (
	// figures matches numbers, such as ports and durations. Its group keeps the status of a failed HTTP request.
	figures = regexp.MustCompile(`\b([45]\d\d)\b|\d+`)
	ids     = regexp.MustCompile(`\d+`)
	words   = regexp.MustCompile(`[\w-]+(\.[\w-]+)*`)
)

// replaceName replaces a name where it is a whole word, at most limit times unless limit is negative.
func replaceName(sentence, name, replacement string, limit int) string {
	return words.ReplaceAllStringFunc(sentence, func(word string) string {
		if word != name || limit == 0 {
			return word
		}
		limit--
		return replacement
	})
}

// mergeProblems returns one problem for several destinations at a storage. The first serves as the example.
func mergeProblems(list []destinationProblem, storage string) Problem {
	p, example := list[0].Problem, list[0].destination
	var names []string
	for i := range list {
		names = append(names, list[i].destination)
	}
	slices.Sort(names)
	if more := len(names) - namedDestinationsMax; more > 1 {
		names = append(names[:namedDestinationsMax], humanize.Number(more)+" more")
	}
	p.Text = replaceName(p.Text, example, fmt.Sprintf("%s (%d destinations)", storage, len(list)), 1)
	p.Detail = "Affects " + humanize.Names(names) + "."
	if detail := list[0].Detail; detail != "" {
		p.Detail += fmt.Sprintf(" For %s: %s", example, detail)
	}
	if p.Kind == kindDestinationGap {
		p.Action = fmt.Sprintf("Each gap has its own ID. For %s: %s", example, p.Action)
	} else if strings.Contains(p.Action, "`highlander") && replaceName(p.Action, example, "", 1) != p.Action {
		p.Action = fmt.Sprintf("For each destination, as for %s: %s", example, p.Action)
	}
	return p
}
