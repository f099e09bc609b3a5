package moved

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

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
		return Hash(string(text))
	}
	return string(text)
}

// Hash returns what stands for encoded rules while the log does not have them.
func Hash(text string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text))) }

// IsHash reports whether a text is a result of Hash.
func IsHash(text string) bool { return strings.HasPrefix(text, "sha256:") }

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

func isFilter(c *relabel.Config) bool {
	return slices.Contains([]relabel.Action{relabel.Keep, relabel.Drop, relabel.KeepEqual, relabel.DropEqual}, c.Action)
}

// mayKeepMore reports whether after can keep a series that before drops. It cannot if it only has further filters.
func mayKeepMore(before, after *Rules) bool {
	if before == nil || after == nil {
		return true
	}
	rest, hasFilters := before.Configs, slices.ContainsFunc(before.Configs, isFilter)
	for _, c := range after.Configs {
		switch {
		case len(rest) > 0 && Encode(rest[:1]) == Encode([]*relabel.Config{c}):
			rest = rest[1:]
		case !isFilter(c):
			return hasFilters
		}
	}
	return len(rest) > 0 && hasFilters
}
