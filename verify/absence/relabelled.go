package absence

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// relabelling is a period in which series of a job were stored under other labels.
type relabelling struct {
	job       string
	period    compare.Period
	change    change
	isOfGroup bool // it changes a label common to all series, so it applies to every job
	// isOfAlert is set if the series is an alert, whose period may be too long: the alert can keep firing on the
	// standby, and so stay absent, long after the change.
	isOfAlert bool
}

// relabellings is what the searches for substitutes have found. It only grows.
type relabellings []relabelling

// with returns the list with found appended, unless an entry already covers it.
func (list relabellings) with(found relabelling) relabellings {
	for _, r := range list {
		isAlike := r.job == found.job && r.isOfAlert == found.isOfAlert
		if isAlike && slices.Equal(r.change, found.change) && r.period.Contains(found.period) {
			return list
		}
	}
	return append(list, found)
}

// has reports whether change c is known for any job in p.
func (list relabellings) has(c change, p compare.Period) bool {
	return slices.ContainsFunc(list, func(r relabelling) bool { return slices.Equal(r.change, c) && r.period.Overlaps(p) })
}

// encloses reports whether an absence is part of a period that is stored under other labels. A pod that existed only
// during a hole in that period has no substitute of its own, and is treated like the rest of its job. Such an absence
// is not refilled, because the labels that its samples had are unknown.
func (list relabellings) encloses(a *compare.Absence) bool {
	if a.HasSubstitute {
		return true
	}
	for _, r := range list {
		if r.isOfAlert {
			continue
		}
		if !r.isOfGroup && r.job != a.Series.Job() {
			continue
		}
		if !r.period.Overlaps(a.Period) || !r.change.affects(a.Series) {
			continue
		}
		if len(compare.Within(a.Stored, r.period.Widen(-minute))) == 0 { // otherwise the change has left this series alone
			return true
		}
	}
	return false
}

// querySubstitutes returns what the storage has of a view's series under their earlier labels. It queries once for each
// known label change that overlaps the view, and returns the series with their current labels.
func (s *search) querySubstitutes(ctx context.Context, v *compare.View, known relabellings) (all []compare.Series, err error) {
	isDone := map[string]bool{}
	for _, r := range known {
		if !r.period.Overlaps(v.Seen) || isDone[r.change.key()] {
			continue
		}
		isDone[r.change.key()] = true
		var period compare.Period
		for _, same := range known {
			if slices.Equal(same.change, r.change) && same.period.Overlaps(v.Seen) {
				period = period.Union(same.period)
			}
		}
		found, err := s.queryEarlier(ctx, v, r.change, compare.Clip(period.Widen(minute), v.Seen))
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// queryEarlier returns the substitutes for one label change, renamed to the current labels. It derives the earlier
// labels of each affected series in the view, and queries them in p. Labels whose earlier values are unknown may have
// any value, and the samples then decide between the matches.
func (s *search) queryEarlier(ctx context.Context, v *compare.View, c change, p compare.Period) ([]compare.Series, error) {
	storedToday := compare.ByLabels(v.Stored)
	absences := map[uint64]*compare.Absence{} // by today's labels
	var wanted []compare.Series
	for _, series := range slices.Concat(v.Servers...) {
		if series.Labels.IsEmpty() || !c.affects(&series) {
			continue
		}
		key := series.Labels.Hash()
		if absences[key] == nil {
			absences[key] = &compare.Absence{Series: &series, Period: p, Stored: storedToday[key]}
			wanted = append(wanted, compare.Series{
				Own: series.Own, Labels: c.earlierLabels(&series),
				Histograms: series.Histograms, HasCustomBuckets: series.HasCustomBuckets,
			})
		}
		absences[key].Versions = append(absences[key].Versions, &series)
	}
	rewritten := c.rewritten()
	stored, err := s.reader.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: v.IsSparse, Without: c.added()}, wanted, rewritten...)
	if err != nil {
		return nil, err
	}
	candidates := map[uint64][]compare.Series{} // by what is known of the earlier labels
	for _, series := range stored {
		if len(rewritten) == 0 || absences[series.Labels.Hash()] == nil {
			key := labels.NewBuilder(series.Labels).Del(rewritten...).Labels().Hash()
			candidates[key] = append(candidates[key], series)
		}
	}
	var substitutes []compare.Series
	for _, a := range absences {
		if samples := mostAlike(a, candidates[c.earlierLabels(a.Series).Hash()]); samples != nil {
			substitutes = append(substitutes, compare.Series{Labels: a.Series.Labels, Samples: samples})
		}
	}
	return substitutes, nil
}

// mostAlike returns the samples of the candidate that is most likely to be the absent series, or nil if none can be. Of
// equally likely candidates, the one with the most samples wins. It first sets a.Period to the time in which any server
// has the series. There are several candidates only if a label was rewritten.
func mostAlike(a *compare.Absence, candidates []compare.Series) (samples []compare.Sample) {
	var life compare.Period
	for _, v := range a.Versions {
		life = life.Union(compare.SpanOf(v.Samples))
	}
	a.Period = life.Widen(a.Series.Interval())
	best := compare.Different
	for _, candidate := range candidates {
		likeness := a.LikenessOf(candidate.Samples)
		covered := compare.Within(candidate.Samples, a.Period)
		if likeness == compare.Different {
			continue
		}
		if likeness > best || likeness == best && len(covered) > len(compare.Within(samples, a.Period)) {
			best = likeness
			samples = candidate.Samples
		}
	}
	return samples
}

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
