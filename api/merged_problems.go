package api

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/highlander-io/highlander/internal/humanize"
)

// namedDestinationsMax is how many destinations a merged problem names.
const namedDestinationsMax = 4

// mergeKey is what the problems of several destinations must share to be shown as one.
type mergeKey struct{ kind, effect, cause, storage, node string }

// destinationProblem is a problem with the destination that it is about.
type destinationProblem struct {
	Problem
	destination string
}

// MergedProblems returns the problems for people to read. Those with the same kind, effect and cause at the
// destinations of one storage become one problem, at the position of the first.
func (d *Document) MergedProblems() []Problem {
	var merged []Problem
	positions, alike := map[mergeKey]int{}, map[mergeKey][]destinationProblem{}
	for _, p := range d.Problems {
		c, destination := d.mergeKeyOf(&p)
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

// mergeKeyOf returns the key of a problem, and its destination. That is empty if the problem is never merged.
func (d *Document) mergeKeyOf(p *Problem) (_ mergeKey, destination string) {
	name, node, _ := strings.Cut(p.Subject, " on ")
	i := slices.IndexFunc(d.Destinations, func(to DestinationStatus) bool { return to.Name == name })
	if i < 0 || p.Cause == "" {
		return mergeKey{}, ""
	}
	address, err := url.Parse(d.Destinations[i].URL)
	if err != nil || address.Host == "" {
		return mergeKey{}, ""
	}
	return mergeKey{p.Kind, p.Effect, p.Cause, address.Host, node}, name
}

var words = regexp.MustCompile(`[\w-]+(\.[\w-]+)*`)

// ReplaceName replaces a name where it is a whole word, at most limit times unless limit is negative.
func ReplaceName(sentence, name, replacement string, limit int) string {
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
	p.Text = ReplaceName(p.Text, example, fmt.Sprintf("%s (%d destinations)", storage, len(list)), 1)
	p.Detail = "Affects " + humanize.Names(names) + "."
	if detail := list[0].Detail; detail != "" {
		p.Detail += fmt.Sprintf(" For %s: %s", example, detail)
	}
	if p.Kind == KindDestinationGap {
		p.Action = fmt.Sprintf("Each gap has its own ID. For %s: %s", example, p.Action)
	} else if p.ActionPerSubject {
		p.Action = fmt.Sprintf("For each destination, as for %s: %s", example, p.Action)
	}
	return p
}
