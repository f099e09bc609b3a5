package absence

import (
	"context"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/highlander-io/highlander/cmd/internal/tools/compare"
	"github.com/highlander-io/highlander/cmd/internal/tools/fetch"
)

// witnessesPerJob is the number of a job's series that are asked whether the group is stored.
const witnessesPerJob = 5

// presence says when a group is stored within a period, and from which servers.
type presence struct {
	times   []compare.Sample // of some stored series, in order
	current []int            // the servers whose scrapes those are; all of them if that cannot be told
}

// findPresence asks for a few of the group's own series of each job. Labels alone would also match other groups.
func findPresence(ctx context.Context, reader Reader, servers int, p compare.Period) (found presence, err error) {
	var all []int
	for server := range servers {
		witnesses, err := chooseWitnesses(ctx, reader, server, p)
		if err != nil {
			return found, err
		}
		stored, err := reader.QueryStored(ctx, fetch.Query{Period: p, IsNarrow: true}, witnesses)
		if err != nil {
			return found, err
		}
		own, votes := compare.ByLabels(witnesses), 0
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

// chooseWitnesses returns some `up` of each job, or other scraped series if an allow-list drops those.
func chooseWitnesses(ctx context.Context, reader Reader, server int, p compare.Period) (witnesses []compare.Series, err error) {
	counts := map[string]int{}
	for _, matcher := range []*labels.Matcher{fetch.IsUp, fetch.HasName} {
		err = reader.Scan(ctx, server, p, []*labels.Matcher{matcher}, func(series compare.Series) {
			if counts[series.Job()] < witnessesPerJob {
				counts[series.Job()]++
				witnesses = append(witnesses, series)
			}
		})
		if err != nil || len(witnesses) > 0 {
			break
		}
	}
	return witnesses, err
}

// longestRun returns the longest period in which stored samples follow each other without a hole.
func (p presence) longestRun(interval int64) (longest compare.Period) {
	first := 0
	for i := range p.times {
		if i > 0 && p.times[i].T-p.times[i-1].T > 2*interval {
			first = i
		}
		if run := compare.SpanOf(p.times[first : i+1]); run.Length() > longest.Length() {
			longest = run
		}
	}
	return longest
}
