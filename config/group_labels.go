package config

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// groupSeparator separates the label names in LabelPair.Group, as in wire.Pair. It is not valid UTF-8, so it cannot
// occur in a name.
const groupSeparator = "\xff"

// groupLabels returns the names of the labels that identify a series' HA pair. p.Group has them joined in one string.
func (p LabelPair) groupLabels() []string { return strings.Split(p.Group, groupSeparator) }

// MarshalYAML writes several group labels as a list.
func (p LabelPair) MarshalYAML() (any, error) {
	type plain LabelPair
	if !strings.Contains(p.Group, groupSeparator) {
		return plain(p), nil
	}
	return struct {
		Group   []string `yaml:"group,flow"`
		Replica string   `yaml:"replica"`
	}{p.groupLabels(), p.Replica}, nil
}

// isListOfGroupLabels reports whether n is a list under sources.labels[i].group. That key takes one label name or a
// list of them, although its field is a string.
func isListOfGroupLabels(n *yaml.Node, key string) bool {
	return n.Kind == yaml.SequenceNode && indices.ReplaceAllString(key, "") == "sources.labels.group"
}

// decodeGroupLabels returns the names in a list as a value of LabelPair.Group.
func (d *decoder) decodeGroupLabels(list *yaml.Node, key string) string {
	names := make([]string, len(list.Content))
	for i, item := range list.Content {
		if item = resolveAlias(item); item.Kind != yaml.ScalarNode {
			d.addError(item.Line, fmt.Sprintf("%s[%d]", key, i), "expected the name of a label, got %s", describeValue(item, key))
		}
		names[i] = item.Value
	}
	return strings.Join(names, groupSeparator)
}
