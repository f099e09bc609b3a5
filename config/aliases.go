package config

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

const (
	// aliasedValuesMax is how many keys and values all aliases of a file may stand for. Aliases of aliases multiply, so
	// a few lines can stand for billions.
	aliasedValuesMax = 200_000
	// bytesPerValue is the length at which a text counts as one more value.
	bytesPerValue = 100
)

// aliasCounter measures a YAML document without expanding its aliases.
type aliasCounter struct {
	sizes   map[*yaml.Node]int // of the anchors that have ended, with their aliases expanded
	aliased int
}

// checkAliases returns an error if the aliases below n, including those of merge keys, are circular or exceed
// aliasedValuesMax. After this check, a reader may follow every alias.
func (d *decoder) checkAliases(n *yaml.Node) error {
	c := aliasCounter{sizes: map[*yaml.Node]int{}}
	if _, err := c.measure(n); err != nil {
		err.Origin = d.placeOf(err.line)
		return err
	}
	return nil
}

// measure returns the number of keys and values that n stands for.
func (c *aliasCounter) measure(n *yaml.Node) (int, *Error) {
	if n.Kind == yaml.AliasNode {
		size, hasEnded := c.sizes[n.Alias]
		if !hasEnded {
			return 0, &Error{Text: "an alias (*) refers to the mapping or list that contains it", line: n.Line}
		}
		c.aliased += size
		if c.aliased > aliasedValuesMax {
			const format = "expected aliases (*) and merge keys (<<) to repeat at most %d keys and values, got %d up to this line"
			return 0, &Error{Text: fmt.Sprintf(format, aliasedValuesMax, c.aliased), line: n.Line}
		}
		return size, nil
	}
	size := 1 + len(n.Value)/bytesPerValue
	for _, child := range n.Content {
		childSize, err := c.measure(child)
		if err != nil {
			return 0, err
		}
		size += childSize
	}
	if n.Anchor != "" {
		c.sizes[n] = size
	}
	return size, nil
}
