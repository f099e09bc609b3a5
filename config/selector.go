package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
)

const quotedText = `"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`"

var (
	selectorForm = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][\w:]*)?\s*(?:\{(.*)\})?\s*$`)
	matcherForm  = regexp.MustCompile(`^\s*([a-zA-Z_]\w*|` + quotedText + `)\s*(?:(=~|!~|!=|=)\s*(` + quotedText + `))?\s*(?:,\s*|$)`)
	operators    = map[string]labels.MatchType{
		"=": labels.MatchEqual, "!=": labels.MatchNotEqual, "=~": labels.MatchRegexp, "!~": labels.MatchNotRegexp,
	}
)

// listedSelector matches one selector in a comma-separated list. Commas within braces belong to the selector.
var listedSelector = regexp.MustCompile(`(?:\{(?:` + quotedText + `|[^}])*\}|[^,])+`)

// ParseSelector parses a PromQL series selector, such as those in verify.ignore. It does not use the Prometheus parser,
// which would import the whole storage layer.
func ParseSelector(selector string) ([]*labels.Matcher, error) {
	errForm := fmt.Errorf(`expected a selector such as node_load1 or {job="node"}, got %q`, selector)
	parts := selectorForm.FindStringSubmatch(selector)
	if parts == nil {
		return nil, errForm
	}
	var matchers []*labels.Matcher
	if parts[1] != "" {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, model.MetricNameLabel, parts[1]))
	}
	for rest := strings.TrimSpace(parts[2]); rest != ""; {
		found := matcherForm.FindStringSubmatch(rest)
		if found == nil {
			return nil, errForm
		}
		rest = rest[len(found[0]):]
		name, operator, value := found[1], found[2], found[3]
		if operator == "" && isQuoted(name) {
			name, operator, value = model.MetricNameLabel, "=", name
		}
		name, nameErr := unquote(name)
		value, valueErr := unquote(value)
		if operator == "" || errors.Join(nameErr, valueErr) != nil {
			return nil, errForm
		}
		matcher, err := labels.NewMatcher(operators[operator], name, value)
		if err != nil {
			return nil, err
		}
		matchers = append(matchers, matcher)
	}
	if len(matchers) == 0 {
		return nil, errForm
	}
	return matchers, nil
}

func isQuoted(text string) bool { return strings.IndexAny(text, "\"'`") == 0 }

// unquote returns the value of a PromQL string in any of its three kinds of quotes, or text itself if it has none. Go
// allows only one character in single quotes, so these are rewritten as double quotes first.
func unquote(text string) (string, error) {
	if !isQuoted(text) {
		return text, nil
	}
	if text[0] == '\'' {
		text = `"` + strings.NewReplacer(`\\`, `\\`, `\'`, `'`, `"`, `\"`).Replace(text[1:len(text)-1]) + `"`
	}
	return strconv.Unquote(text)
}
