package absence

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/ingest/holes"
	"github.com/highlander-io/highlander/verify/compare"
)

// triesMax is the number of a job's series that the wider searches try.
const triesMax = 3

// search looks for substitutes: stored series that stand in for absent ones, under other labels. It remembers its
// results for the whole run, so that each metric of a job is tried once for a period.
type search struct {
	reader Reader
	facts  *Facts
	jobs   *jobIndex

	mu            sync.Mutex
	found         relabellings
	tried         map[compare.JobMetric][]compare.Period
	triedBeyond   map[string][]compare.Period // by job
	storedInstead string                      // an example of a substitute
}

func newSearch(reader Reader, facts *Facts, jobs *jobIndex) *search {
	return &search{
		reader: reader, facts: facts, jobs: jobs,
		tried: map[compare.JobMetric][]compare.Period{}, triedBeyond: map[string][]compare.Period{},
	}
}

// known returns the label changes that have been found so far. The list only grows, so its length shows whether a
// search has found more.
func (s *search) known() relabellings {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.found
}

// run looks for the substitutes of a view's absences. After an error, nothing may be concluded from its result. It adds
// the label changes that it finds to s.found, and marks the absences as tried, so that later views skip them.
func (s *search) run(ctx context.Context, absences []compare.Absence, seen compare.Period) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	chosen := s.chooseAbsences(absences)
	found, err := s.findRelabellings(ctx, chosen, seen)
	if err != nil {
		return err
	}
	for _, r := range found {
		s.found = s.found.with(r)
	}
	for _, ofJob := range compare.GroupBy(chosen, jobOfAbsence) {
		if err := s.searchBeyondView(ctx, ofJob, seen); err != nil {
			return err
		}
	}
	for _, a := range chosen {
		key := a.Series.JobMetric()
		s.tried[key] = append(s.tried[key], a.Period.Widen(minute))
	}
	return nil
}

func jobOfAbsence(a *compare.Absence) string { return a.Series.Job() }

// chooseAbsences returns the absences for which to search substitutes: for each job and metric, just enough to span the
// periods that no earlier search has tried. It prefers long absences and series whose values identify a substitute
// well.
func (s *search) chooseAbsences(absences []compare.Absence) (chosen []*compare.Absence) {
	var untried []*compare.Absence
	for i := range absences {
		if a := &absences[i]; !compare.AnyContains(s.tried[a.Series.JobMetric()], a.Period) {
			untried = append(untried, a)
		}
	}
	worth := map[*compare.Absence]int64{}
	for _, a := range untried {
		worth[a] = a.Period.Length() + int64(a.Series.Evidence())*minute
	}
	slices.SortStableFunc(untried, func(a, b *compare.Absence) int { return cmp.Compare(worth[b], worth[a]) })
	covered := map[compare.JobMetric][]compare.Period{}
	for _, a := range untried {
		if key := a.Series.JobMetric(); !compare.AnyContains(covered[key], a.Period) {
			covered[key] = append(covered[key], a.Period.Widen(minute))
			chosen = append(chosen, a)
		}
	}
	return chosen
}

// searchBeyondView follows a job's absences outside the view to search for substitutes there.
//
// Suppose the labels changed at noon, and there was a gap from 9:00 to 10:00. With --since 9:10 --until 9:50, the view
// contains neither the current series nor their substitutes, but the verdict must be the same as for the whole day.
func (s *search) searchBeyondView(ctx context.Context, absences []*compare.Absence, seen compare.Period) error {
	job := absences[0].Series.Job()
	var before, after []*compare.Absence
	for _, a := range absences {
		if s.found.encloses(a) || compare.AnyContains(s.triedBeyond[job], a.Period) {
			continue
		}
		reach := 2 * a.Series.Interval()
		if !a.IsStoredBefore && a.Period.From < seen.From+reach && len(before) < triesMax {
			before = append(before, a)
		}
		if !a.IsStoredAfter && a.Period.To > seen.To-reach && len(after) < triesMax {
			after = append(after, a)
		}
	}
	earlier, err := s.follow(ctx, before, compare.StepsAway(seen.From, min(seen.From, s.facts.Oldest)))
	if err != nil {
		return err
	}
	later, err := s.follow(ctx, after, compare.StepsAway(seen.To, max(seen.To, s.facts.Now().UnixMilli())))
	if err == nil && len(before)+len(after) > 0 {
		s.triedBeyond[job] = append(s.triedBeyond[job], earlier.Union(later))
	}
	return err
}

// stepReadMax is how much of each step beyond a view is read.
const stepReadMax = 20 * minute

// follow searches for the substitutes of absences that continue outside a view. steps are periods ever further from the
// view. It reads the nearest stepReadMax of each, until the absences end or substitutes are found. It returns the whole
// period of the absences, and records any label change for all of that period.
func (s *search) follow(ctx context.Context, absences []*compare.Absence, steps []compare.Period) (compare.Period, error) {
	whole := spanOfAbsences(absences)
	for _, period := range steps {
		if len(absences) == 0 {
			break
		}
		isBackward := period.From < whole.From
		if isBackward {
			period.From = max(period.From, period.To-stepReadMax)
		} else {
			period.To = min(period.To, period.From+stepReadMax)
		}
		v, err := s.reader.ReadSparse(ctx, seriesOf(absences), period, 0)
		if err != nil {
			return whole, err
		}
		var continued []*compare.Absence
		for _, a := range absences {
			if next := continuationOf(a, v, isBackward); next != nil {
				continued = append(continued, next)
			}
		}
		whole = whole.Union(spanOfAbsences(continued))
		found, err := s.findRelabellings(ctx, continued, period)
		for _, r := range found {
			r.period = whole
			s.found = s.found.with(r)
		}
		if err != nil || len(found) > 0 {
			return whole, err
		}
		absences = slices.DeleteFunc(continued, func(a *compare.Absence) bool { return len(a.Stored) > 0 })
	}
	return whole, nil
}

// continuationOf returns the part of an absence that lies in v, an earlier (isBackward) or later view. That part
// extends up to the nearest stored sample of the series. The result is nil if no server has samples there.
func continuationOf(a *compare.Absence, v *compare.View, isBackward bool) *compare.Absence {
	next := &compare.Absence{Stored: compare.ByLabels(v.Stored)[a.Series.Labels.Hash()]}
	stretch := v.Seen
	if stored := compare.SpanOf(next.Stored); len(next.Stored) > 0 && isBackward {
		stretch.From = stored.To
	} else if len(next.Stored) > 0 {
		stretch.To = stored.From
	}
	for server, list := range v.Servers {
		for i := range list {
			samples := compare.Within(list[i].Samples, stretch)
			if len(samples) == 0 || !labels.Equal(list[i].Labels, a.Series.Labels) {
				continue
			}
			next.Series, next.Server = &list[i], server
			next.Versions = append(next.Versions, &list[i])
			next.Period = next.Period.Union(compare.SpanOf(samples))
		}
	}
	if next.Series == nil {
		return nil
	}
	return next
}

// spanOfAbsences returns the shortest period that encloses all absences.
func spanOfAbsences(absences []*compare.Absence) (span compare.Period) {
	for _, a := range absences {
		span = span.Union(a.Period)
	}
	return span
}

func seriesOf(absences []*compare.Absence) (list []compare.Series) {
	for _, a := range absences {
		list = append(list, *a.Series)
	}
	return list
}

// findRelabellings returns the changes of labels that explain absences. It groups the candidates of all jobs by their
// change, so that series whose values identify a substitute also decide for series whose values do not.
func (s *search) findRelabellings(ctx context.Context, absences []*compare.Absence, seen compare.Period) (relabellings, error) {
	byChange := map[string][]*candidate{}
	for _, ofJob := range compare.GroupBy(absences, jobOfAbsence) {
		candidates, err := s.findCandidates(ctx, ofJob, seen)
		if err != nil {
			return nil, err
		}
		for _, c := range candidates {
			byChange[c.change.key()] = append(byChange[c.change.key()], c)
		}
	}
	var found relabellings
	for _, key := range slices.Sorted(maps.Keys(byChange)) {
		substitutes, err := s.substitutesAmong(ctx, byChange[key])
		if err != nil {
			return nil, err
		}
		for _, c := range substitutes {
			isOfGroup := c.change.touches(s.facts.Common[c.absence.Server])
			isOfAlert := holes.Metric{Name: c.absence.Series.Metric()}.Traits().Has(holes.Alert)
			found = found.with(relabelling{c.absence.Series.Job(), c.absence.Period, c.change, isOfGroup, isOfAlert})
			s.storedInstead = c.stored.String()
		}
	}
	return found, nil
}

// substitutesAmong returns the candidates that are substitutes. All candidates must have the same change. If more of
// them contradict the absent series (Different) than match its values, the change is rejected. Otherwise one match in
// values or timestamps confirms it for all that do not contradict. Without any match, each candidate is checked on its
// own.
func (s *search) substitutesAmong(ctx context.Context, candidates []*candidate) ([]*candidate, error) {
	count := map[compare.Likeness]int{}
	for _, c := range candidates {
		count[c.likeness]++
	}
	candidates = slices.DeleteFunc(candidates, func(c *candidate) bool { return c.likeness == compare.Different })
	if count[compare.SameValues] < count[compare.Different] {
		return nil, nil
	}
	if count[compare.SameValues]+count[compare.SameTimes] > 0 {
		return candidates, nil
	}
	var substitutes []*candidate
	for _, c := range candidates {
		isSubstitute, err := s.isSubstituteWithoutValues(ctx, c)
		if err != nil {
			return nil, err
		}
		if isSubstitute {
			substitutes = append(substitutes, c)
		}
	}
	return substitutes, nil
}

// isSubstituteWithoutValues reports whether a candidate is a substitute when its values give no evidence, as with
// alerts, or gauges from a server whose disk was emptied. Storing samples twice cannot be undone, so in doubt it is. A
// change that is already known for that time is always accepted. Otherwise the candidate is rejected in two cases:
//
// It has a rewritten label, which suggests another alert or pod. Or it differs in what may be an external label, and
// the job is still being written with the candidate's labels, which suggests another site.
func (s *search) isSubstituteWithoutValues(ctx context.Context, c *candidate) (bool, error) {
	if s.found.has(c.change, c.absence.Period) {
		return true, nil
	}
	if len(c.change.rewritten()) > 0 { // another alert, or another pod
		return false, nil
	}
	series := c.absence.Series
	if c.change.touches(series.Own) && !c.change.touches(s.facts.Common[c.absence.Server]) {
		return true, nil
	}
	// If the job is still being written with these labels, it belongs to another site.
	site := labels.NewBuilder(c.stored)
	series.Own.Range(func(l labels.Label) {
		if l.Name != model.JobLabel {
			site.Del(l.Name)
		}
	})
	metrics, err := s.jobs.queryMetrics(ctx, series.Job(), site.Labels(), s.facts.StoredIn, c.change.added()...)
	return len(metrics) == 0, err
}
