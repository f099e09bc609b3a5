package absence

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// survey reads what the storage and the servers have around the listed gaps, and caches it. It gives no verdict.
type survey struct {
	reader Reader
	facts  *Facts
	jobs   *jobIndex
	gaps   *Gaps

	// mu guards the caches, including those in the sides. It is held while a cache is filled, so that the
	// data is read only once.
	mu              sync.Mutex
	sides           map[compare.Period][]*side // by gap, the earlier side first
	recoveredSeries map[compare.Period]bool    // by gap
	resumedBuckets  map[bucketOfLoss]bool
}

func newSurvey(reader Reader, facts *Facts, jobs *jobIndex, gaps *Gaps) *survey {
	return &survey{
		reader: reader, facts: facts, jobs: jobs, gaps: gaps,
		sides: map[compare.Period][]*side{}, recoveredSeries: map[compare.Period]bool{}, resumedBuckets: map[bucketOfLoss]bool{},
	}
}

// examine reads everything that the rules need to judge the absences that a loss may concern: which are doubtful, what
// the sides show of them, which resume after the gap, and which a server's restart may explain. It returns the record
// of the gap, and the records of the absences, grouped by family. mayStillResume in the gap's record means that the
// first timestamps after the gap may not have been scraped yet.
func (s *survey) examine(ctx context.Context, l loss, absences []*compare.Absence) (*gapRecord, []family, error) {
	g := &gapRecord{
		loss: l, isUnattended: s.gaps.IsUnattended,
		isDismissed:    slices.ContainsFunc(s.gaps.Skipped, func(p compare.Period) bool { return p.Has(l.gap.From) }),
		mayStillResume: l.firstScrapesAfterRestart().To+l.delay.Max > s.facts.Now().UnixMilli(),
	}
	doubtful, err := s.findDoubtful(ctx, l, absences)
	if err != nil || len(doubtful) == 0 && !l.isDelayed() {
		return g, nil, err
	}
	families := newFamilies(l, absences, doubtful)
	if err := s.readSides(ctx, g, families); err != nil {
		return nil, nil, err
	}
	if err := s.readResumed(ctx, g, families); err != nil {
		return nil, nil, err
	}
	return g, families, s.readRestart(ctx, g, families)
}

// newFamilies returns the families that contain a doubtful series. For a delayed loss, it also returns all other
// families that overlap the loss.
func newFamilies(l loss, absences, doubtful []*compare.Absence) (families []family) {
	isDoubtful := make(map[*compare.Absence]bool, len(doubtful))
	for _, a := range doubtful {
		isDoubtful[a] = true
	}
	isConcerned := func(a *compare.Absence) bool {
		return isDoubtful[a] || l.isDelayed() && a.Lacking.Overlaps(l.withRestart())
	}
	if !slices.ContainsFunc(absences, isConcerned) {
		return nil
	}
	for _, members := range compare.GroupBy(absences, histogramOrSeries) {
		if !slices.ContainsFunc(members, isConcerned) {
			continue
		}
		f := make(family, len(members))
		for i, a := range members {
			f[i] = &record{Absence: a, isDoubtful: isDoubtful[a]}
		}
		families = append(families, f)
	}
	return families
}

// histogramOrSeries returns the key of an absence's family: the same for all series of a classic histogram or summary,
// and otherwise the hash of the series' labels.
func histogramOrSeries(a *compare.Absence) uint64 {
	return cmp.Or(a.Series.Histogram(), a.Series.Labels.Hash())
}

// readSides records what the sides show of each family with a doubtful series. If the gap has no side and the run is
// not about a specific gap, it leaves the records to the rules that apply outside gaps.
func (s *survey) readSides(ctx context.Context, g *gapRecord, families []family) error {
	var records []*record
	for _, f := range families {
		if f.has(func(r *record) bool { return r.isDoubtful }) {
			records = append(records, f...)
		}
	}
	if len(records) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sides, err := s.sidesOf(ctx, g.gap, g.interval)
	if err != nil || len(sides) == 0 && !s.gaps.NeedsSide {
		return err
	}
	g.hasSideBefore = len(sides) > 0 && sides[0].From <= g.gap.From
	for _, r := range records {
		r.isJudgedBySides = true
		r.sides = make([]sideRecord, len(sides))
	}
	for i, side := range sides {
		isStored, err := side.withDelay(g.delay, g.gap).findStored(ctx, absencesOf(records))
		if err != nil {
			return err
		}
		for _, r := range records {
			r.sides[i].isStored = isStored[r.Absence]
		}
	}
	return s.readFilters(ctx, g, sides, slices.DeleteFunc(records, (*record).isStoredOnAllSides))
}

// readFilters records for each record and side whether the series seems filtered out there (isLeftOut), and whether
// only some series of its metric are stored (isPartlyStored). If a series is missing after the gap and its metric is
// partly stored on both sides, it also sets g.hasRecoveredSeries, which tells whether the two sides may have different
// filters. It has to read the servers, so pass only series that are missing on a side. The caller must hold mu.
func (s *survey) readFilters(ctx context.Context, g *gapRecord, sides []*side, records []*record) (err error) {
	for i, side := range sides {
		side = side.withDelay(g.delay, g.gap)
		if err := side.compareMetrics(ctx, absencesOf(records)); err != nil {
			return err
		}
		for _, r := range records {
			r.sides[i].isLeftOut = side.leavesOut(r.Absence)
			r.sides[i].isPartlyStored = side.isPartlyFiltered(r.Absence)
		}
	}
	endsAmongFiltered := func(r *record) bool {
		return !r.sides[1].isStored && r.sides[0].isPartlyStored && r.sides[1].isPartlyStored
	}
	if len(sides) == 2 && slices.ContainsFunc(records, endsAmongFiltered) {
		g.hasRecoveredSeries, err = s.hasRecoveredSeries(ctx, g.gap)
	}
	return err
}

// readResumed records which of the series that seem filtered resume with the end of the gap. These may have been
// stopped early by a stuck shard instead. For a bucket that does not resume, in a histogram that would be sent in part,
// it also checks the same bucket of the job's other targets.
func (s *survey) readResumed(ctx context.Context, g *gapRecord, families []family) error {
	var filtered, buckets []*record
	for _, f := range families {
		whole := g.summarize(f)
		for i, r := range f {
			if !isFilter(whole.bySides[i]) || !g.beginsBeforeEnd(r) {
				continue
			}
			filtered = append(filtered, r)
			if whole.wouldSendSome && r.Series.Histogram() != 0 {
				buckets = append(buckets, r)
			}
		}
	}
	resumed, err := s.findResumed(ctx, g.loss, absencesOf(filtered))
	if err != nil {
		return err
	}
	for _, r := range filtered {
		_, r.isResumed = resumed[r.Absence]
	}
	for _, r := range slices.DeleteFunc(buckets, func(r *record) bool { return r.isResumed }) {
		if r.isBucketResumed, err = s.isBucketResumed(ctx, g.loss, r.Absence); err != nil {
			return err
		}
	}
	return nil
}

// readRestart sets isStoredBeforeLoss and isStoredAfterRestart for the delayed series that a server's restart may have
// affected. A restarted server sends no timestamps from before its start, so such a series loses more than the gap's
// own timestamps. If it is stored both before its loss and right after the gap, no filter drops it, and the restart
// explains what is missing in between. Nothing is set unless the gap has both sides.
func (s *survey) readRestart(ctx context.Context, g *gapRecord, families []family) error {
	records := slices.DeleteFunc(slices.Concat(families...), func(r *record) bool { return !g.mayBeSkippedByRestart(r) })
	if len(records) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sides, err := s.sidesOf(ctx, g.gap, g.interval)
	if err != nil || len(sides) < 2 {
		return err
	}
	before, err := sides[0].withDelay(g.delay, g.gap).findStored(ctx, absencesOf(records))
	if err != nil {
		return err
	}
	after, err := sides[1].at(g.firstScrapesAfterRestart()).findStored(ctx, absencesOf(records))
	if err != nil {
		return err
	}
	for _, r := range records {
		r.isStoredBeforeLoss = before[r.Absence]
		r.isStoredAfterRestart = after[r.Absence]
	}
	return nil
}

// forgetMissingSides makes the next comparison look again for each side that was not found.
func (s *survey) forgetMissingSides() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.sides, func(_ compare.Period, sides []*side) bool { return len(sides) < 2 })
}

// gapsWithoutSide returns the gaps for which a search has found no side at all. Gaps that were not searched are not
// included.
func (s *survey) gapsWithoutSide() (gaps []compare.Period) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for gap, sides := range s.sides {
		if len(sides) == 0 {
			gaps = append(gaps, gap)
		}
	}
	return gaps
}

// doubtfulInView returns the absences that overlap a loss or its sides, unless the view shows their series stored at
// both edges of the loss. Such a series is certainly wanted. For the others, the sides must decide.
func doubtfulInView(l loss, absences []*compare.Absence) (doubtful []*compare.Absence) {
	reach, withSides := l.withEdges(), l.timestamps().Widen(sideLength(l.step))
	for _, a := range absences {
		if !isEnclosed(a, reach, l.step) && a.Lacking.Overlaps(withSides) {
			doubtful = append(doubtful, a)
		}
	}
	return doubtful
}

// isEnclosed reports whether an absence lies within p, and its series has stored samples both before and after it, at
// most interval outside p.
//
// The absence alone is not enough. Suppose a rule drops a series from 09:50, and both servers' disks are emptied in a
// gap that starts at 10:00. The servers then have no earlier samples, so the absence starts within the gap, although
// the series is not stored at the gap's edge.
func isEnclosed(a *compare.Absence, p compare.Period, interval int64) bool {
	near := compare.SpanOf(compare.Within(a.Stored, p.Widen(interval)))
	return p.Contains(a.Lacking) && near.Contains(a.Lacking)
}

// findDoubtful returns the absences that overlap a loss or its sides, and whose series is not known to be stored at
// both edges of the loss. The sides must decide on these. It first uses the samples in the view. For an absence that
// stays within the loss and its ragged edges, it then queries the storage, because an edge may lie outside the view, as
// when the gap crosses a full hour.
func (s *survey) findDoubtful(ctx context.Context, l loss, absences []*compare.Absence) ([]*compare.Absence, error) {
	doubtful, lost, reach := doubtfulInView(l, absences), l.timestamps(), l.withEdges()
	isBeyond := func(a *compare.Absence) bool { return !a.Lacking.Overlaps(lost) || !reach.Contains(a.Lacking) }
	within := seriesOf(slices.DeleteFunc(slices.Clone(doubtful), isBeyond))
	before, err := queryLast(ctx, s.reader, compare.Period{From: reach.From - l.step, To: lost.From}, within)
	if err != nil {
		return nil, err
	}
	storedBefore := slices.DeleteFunc(within, func(s compare.Series) bool { return before[s.Labels.Hash()] == nil })
	after, err := queryLast(ctx, s.reader, compare.Period{From: lost.To, To: reach.To + l.step}, storedBefore)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(doubtful, func(a *compare.Absence) bool {
		key := a.Series.Labels.Hash()
		return !isBeyond(a) && before[key] != nil && after[key] != nil
	}), nil
}

// findResumed returns the absences whose series is stored in the hour before a loss and in the first scrapes after it,
// each with the time of its last sample before the loss. Such a series may have been stopped early by a stuck shard,
// rather than dropped by a filter.
func (s *survey) findResumed(ctx context.Context, l loss, absences []*compare.Absence) (map[*compare.Absence]int64, error) {
	after, err := queryLast(ctx, s.reader, l.firstScrapes(), seriesOf(absences))
	if err != nil {
		return nil, err
	}
	absences = slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool { return after[a.Series.Labels.Hash()] == nil })
	stored, err := s.reader.QueryStored(ctx, fetch.Query{Period: l.hourBefore(), IsNarrow: true}, seriesOf(absences))
	before, resumed := compare.ByLabels(stored), map[*compare.Absence]int64{}
	for _, a := range absences {
		if samples := before[a.Series.Labels.Hash()]; len(samples) > 0 {
			resumed[a] = samples[len(samples)-1].T
		}
	}
	return resumed, err
}

type bucketOfLoss struct {
	labels uint64
	loss   loss
}

// isBucketResumed reports whether the bucket of a is stored, for any target of its job, both in the hour before a loss
// and in the first scrapes after it. If so, a stuck shard rather than a filter may have stopped the bucket, although
// a's own target cannot show that. It also accepts the spelling of Prometheus 3, in case the server was upgraded during
// the gap. A query that exceeds the storage's limit counts as a match. The result is cached.
func (s *survey) isBucketResumed(ctx context.Context, l loss, a *compare.Absence) (bool, error) {
	b := labels.NewBuilder(s.jobs.labelsOfJob(a))
	for _, name := range append([]string{model.MetricNameLabel}, boundLabels...) {
		b.Set(name, a.Series.Labels.Get(name))
	}
	bucket := b.Labels()
	key := bucketOfLoss{bucket.Hash(), l}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isResumed, isKnown := s.resumedBuckets[key]; isKnown {
		return isResumed, nil
	}
	isResumed, spelled := true, []labels.Labels{bucket, spellAsPrometheus3(bucket)}
	for _, p := range []compare.Period{l.firstScrapes(), l.hourBefore()} {
		found, err := s.reader.Query(ctx, fetch.Query{Form: fetch.Metrics, Period: p, Series: spelled, IsNarrow: true})
		if err != nil && !fetch.IsLimit(err) {
			return false, err
		}
		isResumed = isResumed && (len(found) > 0 || err != nil)
	}
	s.resumedBuckets[key] = isResumed
	return isResumed, nil
}
