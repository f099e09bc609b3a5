package absence

import (
	"context"
	"slices"

	"github.com/highlander-io/highlander/cmd/internal/tools/audit/compare"
)

// Prometheus sends no sample whose timestamp is older than the start of its queue. After a restart at 10:00, a series with a
// delay of ten minutes is therefore lost up to the timestamp 10:00, which is scraped at 10:10. The first scrapes after the gap
// lack it, just as if a rule had dropped it.

// reviseAfterRestart returns the delayed series that are stored before their loss, and with the timestamps after the gap. They
// are missing up to its end. While those timestamps are still to be scraped, a series that seems left out keeps the gap open.
func (l *listedGaps) reviseAfterRestart(
	ctx context.Context, gap compare.Period, delay compare.Delay, absences []*compare.Absence,
	kinds map[*compare.Absence]compare.Kind, interval int64,
) (skipped []*compare.Absence, err error) {
	afterLoss := compare.Period{From: delay.Shift(gap).To, To: gap.To}
	absences = slices.DeleteFunc(slices.Clone(absences), func(a *compare.Absence) bool {
		return kinds[a] == "" && !a.Lacking.Overlaps(afterLoss)
	})
	if delay.Max == 0 || len(absences) == 0 {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	sides, err := l.sidesOf(ctx, gap, interval)
	if err != nil || len(sides) < 2 {
		return nil, err
	}
	isStoredBefore, err := sides[0].withDelay(delay, gap).findStored(ctx, absences)
	if err != nil {
		return nil, err
	}
	after := firstScrapesAfter(gap, max(interval, delay.Blur()))
	isResumed, err := sides[1].at(after).findStored(ctx, absences)
	if err != nil {
		return nil, err
	}
	mayResume := after.To+delay.Max > l.facts.Now().UnixMilli()
	for _, together := range compare.GroupBy(absences, histogramOrSeries) {
		isKept := !slices.ContainsFunc(together, func(a *compare.Absence) bool { return !isStoredBefore[a] || !isResumed[a] })
		for _, a := range together {
			switch {
			case isKept:
				delete(kinds, a)
				skipped = append(skipped, a)
			case mayResume && isStoredBefore[a] && kinds[a] == compare.LeftOut:
				kinds[a] = compare.Absent
			}
		}
	}
	return skipped, nil
}
