package moved

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/fsm"
)

// Rules are the write_relabel_configs of a destination at some time.
type Rules struct {
	Configs []*relabel.Config
	filters []filter
}

// filter is a rule that drops series. Equal filters drop the same series.
type filter struct {
	rule  *relabel.Config
	after string // the rules that change labels before it
}

// Encode returns rules for fsm.Entry.Rules. Of rules that are too long for the log, it returns only a hash.
func Encode(configs []*relabel.Config) string {
	if len(configs) == 0 {
		configs = nil
	}
	text, _ := json.Marshal(configs) // the type has only texts and numbers
	if len(text) > fsm.RulesBytesMax {
		return Hash(string(text))
	}
	return string(text)
}

// Hash returns what stands for encoded rules while the log does not have them.
func Hash(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }

// IsHash reports whether a text is a result of Hash.
func IsHash(text string) bool { return strings.HasPrefix(text, "sha256:") }

// Decode is the inverse of Encode. It returns nil for a hash, and for an empty text.
func Decode(text string) *Rules { return compiled{}.decode(text) }

// compiled has single rules by their text. Teams often share a long allow-list, whose regex takes megabytes.
type compiled map[string]*relabel.Config

func (known compiled) decode(text string) *Rules {
	var list []json.RawMessage
	if json.Unmarshal([]byte(text), &list) != nil {
		return nil
	}
	r, edits := &Rules{}, ""
	for _, rule := range list {
		c := known[string(rule)]
		if c == nil {
			if json.Unmarshal(rule, &c) != nil || c == nil {
				return nil
			}
			c.NameValidationScheme = model.UTF8Validation
			known[string(rule)] = c
		}
		r.Configs = append(r.Configs, c)
		if slices.Contains([]relabel.Action{relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual}, c.Action) {
			r.filters = append(r.filters, filter{c, edits})
		} else {
			edits += string(rule)
		}
	}
	return r
}

// mayDrop reports whether r can drop a series that all the others keep. It cannot if each of its filters is also one of
// theirs. Rules that are nil are unknown. All must come from the same compiled.
func (r *Rules) mayDrop(others ...*Rules) bool {
	return r == nil || slices.ContainsFunc(r.filters, func(f filter) bool {
		return !slices.ContainsFunc(others, func(o *Rules) bool { return o != nil && slices.Contains(o.filters, f) })
	})
}

// excludes reports whether r certainly drops every series that other keeps. It recognizes a rule that keeps a list of
// plain values, such as a team's, all of which r drops. Rules that are nil are unknown.
func (r *Rules) excludes(other *Rules) bool {
	return r != nil && other != nil && slices.ContainsFunc(other.filters, func(list filter) bool {
		if list.rule.Action != relabel.Keep {
			return false
		}
		for value := range strings.SplitSeq(list.rule.Regex.String(), "|") {
			drops := func(f filter) bool { return f.readsAs(list) && f.drops(value) }
			if regexp.QuoteMeta(value) != value || !slices.ContainsFunc(r.filters, drops) {
				return false
			}
		}
		return true
	})
}

// readsAs reports whether two filters match their regexes against the same text.
func (f filter) readsAs(other filter) bool {
	return f.after == other.after && slices.Equal(f.rule.SourceLabels, other.rule.SourceLabels) && f.rule.Separator == other.rule.Separator
}

func (f filter) drops(value string) bool {
	return f.rule.Action == relabel.Keep && !f.rule.Regex.MatchString(value) || f.rule.Action == relabel.Drop && f.rule.Regex.MatchString(value)
}
