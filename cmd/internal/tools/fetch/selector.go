package fetch

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
)

// alternativesBytesMax bounds the list of values for one label. VictoriaMetrics accepts a query of 16 KiB.
const alternativesBytesMax = 5 << 10

// selectorOf returns a selector that matches these series, and few others.
func selectorOf(list []labels.Labels) string {
	var matchers []string
	list[0].Range(func(first labels.Label) {
		differs := func(set labels.Labels) bool { return set.Get(first.Name) != first.Value }
		if model.LegacyValidation.IsValidLabelName(first.Name) && !slices.ContainsFunc(list, differs) {
			matchers = append(matchers, first.Name+"="+strconv.Quote(first.Value))
		}
	})
	for _, name := range []string{model.MetricNameLabel, model.JobLabel, model.InstanceLabel} {
		values := map[string]bool{}
		for _, set := range list {
			values[set.Get(name)] = true
		}
		pattern := AnyOf(slices.Sorted(maps.Keys(values)))
		switch {
		case len(values) > 1 && len(pattern) <= alternativesBytesMax:
			matchers = append(matchers, name+"=~"+strconv.Quote(pattern))
		case len(values) > 1 && name == model.MetricNameLabel: // a selector needs a matcher that the empty text fails
			matchers = append(matchers, name+`!=""`)
		case len(values) == 1 && values[""] && name == model.InstanceLabel: // rule results
			matchers = append(matchers, name+`=""`)
		}
	}
	return "{" + strings.Join(matchers, ",") + "}"
}

// AnyOf returns a regular expression that matches exactly these values.
func AnyOf(values []string) string {
	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = regexp.QuoteMeta(value)
	}
	return strings.Join(quoted, "|")
}

const quotedText = `"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + "`[^`]*`"

var (
	selectorForm = regexp.MustCompile(`(?s)^\s*([a-zA-Z_:][\w:]*)?\s*(?:\{(.*)\})?\s*$`)
	matcherForm  = regexp.MustCompile(`^\s*([a-zA-Z_]\w*|` + quotedText + `)\s*(?:(=~|!~|!=|=)\s*(` + quotedText + `))?\s*(?:,\s*|$)`)
	operators    = map[string]labels.MatchType{
		"=": labels.MatchEqual, "!=": labels.MatchNotEqual, "=~": labels.MatchRegexp, "!~": labels.MatchNotRegexp,
	}
)

// ParseSelector reads a series selector of PromQL. Prometheus' own parser would bring its whole storage layer along.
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

func unquote(text string) (string, error) {
	if !isQuoted(text) {
		return text, nil
	}
	if text[0] == '\'' {
		text = `"` + strings.NewReplacer(`\\`, `\\`, `\'`, `'`, `"`, `\"`).Replace(text[1:len(text)-1]) + `"`
	}
	return strconv.Unquote(text)
}
