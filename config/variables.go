package config

import (
	"cmp"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ExpandEnvFlag is the flag, without dashes, that turns on environment variables in the file.
const ExpandEnvFlag = "config.expand-env"

// variablePattern matches ${NAME} and ${NAME:-default}, optionally preceded by a second $, which escapes the reference.
var variablePattern = regexp.MustCompile(`\$?\$\{([A-Za-z_][A-Za-z0-9_]*)(:-[^}]*)?\}`)

// expandVariables replaces the variables in all values below n. It works on the parsed file, so that the value of a
// variable needs no quoting and cannot add keys. regex is the regex of the relabelling rule to which n belongs, if any.
// In such a rule, ${name} may refer to a named group of the regex, and is then left alone.
func (d *decoder) expandVariables(n *yaml.Node, regex string) {
	if n.Kind == yaml.ScalarNode {
		n.Value = variablePattern.ReplaceAllStringFunc(n.Value, func(reference string) string {
			return d.valueOfVariable(reference, n.Line, regex)
		})
	}
	if own := valueOfKey(n, "regex"); own != nil {
		regex = own.Value
	}
	for i, child := range n.Content {
		if isKey := n.Kind == yaml.MappingNode && i%2 == 0; !isKey {
			d.expandVariables(child, regex)
		}
	}
}

// valueOfVariable returns the replacement for a match of variablePattern. It returns the match unchanged if it names a
// group of the relabelling rule's regex, or if --config.expand-env is off (d.getenv is nil). A variable that is empty
// and has no default is an error.
func (d *decoder) valueOfVariable(reference string, line int, regex string) string {
	match := variablePattern.FindStringSubmatch(reference)
	name, isEscaped := match[1], strings.HasPrefix(reference, "$$")
	fallback, hasFallback := strings.CutPrefix(match[2], ":-")
	switch {
	case !isEscaped && strings.Contains(regex, "<"+name+">"): // a named group of the regex
		return reference
	case d.getenv == nil:
		// The warning does not show the name: it may be a part of a password.
		d.warnOnce(line, "a value with ${…} is taken literally; --"+ExpandEnvFlag+" enables environment variables")
		return reference
	case isEscaped:
		return reference[1:]
	case d.getenv(name) == "" && !hasFallback:
		d.addError(line, "", "the environment variable %s is not set or is empty; to give a default, write ${%[1]s:-TEXT}", name)
	}
	return cmp.Or(d.getenv(name), fallback)
}

// valueOfKey returns the value of a key in a mapping, or nil.
func valueOfKey(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n != nil && n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return resolveAlias(n.Content[i+1])
		}
	}
	return nil
}
