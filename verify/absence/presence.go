package absence

import (
	"context"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/verify/compare"
	"github.com/highlander-io/highlander/verify/fetch"
)

// representativesMax is the number of series per job and metric that are queried to represent what is stored.
const representativesMax = 5

// presence says when a group is stored within a period, and from which servers.
type presence struct {
	times     []compare.Sample // of some stored series, in order
	current   []int            // the servers whose scrapes those are; all of them if that cannot be told
	instances []string         // of the series that were asked for
	scraped   compare.Period   // encloses the servers' samples of those series
}

// findPresence returns when the group is stored in p, and from which servers. The result has no times if the group is
// not stored. It queries some of the group's own series, because the labels that all of them share would also match
// other groups.
func findPresence(ctx context.Context, reader Reader, servers int, p compare.Period) (presence, error) {
	found, err := queryRepresentatives(ctx, reader, servers, p, fetch.IsUp)
	if err != nil || len(found.times) > 0 {
		return found, err
	}
	// An allow-list may drop `up`, or may have dropped it at that time. Use the other metrics of a few targets.
	others := fetch.HasName
	if len(found.instances) > 0 {
		others = fetch.OneOf(model.InstanceLabel, found.instances...)
	}
	return queryRepresentatives(ctx, reader, servers, p, others)
}

// queryRepresentatives queries the storage for a few matching series of each job and metric, the representatives, to learn when the
// group is stored in p. It returns their stored samples (times), their instances, and the period in which the servers
// have them (scraped). A server counts as current if it has most of the stored timestamps of its representatives. If no
// server does, all count as current.
func queryRepresentatives(ctx context.Context, reader Reader, servers int, p compare.Period, matcher *labels.Matcher) (found presence, _ error) {
	var all []int
	for server := range servers {
		var representatives []compare.Series
		counts := map[compare.JobMetric]int{}
		err := reader.Scan(ctx, server, p, []*labels.Matcher{matcher}, func(series compare.Series) {
			if counts[series.JobMetric()] < representativesMax && series.Delay.Max == 0 { // a delayed one shows another time
				counts[series.JobMetric()]++
				representatives = append(representatives, series)
				found.scraped = found.scraped.Union(compare.SpanOf(series.Samples))
				found.instances = append(found.instances, series.Instance())
			}
		})
		if err != nil {
			return found, err
		}
		stored, err := reader.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, representatives)
		if err != nil {
			return found, err
		}
		own, votes := compare.ByLabels(representatives), 0
		for _, series := range stored {
			found.times = append(found.times, series.Samples...)
			scrapes := own[series.Labels.Hash()]
			for _, s := range series.Samples {
				if len(compare.Within(scrapes, compare.Period{From: s.T, To: s.T + 1})) > 0 {
					votes++
				} else {
					votes--
				}
			}
		}
		all = append(all, server)
		if votes > 0 {
			found.current = append(found.current, server)
		}
	}
	if len(found.current) == 0 {
		found.current = all
	}
	compare.SortByTime(found.times)
	return found, nil
}

// longestRun returns the longest period in which the group is stored without a pause of more than two scrape intervals.
// It considers only the time for which the servers still have samples (p.scraped), because only a comparison with their
// series shows what a filter has dropped.
func (p presence) longestRun(interval int64) (longest compare.Period) {
	times, first := compare.Within(p.times, p.scraped), 0
	for i := range times {
		if i > 0 && times[i].T-times[i-1].T > 2*interval {
			first = i
		}
		if run := compare.SpanOf(times[first : i+1]); run.Length() > longest.Length() {
			longest = run
		}
	}
	return longest
}
