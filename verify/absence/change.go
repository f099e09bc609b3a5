package absence

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
)

// change describes how the earlier labels of a series differ from its current ones. It is sorted by label name.
type change []labelChange

type labelChange struct {
	name    string
	how     changeKind
	earlier string // for hadValue; empty if the series lacked the label
}

type changeKind int

const (
	hadValue     changeKind = iota // the same in all series, as an external label is
	wasUntouched                   // the value in the server's database, which a current rule changes
	wasRewritten                   // some other value, from a rule that has been removed
)

// changeBetween returns the change that would explain a stored series as the earlier form of a server's. For each label
// that differs, it records whether the earlier value is a constant, is the one in the server's database, or cannot be
// derived.
func changeBetween(series *compare.Series, stored labels.Labels) (c change) {
	add := func(name, earlier string) {
		switch own := series.Own.Get(name); {
		case earlier == "" || own == "":
			c = append(c, labelChange{name, hadValue, earlier})
		case earlier == own:
			c = append(c, labelChange{name: name, how: wasUntouched})
		default:
			c = append(c, labelChange{name: name, how: wasRewritten})
		}
	}
	stored.Range(func(l labels.Label) {
		if series.Labels.Get(l.Name) != l.Value {
			add(l.Name, l.Value)
		}
	})
	series.Labels.Range(func(l labels.Label) {
		if !stored.Has(l.Name) {
			add(l.Name, "")
		}
	})
	slices.SortFunc(c, func(a, b labelChange) int { return cmp.Compare(a.name, b.name) })
	return c
}

// key returns a string that is the same for equal changes, for use as a map key.
func (c change) key() string { return fmt.Sprint([]labelChange(c)) }

// earlierLabels returns the labels that a series had in the storage before change c. Rewritten labels are left out,
// because their earlier values are not known.
func (c change) earlierLabels(series *compare.Series) labels.Labels {
	b := labels.NewBuilder(series.Labels)
	for _, l := range c {
		if l.how == wasUntouched {
			b.Set(l.name, series.Own.Get(l.name))
		} else {
			b.Set(l.name, l.earlier)
		}
	}
	return b.Labels()
}

// affects reports whether the series had other labels before the change.
func (c change) affects(series *compare.Series) bool {
	return !labels.Equal(c.earlierLabels(series), series.Labels)
}

// rewritten returns the labels whose earlier values are not known.
func (c change) rewritten() (names []string) {
	for _, l := range c {
		if l.how == wasRewritten {
			names = append(names, l.name)
		}
	}
	return names
}

// added returns the labels that the series did not have earlier.
func (c change) added() (names []string) {
	for _, l := range c {
		if l.how == hadValue && l.earlier == "" {
			names = append(names, l.name)
		}
	}
	return names
}

// touches reports whether the change adds, removes or alters any label whose name is in set.
func (c change) touches(set labels.Labels) bool {
	return slices.ContainsFunc(c, func(l labelChange) bool { return set.Has(l.name) })
}
