package verify

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
)

// ReasonCount counts the samples that are not sent for one reason.
type ReasonCount struct {
	Reason  compare.Reason `json:"reason"`
	Samples int            `json:"samples"`
	Example string         `json:"example"`
}

// Reasons has one entry per reason. The entry with the most samples is first.
type Reasons []ReasonCount

// Merge adds the counts of others.
func (rs *Reasons) Merge(others ...ReasonCount) {
	for _, other := range others {
		if i := rs.indexOf(other.Reason); i >= 0 {
			(*rs)[i].Samples += other.Samples
		} else {
			*rs = append(*rs, other)
		}
	}
	slices.SortFunc(*rs, func(a, b ReasonCount) int { return cmp.Or(b.Samples-a.Samples, cmp.Compare(a.Reason, b.Reason)) })
}

func (rs *Reasons) indexOf(reason compare.Reason) int {
	return slices.IndexFunc(*rs, func(c ReasonCount) bool { return c.Reason == reason })
}

// add counts a finding, if it has a reason.
func (rs *Reasons) add(f compare.Finding) {
	if f.Reason == "" {
		return
	}
	count := ReasonCount{Reason: f.Reason, Samples: f.Count}
	if rs.indexOf(f.Reason) < 0 {
		count.Example = f.Series.Labels.String()
	}
	rs.Merge(count)
}
