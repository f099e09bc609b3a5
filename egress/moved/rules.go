package moved

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"github.com/highlander-io/highlander/fsm"
)

// Rules are the write_relabel_configs of a destination at some time.
type Rules struct{ Configs []*relabel.Config }

// Encode returns rules for fsm.Entry.Rules. Of rules that are too long for the log, it returns only a hash.
func Encode(configs []*relabel.Config) string {
	if len(configs) == 0 {
		configs = nil
	}
	text, _ := json.Marshal(configs) // the type has only texts and numbers
	if len(text) > fsm.RulesBytesMax {
		return fmt.Sprintf("sha256:%x", sha256.Sum256(text))
	}
	return string(text)
}

// Decode is the inverse of Encode. It returns nil for a hash, and for an empty text.
func Decode(text string) *Rules {
	r := &Rules{}
	if json.Unmarshal([]byte(text), &r.Configs) != nil || slices.Contains(r.Configs, nil) {
		return nil
	}
	for _, c := range r.Configs {
		c.NameValidationScheme = model.UTF8Validation
	}
	return r
}

// filters returns the rules that drop series. r may be nil.
func (r *Rules) filters() (list []*relabel.Config) {
	if r == nil {
		return nil
	}
	for _, c := range r.Configs {
		if isFilter(c) {
			list = append(list, c)
		}
	}
	return list
}

func isFilter(c *relabel.Config) bool {
	return slices.Contains([]relabel.Action{relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual}, c.Action)
}

// mayKeepMore reports whether after can keep a series that before drops. It cannot if it only has further filters.
func mayKeepMore(before, after *Rules) bool {
	if before == nil || after == nil {
		return after != nil
	}
	rest := before.Configs
	for _, c := range after.Configs {
		switch {
		case len(rest) > 0 && Encode(rest[:1]) == Encode([]*relabel.Config{c}):
			rest = rest[1:]
		case !isFilter(c):
			return len(before.filters()) > 0
		}
	}
	return len(rest) > 0 && len(before.filters()) > 0
}

// changedLabels returns the labels that are read by the filters which only one of two versions has.
func changedLabels(a, b *Rules) (names []model.LabelName) {
	all := slices.Concat(a.filters(), b.filters())
	for _, c := range all {
		isSame := func(o *relabel.Config) bool {
			return o != c && o.Action == c.Action && slices.Equal(o.SourceLabels, c.SourceLabels) && o.Regex.String() == c.Regex.String()
		}
		if !slices.ContainsFunc(all, isSame) {
			names = append(names, c.SourceLabels...)
		}
	}
	return names
}
