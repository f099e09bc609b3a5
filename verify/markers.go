package verify

import (
	"cmp"
	"context"
	"slices"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// storedReader is the part of a replicas.Group that queries the storage.
type storedReader interface {
	QueryStored(ctx context.Context, q fetch.Query, list []compare.Series, unknown ...string) ([]compare.Series, error)
}

const (
	// sharedCheck is the interval at which ended series are checked, so that they can share a query.
	sharedCheck = 10 * second
	// pauseChecksMax limits the queries per slice for series that resume before the next shared check.
	pauseChecksMax = 16
)

// checkTime returns when to query the storage to learn whether the stale marker of e is stored. The storage may have a
// replica's marker instead, up to e.Latest, so the query comes after that. The time is rounded up to a multiple of
// sharedCheck so that series share queries, but is never after the series' next sample (e.Until).
func checkTime(e compare.End) int64 { return min(e.Latest-e.Latest%sharedCheck+sharedCheck, e.Until) }

// findLostMarkers returns the stale markers that are missing from the storage, as fills. Raw samples do not show
// markers, so a marker counts as missing if an instant query after it still returns the series.
//
// A series that pauses only briefly must be queried before it resumes, which may take a query of its own. A few shared
// queries first rule out most of these pauses. Of the rest, only pauseChecksMax times are queried. The remaining
// markers are not sent, so the storage may show the last value during those pauses.
func findLostMarkers(ctx context.Context, storage storedReader, ends []compare.End) (lost []compare.Fill, err error) {
	isPause := func(e compare.End) bool { return checkTime(e) == e.Until }
	pauses := slices.DeleteFunc(slices.Clone(ends), func(e compare.End) bool { return !isPause(e) })
	if pauses, err = withoutEndedEarly(ctx, storage, pauses); err != nil {
		return nil, err
	}
	pauseChecks := compare.GroupBy(pauses, checkTime)
	checks := compare.GroupBy(slices.DeleteFunc(slices.Clone(ends), isPause), checkTime)
	for _, together := range append(checks, pauseChecks[:min(len(pauseChecks), pauseChecksMax)]...) {
		shown, err := findShown(ctx, storage, together, checkTime(together[0]))
		if err != nil {
			return nil, err
		}
		for _, end := range shown {
			lost = append(lost, compare.Fill{Series: end.Series, Samples: []compare.Sample{end.Marker}})
		}
	}
	return lost, nil
}

// withoutEndedEarly removes the pauses whose stale marker is known to be stored. A pause is an end after which the
// series soon resumes, at Until. If a query during the pause does not return the series, the marker is stored. Pauses
// that overlap share a query.
func withoutEndedEarly(ctx context.Context, storage storedReader, pauses []compare.End) (rest []compare.End, err error) {
	slices.SortFunc(pauses, func(a, b compare.End) int { return cmp.Compare(a.Marker.T, b.Marker.T) })
	for len(pauses) > 0 {
		count, until := 1, pauses[0].Until
		for ; count < len(pauses) && pauses[count].Marker.T < until; count++ {
			until = min(until, pauses[count].Until)
		}
		shown, err := findShown(ctx, storage, pauses[:count], until)
		if err != nil {
			return nil, err
		}
		rest = append(rest, shown...)
		pauses = pauses[count:]
	}
	return rest, nil
}

// findShown returns the ends whose series an instant query returns just before a time. Their stale markers are not
// stored up to that time.
func findShown(ctx context.Context, storage storedReader, ends []compare.End, before int64) ([]compare.End, error) {
	list := make([]compare.Series, len(ends))
	for i, end := range ends {
		list[i] = *end.Series
	}
	q := fetch.Query{Form: fetch.Instant, Period: compare.Period{From: before - 1, To: before}, IsNarrow: true}
	shown, err := storage.QueryStored(ctx, q, list)
	values := compare.ByLabels(shown)
	return slices.DeleteFunc(slices.Clone(ends), func(e compare.End) bool { return values[e.Series.Labels.Hash()] == nil }), err
}
