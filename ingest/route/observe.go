package route

import (
	"cmp"
	"slices"

	"github.com/highlander-io/highlander/fsm"
	"github.com/highlander-io/highlander/ingest/decode"
	"github.com/highlander-io/highlander/ingest/tracker"
	"github.com/highlander-io/highlander/internal/wire"
)

// This file reads what the tracker wants to know from the decoded body of a request.

// scrapesMax limits the result of readScrapes, whose memory is not charged to the budget. A normal request has fewer
// scrapes.
const scrapesMax = 4096

// noteDecoded passes the tracker the facts that it currently needs from a decoded request. It always passes the counts
// and the times of `up`. The other facts take work to read, so they are read only on demand: series from which to learn
// the scrape interval, a standby's targets to check for overlap with the current source's, the samples for an audit,
// and the external labels. A repeated request (countedBytes is 0) is left out of an audit.
func (rq *Request) noteDecoded(counts wire.Counts) {
	rq.seen.NoteCounts(counts, readUps(rq.Scan), rq.countedBytes)
	if isNeeded, isOnlyUp := rq.seen.NeedsSeries(); isNeeded {
		rq.seen.NoteSeries(rq.readSeriesOfRound(isOnlyUp))
	}
	if rq.seen.NeedsOverlap() {
		rq.seen.NoteOverlap(rq.readScrapes(nil, (*wire.Series).IsUp))
	}
	if period, isNeeded := rq.seen.NeedsAudit(); isNeeded && rq.countedBytes > 0 && counts.Samples() > 0 {
		rq.seen.NoteAudited(rq.readAudited(period))
	}
	if rq.seen.NeedsLabels() {
		if common, hasSeries := rq.readCommonLabels(); hasSeries {
			rq.seen.NoteLabels(common, rq.Host)
		}
	}
}

// readAudited returns what a request contributes to an audit of its server's paths: the number of its samples in p, its
// scrapes, and the values of its replica labels. The tracker compares these among the paths.
func (rq *Request) readAudited(p fsm.Period) tracker.Audited {
	a := tracker.Audited{Newest: rq.Scan.Counts.MaxTime, Scrapes: rq.readScrapes(nil, (*wire.Series).IsUp)}
	for i := range rq.Scan.Series {
		rq.Scan.Times(i, func(ms int64) {
			if p.From <= ms && ms < p.To {
				a.Samples++
			}
		})
	}
	for _, named := range rq.Scan.Identities {
		if named.Source != "" {
			a.Labels = append(a.Labels, named.Source)
		}
	}
	return a
}

// readSeriesOfRound returns samples from which the tracker can learn the scrape interval. If isOnlyUp is set, it
// returns only samples of `up`. Otherwise any series will do. The tracker watches only a few series, so a large request
// then contributes a fixed sixteenth of its series, chosen by hash.
func (rq *Request) readSeriesOfRound(isOnlyUp bool) []tracker.Scrape {
	const large, share = 1000, 16
	if isOnlyUp {
		return rq.readScrapes(nil, (*wire.Series).IsUp)
	}
	return rq.readScrapesAt(nil, func(i int) bool { return len(rq.Scan.Series) < large || rq.Scan.SeriesHash(i, rq.Labels)%share == 0 })
}

// readUps returns the number and the median time of the `up` series in a request. It reads only the first 64. The
// server itself sets the timestamps of `up`, so the tracker reads the source's clock from them.
func readUps(s *decode.Scan) tracker.Ups {
	times := make([]int64, 0, 64)
	for i := 0; i < len(s.Series) && len(times) < cap(times); i++ {
		if series := &s.Series[i]; series.IsUp() && series.Reason == "" && series.Counts.Samples() > 0 {
			times = append(times, series.Counts.MaxTime)
		}
	}
	if len(times) == 0 {
		return tracker.Ups{}
	}
	slices.Sort(times)
	return tracker.Ups{Count: len(times), Median: times[len(times)/2]}
}

// readScrapes returns the samples of the wanted series, reusing the memory of room. The usual wanted series is `up`,
// which Prometheus writes for each scrape. If there are more than scrapesMax samples, it prefers the series with the
// smallest hashes, which are the ones that the tracker watches.
func (rq *Request) readScrapes(room []tracker.Scrape, isWanted func(*wire.Series) bool) []tracker.Scrape {
	return rq.readScrapesAt(room, func(i int) bool { return isWanted(&rq.Scan.Series[i]) })
}

// readScrapesAt returns the series hash and time of each sample of the valid series whose index isWanted accepts,
// reusing the memory of room. Whenever it has scrapesMax samples, it keeps only the half with the smallest hashes,
// which are the ones that the tracker watches. The hashes leave out the labels in which two servers may differ, so the
// same target has the same hash for all sources.
func (rq *Request) readScrapesAt(room []tracker.Scrape, isWanted func(series int) bool) []tracker.Scrape {
	s, scrapes := rq.Scan, room[:0]
	for i := range s.Series {
		if s.Series[i].Reason != "" || !isWanted(i) {
			continue
		}
		series := s.SeriesHash(i, wire.Labels{Pairs: rq.SameTarget})
		s.Times(i, func(ms int64) {
			if len(scrapes) == scrapesMax {
				slices.SortStableFunc(scrapes, func(a, b tracker.Scrape) int { return cmp.Compare(a.Series, b.Series) })
				scrapes = scrapes[:scrapesMax/2]
			}
			scrapes = append(scrapes, tracker.Scrape{Series: series, Time: ms})
		})
	}
	return scrapes
}

// seriesForLabels is how many series of a request readCommonLabels samples.
const seriesForLabels = 8

// readCommonLabels returns the labels that a sample of the request's series have in common, without the replica labels.
// The strings point into the decoded body. Such labels are probably external labels, from which the tracker can tell
// that servers of one group differ.
func (rq *Request) readCommonLabels() (common []wire.Label, hasSeries bool) {
	s := rq.Scan
	var labels []wire.Label
	for i := 0; i < len(s.Series); i += len(s.Series)/seriesForLabels + 1 {
		switch {
		case s.Series[i].Reason != "":
		case !hasSeries:
			common, hasSeries = s.Labels(i, nil), true
		default:
			labels = s.Labels(i, labels[:0])
			common = slices.DeleteFunc(common, func(l wire.Label) bool { return !slices.Contains(labels, l) })
		}
		common = common[:min(len(common), 64)] // the search above is quadratic
	}
	return slices.DeleteFunc(common, func(l wire.Label) bool { return rq.IsReplicaLabel(l.Name) }), hasSeries
}
